// Kv.listKeys: the names, counts and sizes of the keys with a prefix, from one scan in slices.
//
// The keys of a subtree are adjacent, so the scan has one open entry and keeps only its page. By
// name, a page also ends after kPageRecords, and the cursor carries the open entry's sums.
#include <algorithm>
#include <cstring>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/ascii.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/state/encoding.h"
#include "service/state/keys/range.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::size_t kPageEntries = 1000;
constexpr std::size_t kPageNameBytes = 256 * limits::kKiB;
constexpr std::size_t kPageRecords = 200'000;
// Searching this many bytes of a name costs about as much as reading one record.
constexpr std::size_t kNameBytesPerRecord = 128;

// Unlike string_view::find, memmem takes linear time whatever the texts.
std::optional<std::size_t> end_of_match(std::string_view text, std::string_view part) {
  const void* at = ::memmem(text.data(), text.size(), part.data(), part.size());
  if (at == nullptr) return std::nullopt;
  return static_cast<std::size_t>(static_cast<const char*>(at) - text.data()) + part.size();
}

struct ListedEntry {
  std::string name = {};
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;
  std::optional<KeyRecord> key = {};  // without its value; nothing for a subtree
};

struct ListOrder {
  bool largest_first;

  bool operator()(const ListedEntry& a, const ListedEntry& b) const {
    return largest_first && a.bytes != b.bytes ? a.bytes > b.bytes : a.name < b.name;
  }
};

class Listing {
 public:
  explicit Listing(schema::ListQuery::Reader query)
      : prefix_(view(query.getPrefix())),
        separator_(view(query.getSeparator())),
        depth_(query.getDepth()),
        ignores_case_(query.getIgnoreCase()),
        wanted_(ignores_case_ ? lower_case(view(query.getContains()))
                              : std::string(view(query.getContains()))),
        order_{query.getLargestFirst()},
        entries_max_(query.getLimit() == 0 ? kPageEntries
                                           : std::min<std::size_t>(query.getLimit(), kPageEntries)),
        revision_(query.getRevision()),
        page_(order_) {}

  Status resume(std::string_view cursor);
  // Returns the cost in records. Errors: as State::range.
  Result<std::size_t> advance(const State& state, std::size_t records_max, const SliceTimer& timer,
                              bool skip_reserved);
  bool done() const { return done_; }
  std::size_t bytes_held() const { return page_bytes_; }
  // Returns the number of entries.
  std::size_t answer(const State& state, schema::Kv::ListKeysResults::Builder out) const;

 private:
  std::optional<std::string_view> subtree_of(std::string_view key) const;
  bool take(std::string_view key, const KeyRecord& record);
  void close_entry();
  std::string cursor() const;

  const std::string_view prefix_;
  const std::string_view separator_;
  const std::uint32_t depth_;
  const bool ignores_case_;
  const std::string wanted_;
  const ListOrder order_;
  const std::size_t entries_max_;
  Revision revision_;
  std::string scan_cursor_;  // the state's
  ChangeId scan_resume_{};
  std::size_t records_ = 0;
  ListedEntry total_;
  ListedEntry open_;                  // none if it has no keys
  std::optional<ListedEntry> after_;  // largest first: the last entry of the previous page
  std::set<ListedEntry, ListOrder> page_;
  std::size_t page_bytes_ = 0;
  bool full_ = false;  // an entry did not fit
  bool done_ = false;
};

std::string Listing::cursor() const {
  if (order_.largest_first ? !full_ : scan_cursor_.empty()) return {};
  const ListedEntry& entry = order_.largest_first ? *page_.rbegin() : open_;
  std::string cursor;
  Encoder(cursor)
      .u64(revision_.value())
      .u64(total_.keys)
      .u64(total_.bytes)
      .u64(entry.keys)
      .u64(entry.bytes)
      .bytes(entry.name)
      .rest(scan_cursor_);
  return cursor;
}

// A forged cursor only falsifies its sender's sums: the state keeps the scan within the prefix.
Status Listing::resume(std::string_view cursor) {
  if (cursor.empty()) return Status::success();
  Decoder in(cursor);
  const Revision revision(in.u64());
  const ListedEntry total{.keys = in.u64(), .bytes = in.u64()};
  ListedEntry entry{.keys = in.u64(), .bytes = in.u64()};
  entry.name = in.bytes();
  scan_cursor_ = in.rest();
  if (!in.ok() || scan_cursor_.empty() != order_.largest_first ||
      (!revision_.is_zero() && revision_ != revision)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the cursor belongs to another listing: repeat the first page's arguments");
  }
  revision_ = revision;
  if (order_.largest_first) {
    after_ = std::move(entry);
  } else {
    total_ = total;
    open_ = std::move(entry);
  }
  return Status::success();
}

