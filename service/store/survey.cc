#include "service/store/survey.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "service/store/lmdb/fault_guard.h"
#include "service/store/stored_tables.h"

namespace coord::service {

namespace {

// After a damaged page, LMDB refuses all reads until the transaction is renewed.
bool try_read(ReadTransaction& transaction, const std::function<void()>& read) {
  const bool succeeded = guard_faults(read).ok();
  if (!succeeded) transaction.renew();
  return succeeded;
}

// Finds the first intact record after a gap that begins after `last`.
class GapSearch {
 public:
  GapSearch(ReadTransaction& read, Table table, std::string last)
      : read_(read), table_(table), last_(std::move(last)) {}

  std::optional<std::string> run() {
    if (!step_over_records()) seek_over_pages();
    return found_;
  }

 private:
  // Whether a seek leads to an intact record after the gap, or to the table's end.
  bool probe(std::string_view from) {
    bool is_past = false;
    const bool read = try_read(read_, [&] {
      const VerifiedCursor at(read_, table_, from);
      is_past = !at.valid() || (at.key() > last_ && at.is_found_by_key());
      if (is_past && at.valid() && (!found_ || at.key() < *found_)) found_ = at.key();
    });
    return read && is_past;
  }

  bool step_over_records() {
    for (std::string key = last_; !found_;) {
      std::string next;
      const bool read = try_read(read_, [&] {
        if (const auto at = read_.seek(table_, key + '\0'); at->valid()) next = at->key();
      });
      if (!read || next <= key) return false;
      key = std::move(next);
      probe(key);
    }
    return true;
  }

  // The smallest byte from `first` on that leads past the gap when it follows `prefix`; else 256.
  int first_byte_past(const std::string& prefix, int first) {
    while (first < 256 && !probe(prefix + static_cast<char>(first))) ++first;
    return first;
  }

  // A cursor cannot cross a damaged page, but a seek descends from the root. So try ever greater
  // keys until one is past the page, and then approach the page's end again, byte by byte.
  void seek_over_pages() {
    // Keys that share much more with the last one than the first good probe does are on the page.
    constexpr std::size_t kMarginBytes = 4;
    std::size_t shared = last_.size();
    while (shared > 0 && !probe(last_.substr(0, shared) + '\xff')) --shared;
    std::string prefix = shared == 0 ? last_ : last_.substr(0, shared + kMarginBytes + 1);
    int byte = prefix == last_ ? first_byte_past(prefix, 0) : 256;
    while (byte == 256 && !prefix.empty()) {
      const int next = static_cast<unsigned char>(prefix.back()) + 1;
      prefix.pop_back();
      byte = first_byte_past(prefix, next);
    }
    while (byte > 0 && !prefix.ends_with("\xff\xff")) {
      prefix += static_cast<char>(byte - 1);
      byte = first_byte_past(prefix, 0);
    }
  }

  ReadTransaction& read_;
  const Table table_;
  const std::string last_;
  std::optional<std::string> found_;
};

}  // namespace

const TableDamage::Gap* TableDamage::gap_at(std::string_view key) const {
  const auto gap = std::ranges::partition_point(
      gaps, [key](const Gap& one) { return one.before && *one.before <= key; });
  return gap != gaps.end() && (gap->after.empty() || gap->after < key) ? &*gap : nullptr;
}

TableDamage survey_table(ReadTransaction& read, Table table) {
  TableDamage damage;
  TableSum found;
  std::string last;
  for (std::optional<std::string> from(std::in_place); from;) {
    bool is_sound = true;
    const bool scanned = try_read(read, [&] {
      for (VerifiedCursor at(read, table, *from); at.valid(); at.next()) {
        is_sound = at.key() > last && at.is_found_by_key();
        if (!is_sound) return;
        found.add(at.stored());
        last = at.key();
      }
    });
    if (scanned && is_sound) break;
    from = GapSearch(read, table, last).run();
    damage.gaps.push_back({.after = last, .before = from});
  }
  TableSum expected;
  const bool has_sum = try_read(read, [&] { expected = StoredTables(read).sum(table); });
  damage.records_lost = expected.records - std::min(expected.records, found.records);
  damage.anywhere = !has_sum || (damage.gaps.empty() && found != expected);
  return damage;
}

}  // namespace coord::service
