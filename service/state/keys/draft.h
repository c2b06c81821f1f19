// The write buffer of a transaction: its uncommitted changes, layered over the keyspace. Reads
// through the draft see those changes; nothing else does before commit().
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "service/state/keys/keyspace.h"

namespace coord::service {

// What a scan of a draft sees.
struct ScanView {
  Revision revision{};  // the stored keys as of this readable revision; zero: the draft's keys
  bool skip_reserved = false;
};

// A key that is written several times changes once, to its final value. A key that exists neither
// before nor after does not change at all.
class Draft {
 public:
  struct Options {
    // The scan limit also counts the draft's own keys, and so bounds the keys in a reply.
    bool count_own_keys = false;
  };
  Draft(const Keyspace& keys, Options options) : keys_(keys), options_(options) {}

  const Keyspace& stored() const { return keys_; }

  // Values are valid until the next change.
  std::optional<KeyRecord> find(std::string_view key) const;
  // Calls `visit` for the live keys of a range, in order, until it returns false. `visit` must not
  // write. Errors: kTooManyOperations, if all scans together exceed the scan limit of a write.
  using Visit = std::function<bool(std::string_view key, const KeyRecord& record)>;
  Status scan(const KeyRange& range, const ScanView& view, const Visit& visit) const;

  // For a `visit` that copies or compares this many bytes, which count towards the scan limit too.
  // False beyond the limit: `visit` must then return false, and the scan fails.
  bool charge(std::size_t bytes) const;

  void put(std::string_view key, const ValueRef& value, LeaseId lease,
           std::uint64_t expires_ms = 0);
  void erase(std::string_view key);

  // Errors: kTooManyOperations, if the draft changes more keys than one write may, and those of
  // Keyspace::check_atomic_bytes().
  Status check_size() const;

  // Applies the changes to `keys`, which must be the draft's keyspace, in the order in which the
  // keys were first written. The draft must live until keys.finish().
  void commit(Keyspace& keys) const;

 private:
  // These return false at the scan limit.
  bool scan_newest(const KeyRange& range, const ScanView& view, const Visit& visit) const;
  bool scan_past(const KeyRange& range, const ScanView& view, const Visit& visit) const;

  struct Entry {
    std::uint32_t order = 0;
    KeyRecord record;  // an inline value is `value`
    std::string value;
  };

  Entry& touch(std::string_view key, const std::optional<KeyRecord>& old);

  const Keyspace& keys_;
  const Options options_;
  mutable std::size_t scanned_ = 0;  // at most keys_.scan_max(), until a scan fails
  mutable bool charged_ = false;     // bytes are part of `scanned_`
  std::size_t bytes_ = 0;            // the change_cost() of the entries
  std::map<std::string, Entry, std::less<>> entries_;
};

}  // namespace coord::service
