// The write buffer of a transaction: its uncommitted changes, layered over the keyspace. Reads
// through the draft see those changes; nothing else does before commit().
//
// A key that is written several times changes once, to its final value. A key that exists neither
// before nor after does not change at all.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "service/state/keyspace.h"

namespace coord::service {

class Draft {
 public:
  explicit Draft(const Keyspace& keys) : keys_(keys) {}

  bool bounded() const { return keys_.bounded(); }

  // Values are valid until the next change.
  std::optional<KeyRecord> find(std::string_view key) const;
  // Calls `visit` for the live keys of a range, in order, until it returns false. `visit` must not
  // write. Errors: kTooManyOperations, if all scans together exceed the scan limit of a write.
  using Visit = std::function<bool(std::string_view key, const KeyRecord& record)>;
  Status scan(const KeyRange& range, const Visit& visit) const;

  void put(std::string_view key, std::string_view value, LeaseId lease);
  void erase(std::string_view key);

  // Errors: kTooManyOperations, if the draft changes more keys than one write may.
  Status check_size() const;

  // Applies the changes to `keys`, which must be the draft's keyspace, in the order in which the
  // keys were first written. The draft must live until keys.finish().
  void commit(Keyspace& keys) const;

 private:
  void scan(const KeyRange& range, LiveKeys& stored, const Visit& visit) const;

  struct Entry {
    std::uint32_t order = 0;
    KeyRecord record;  // its value is `value`
    std::string value;
  };

  Entry& touch(std::string_view key);

  const Keyspace& keys_;
  mutable std::size_t scanned_ = 0;
  std::map<std::string, Entry, std::less<>> entries_;
};

}  // namespace coord::service
