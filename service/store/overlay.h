// The overlay (a memtable): changes that are not in the database yet. Each table has an ordered set
// of records. In a map a record may be a tombstone, which hides the key in older layers; a queue
// has a front key instead.
//
// Only the event loop thread writes to it. Once it is frozen, any thread may read it.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_set.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/hash.h"
#include "service/state/tables.h"

namespace coord::service {

class Overlay {
 public:
  // Followed in memory by the key's bytes and then the value's.
  struct Record {
    std::uint32_t key_size;
    std::uint32_t value_size;
    std::uint32_t value_capacity;
    bool erased;

    std::string_view key() const { return {bytes(), key_size}; }
    std::string_view value() const { return {bytes() + key_size, value_size}; }
    const char* bytes() const { return reinterpret_cast<const char*>(this + 1); }
    char* bytes() { return reinterpret_cast<char*>(this + 1); }
  };
  struct Order {
    using is_transparent = void;
    static std::string_view key(const Record* record) { return record->key(); }
    static std::string_view key(std::string_view key) { return key; }
    template <class A, class B>
    bool operator()(const A& a, const B& b) const {
      return key(a) < key(b);
    }
  };
  using Records = absl::btree_set<Record*, Order>;

  // Reserves the capacity of `before`, the previous overlay: rehashing a large set would block the
  // event loop for too long.
  explicit Overlay(const Overlay* before = nullptr);
  Overlay(const Overlay&) = delete;
  Overlay& operator=(const Overlay&) = delete;

  // Null if this overlay has no record for the key.
  const Record* find(Table table, std::string_view key) const;
  // In the order of their keys.
  const Records& records(Table table) const { return tables_[static_cast<std::size_t>(table)]; }
  // The key of the last erase_before(); empty if there was none.
  std::string_view front(Table queue) const { return fronts_[static_cast<std::size_t>(queue)]; }

  void put(Table table, std::string_view key, std::string_view value);
  void erase(Table table, std::string_view key);
  // Drops the key's record, so that an older layer decides again.
  void forget(Table table, std::string_view key);
  void append(Table queue, std::string_view key, std::string_view value);
  void erase_before(Table queue, std::string_view key);

  bool empty() const { return bytes_ == 0; }
  // Approximate memory use.
  std::size_t bytes() const { return bytes_; }
  std::size_t size() const;

 private:
  struct Hash {
    using is_transparent = void;
    std::size_t operator()(const Record* record) const { return hash64(record->key()); }
    std::size_t operator()(std::string_view key) const { return hash64(key); }
  };
  struct Equal {
    using is_transparent = void;
    template <class A, class B>
    bool operator()(const A& a, const B& b) const {
      return Order::key(a) == Order::key(b);
    }
  };

  Record* make_record(std::string_view key, std::size_t value_capacity);
  char* allocate(std::size_t bytes);
  void set(Table table, std::string_view key, std::string_view value, bool erased);

  std::array<Records, kTableCount> tables_;
  // A hash index over the records of maps: most lookups are for a single key.
  std::array<absl::flat_hash_set<Record*, Hash, Equal>, kTableCount> by_key_;
  std::array<std::string, kTableCount> fronts_;
  std::size_t bytes_ = 0;
  // An arena: the records are all freed together.
  std::vector<std::unique_ptr<char[]>> blocks_;
  char* free_ = nullptr;
  std::size_t free_bytes_ = 0;
};

// Iterates over a whole table by merging the active overlay, the frozen overlay and the database.
// For equal keys the first of these wins.
class MergeCursor final : public Cursor {
 public:
  // `frozen` may be null. `generation` counts the writes to the store; the cursor checks that it is
  // not used after one. It adds the erased records that it passes to `skipped`.
  MergeCursor(const Overlay& active, const Overlay* frozen, std::unique_ptr<Cursor> stored,
              Table table, std::string_view from, const std::uint64_t& generation,
              std::uint64_t& skipped);

  bool valid() const override { return valid_; }
  std::string_view key() const override { return current().key; }
  std::string_view value() const override { return current().value; }
  void next() override;

 private:
  struct Source {
    Overlay::Records::const_iterator at;
    Overlay::Records::const_iterator end;

    bool valid() const { return at != end; }
    const Overlay::Record& record() const { return **at; }
  };
  struct Current {
    std::string_view key;
    std::string_view value;
  };

  const Current& current() const;
  void settle();

  Source active_;
  Source frozen_;
  const std::unique_ptr<Cursor> stored_;
  Current current_;
  bool valid_ = false;
  bool is_stored_ = false;  // the current record is the database's
  const std::uint64_t& generation_;
  const std::uint64_t generation_at_seek_;
  std::uint64_t& skipped_;
};

}  // namespace coord::service
