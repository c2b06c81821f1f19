// Ordered tables in LMDB with keys of any length.
//
// LMDB keys are limited to 511 bytes. A longer key is cut into slices, which form a trie whose
// nodes are LMDB trees ("layers"):
//
//   layer 0:  the table's own database     key: slice of up to 510 bytes
//   layer N:  the database "layers"        key: N (8 bytes, big-endian), slice of up to 502 bytes
//
//   A record whose key has at most 510 bytes is a leaf, and holds the value.
//   A record whose key has 511 bytes, a full slice and a zero byte, is a link. Its value is the
//   number of the layer that holds the remainders of all longer keys with this prefix.
//
// Key order is preserved: a link sorts directly after the key that equals its prefix, and before
// every greater key. A key of 8 KiB takes 17 lookups; a key that fits LMDB takes one and is stored
// unchanged. An empty layer is removed together with its link.
#pragma once

#include <lmdb.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "service/store/database.h"

namespace coord::service {

struct LmdbFailure : DatabaseFailure {
  int code = 0;  // negative: LMDB's own
};
// Throws LmdbFailure.
[[noreturn]] void lmdb_failed(int code, const char* call);
inline void lmdb_check(int code, const char* call) {
  if (code != MDB_SUCCESS) [[unlikely]]
    lmdb_failed(code, call);
}
// True for success, false for MDB_NOTFOUND.
inline bool lmdb_found(int code, const char* call) {
  if (code == MDB_NOTFOUND) return false;
  lmdb_check(code, call);
  return true;
}
inline MDB_val val_of(std::string_view text) {
  return {text.size(), const_cast<char*>(text.data())};
}
inline std::string_view view_of(const MDB_val& val) {
  return {static_cast<const char*>(val.mv_data), val.mv_size};
}

inline constexpr std::size_t kLmdbKeyBytesMax = 511;

// A table's own database, and the database that holds the deeper layers of all tables.
struct LayeredTable {
  MDB_dbi own = 0;
  MDB_dbi layers = 0;
};

std::optional<std::string_view> layers_get(MDB_txn* txn, LayeredTable table, std::string_view key);

// Iterates over a table in key order. Must be destroyed before its transaction ends.
class LayerCursor final : public Cursor {
 public:
  LayerCursor(MDB_txn* txn, LayeredTable table, std::string_view from);
  ~LayerCursor() override;
  LayerCursor(const LayerCursor&) = delete;
  LayerCursor& operator=(const LayerCursor&) = delete;

  bool valid() const override { return !levels_.empty(); }
  std::string_view key() const override {
    return levels_.size() == 1 ? slice() : std::string_view(key_);
  }
  std::string_view value() const override { return view_of(levels_.back().value); }
  void next() override;

 private:
  struct Level {
    MDB_cursor* cursor;
    std::uint64_t layer;
    MDB_val key;
    MDB_val value;
  };
  std::string_view slice() const;
  bool open(std::uint64_t layer, std::string_view& from);
  void close();
  bool move(MDB_cursor_op op);
  void settle(bool found, std::string_view from);
  void compose();

  MDB_txn* txn_;
  LayeredTable table_;
  std::vector<Level> levels_;
  std::string key_;  // of the current record, if it takes more than one slice
};

// For keys of kLmdbKeyBytesMax bytes and more; a shorter key is a plain record of the table's own
// database. `next_layer`: the number for the next new layer, never used twice.
void layers_put(MDB_txn* txn, LayeredTable table, std::string_view key, std::string_view value,
                std::uint64_t& next_layer);
void layers_erase(MDB_txn* txn, LayeredTable table, std::string_view key);

}  // namespace coord::service