Result<std::size_t> Listing::advance(const State& state, std::size_t records_max,
                                     const SliceTimer& timer, bool skip_reserved) {
  if (revision_.is_zero()) revision_ = state.revision();
  std::size_t name_bytes = 0;
  const KeyVisitor visit = [&](std::string_view key, const KeyRecord& record) {
    if (name_bytes / kNameBytesPerRecord >= records_max) return false;
    name_bytes += key.size();
    return take(key, record);
  };
  auto slice = state.range({.range = {.kind = KeyRange::Kind::kPrefix, .begin = prefix_},
                            .revision = revision_,
                            .cursor = scan_cursor_,
                            .skip_reserved = skip_reserved,
                            .scan_max = records_max,
                            .resume = scan_resume_,
                            .visit = &visit,
                            .timer = &timer});
  if (!slice) return slice.error();
  scan_cursor_ = std::move(slice->cursor);
  scan_resume_ = slice->resume;
  const std::size_t records = std::max(slice->scanned, name_bytes / kNameBytesPerRecord);
  records_ += records;
  if (!slice->more) close_entry();
  // A cursor cannot point into the history of one key.
  const bool long_enough = records_ >= kPageRecords && scan_resume_.revision.is_zero();
  done_ = !slice->more || (!order_.largest_first && (full_ || long_enough));
  return records;
}

std::optional<std::string_view> Listing::subtree_of(std::string_view key) const {
  if (separator_.empty()) return std::nullopt;
  std::size_t end = prefix_.size();
  for (std::uint32_t level = 0; level < depth_; ++level) {
    const auto more = end_of_match(key.substr(end), separator_);
    if (!more) return std::nullopt;
    end += *more;
  }
  return key.substr(0, end);
}

// Returns false if the page ends before this key.
bool Listing::take(std::string_view key, const KeyRecord& record) {
  if (!wanted_.empty() &&
      !(ignores_case_ ? end_of_match(lower_case(key), wanted_) : end_of_match(key, wanted_))) {
    return true;
  }
  const auto subtree = subtree_of(key);
  if (open_.keys == 0 || subtree != open_.name) {
    close_entry();
    if (!order_.largest_first && (page_.size() >= entries_max_ || page_bytes_ >= kPageNameBytes)) {
      full_ = true;
      return false;
    }
    open_.name = subtree.value_or(key);
  }
  for (ListedEntry* sum : {&open_, &total_}) {
    ++sum->keys;
    sum->bytes += key.size() + record.value.size();
  }
  if (subtree) return true;
  open_.key.emplace(record).value = {};
  close_entry();
  return true;
}

void Listing::close_entry() {
  ListedEntry entry = std::exchange(open_, {});
  if (entry.keys == 0 || (after_ && !order_(*after_, entry))) return;
  // A shorter name must not take the place of an entry that was dropped: that would leave a gap.
  if (full_ && order_(*page_.rbegin(), entry)) return;
  page_bytes_ += entry.name.size();
  page_.insert(std::move(entry));
  while (order_.largest_first && (page_.size() > entries_max_ || page_bytes_ > kPageNameBytes)) {
    page_bytes_ -= page_.extract(std::prev(page_.end())).value().name.size();
    full_ = true;
  }
}

std::size_t Listing::answer(const State& state, schema::Kv::ListKeysResults::Builder out) const {
  out.setRevision(revision_.value());
  out.setKeys(total_.keys);
  out.setBytes(total_.bytes);
  out.setCursor(to_data(cursor()));
  auto list = out.initEntries(list_size(page_.size()));
  unsigned next = 0;
  for (const ListedEntry& entry : page_) {
    auto item = list[next++];
    item.setName(to_data(entry.name));
    item.setSubtree(!entry.key);
    item.setKeys(entry.keys);
    item.setBytes(entry.bytes);
    if (!entry.key) continue;
    auto key = item.initKey();
    key.setRevision(entry.key->modified.revision.value());
    key.setTimeMs(entry.key->time_ms);
    key.setAuthor(to_text(state.author_of(entry.key->modified)));
    key.setCreateRevision(entry.key->create_revision.value());
    key.setVersion(entry.key->version);
    key.setLease(entry.key->lease.value());
  }
  return page_.size();
}

}  // namespace

rpc::Task<void> serve_list(Context& api, Flow& flow, ListKeysCall call, CallerPtr caller) {
  const auto query = call.getParams().getQuery();
  constexpr std::size_t kTextMax = limits::kConfigurableKeyBytesMax;
  if (std::max({query.getPrefix().size(), query.getSeparator().size(),
                query.getContains().size()}) > kTextMax ||
      query.getCursor().size() > 3 * kTextMax) {
    co_return refuse(
        api, call,
        make_error(ErrorCode::kKeyTooLarge,
                   "the prefix, the separator and the text to find may have at most {} bytes",
                   kTextMax));
  }
  Listing listing(query);
  const Status resumed = listing.resume(view(query.getCursor()));
  if (!resumed.ok()) co_return refuse(api, call, resumed.error());
  const KeyRange keys{.kind = KeyRange::Kind::kPrefix, .begin = view(query.getPrefix())};
  const auto may = [&] { return api.gate.may_read(*caller, keys); };
  const auto slice = [&] {
    if (listing.done()) {
      api.fill(call.getResults().initHeader());
      return answered(call, listing.answer(api.deps.state, call.getResults()));
    }
    const auto records =
        listing.advance(api.deps.state, api.options.limits.scan_keys_per_slice,
                        api.scheduler.timer(), api.gate.hides_nodes(*caller, keys));
    if (!records) refuse(api, call, records.error());
    return Scheduler::Slice{
        .done = !records, .records = records ? *records : 1, .bytes_held = listing.bytes_held()};
  };
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  co_await read_if_allowed(api, flow, call, *caller, "Kv.listKeys", deadline, Lane::kLarge, may,
                           slice);
}

}  // namespace coord::service
