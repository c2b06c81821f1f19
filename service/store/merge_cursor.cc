#include "service/store/merge_cursor.h"

#include "raft/base/check.h"

namespace coord::service {

MergeCursor::MergeCursor(const Overlay& active, const Overlay* frozen,
                         std::unique_ptr<Cursor> stored, Table table, std::string_view from,
                         const std::uint64_t& generation)
    : stored_(std::move(stored)), generation_(generation), generation_at_seek_(generation) {
  const auto source_in = [&](const Overlay& overlay) {
    const Overlay::Records& records = overlay.records(table);
    return Source{records.lower_bound(from), records.end()};
  };
  active_ = source_in(active);
  if (frozen != nullptr) frozen_ = source_in(*frozen);
  settle();
}

const MergeCursor::Current& MergeCursor::current() const {
  CHECK(generation_ == generation_at_seek_, "a cursor was used after a write to the store");
  CHECK(valid_, "a cursor was read past its end");
  return current_;
}

void MergeCursor::next() {
  current();
  if (is_stored_) stored_->next();
  settle();
}

// Takes the smallest remaining key from the newest source that has it, and moves all sources past
// it. If the record is the database's, that cursor moves only in next(): moving invalidates views.
void MergeCursor::settle() {
  while (true) {
    const Overlay::Record* found = active_.valid() ? &active_.record() : nullptr;
    if (frozen_.valid() && (found == nullptr || frozen_.record().key() < found->key())) {
      found = &frozen_.record();
    }
    is_stored_ = stored_->valid() && (found == nullptr || stored_->key() < found->key());
    valid_ = is_stored_ || found != nullptr;
    if (is_stored_) current_ = {stored_->key(), stored_->value()};
    if (is_stored_ || !valid_) return;
    current_ = {found->key(), found->value()};
    if (active_.valid() && active_.record().key() == current_.key) ++active_.at;
    if (frozen_.valid() && frozen_.record().key() == current_.key) ++frozen_.at;
    if (stored_->valid() && stored_->key() == current_.key) stored_->next();
    if (!found->erased) return;
  }
}

}  // namespace coord::service
