#include "service/store/layers.h"

#include <bit>
#include <cerrno>
#include <cstring>
#include <utility>

namespace coord::service {

namespace {

constexpr std::size_t kNumberBytes = sizeof(std::uint64_t);

std::uint64_t swap_for_big_endian(std::uint64_t number) {
  return std::endian::native == std::endian::little ? __builtin_bswap64(number) : number;
}

void store_number(char* target, std::uint64_t number) {
  number = swap_for_big_endian(number);
  std::memcpy(target, &number, sizeof number);
}

std::uint64_t number_of(const MDB_val& val, const char* call) {
  // A corrupt file, not a bug, so no CHECK.
  if (val.mv_size != kNumberBytes) lmdb_failed(MDB_CORRUPTED, call);
  std::uint64_t number = 0;
  std::memcpy(&number, val.mv_data, sizeof number);
  return swap_for_big_endian(number);
}

MDB_dbi database_of(LayeredTable table, std::uint64_t layer) {
  return layer == 0 ? table.own : table.layers;
}

// The LMDB key of a record in one layer.
class LayerKey {
 public:
  // Takes as much of `rest` as fits, and leaves the remainder in it.
  LayerKey(std::uint64_t layer, std::string_view& rest) : size_(0) {
    if (layer != 0) {
      store_number(text_, layer);
      size_ = kNumberBytes;
    }
    const std::size_t room = kLmdbKeyBytesMax - 1 - size_;
    const std::size_t taken = rest.size() < room ? rest.size() : room;
    if (taken > 0) std::memcpy(text_ + size_, rest.data(), taken);
    size_ += taken;
    rest.remove_prefix(taken);
    if (!rest.empty()) text_[size_++] = '\0';
  }

  bool is_link() const { return size_ == kLmdbKeyBytesMax; }
  std::string_view view() const { return {text_, size_}; }
  MDB_val val() const { return {size_, const_cast<char*>(text_)}; }

 private:
  std::size_t size_;
  char text_[kLmdbKeyBytesMax];
};

bool layer_is_empty(MDB_txn* txn, LayeredTable table, std::uint64_t layer) {
  char prefix[kNumberBytes];
  store_number(prefix, layer);
  const std::string_view sought(prefix, sizeof prefix);
  MDB_cursor* cursor = nullptr;
  lmdb_check(mdb_cursor_open(txn, table.layers, &cursor), "cursor_open");
  MDB_val k = val_of(sought);
  MDB_val v;
  const int code = mdb_cursor_get(cursor, &k, &v, MDB_SET_RANGE);
  mdb_cursor_close(cursor);
  return !lmdb_found(code, "cursor_get") || !view_of(k).starts_with(sought);
}

ErrorCode error_code_of(int lmdb_code) {
  switch (lmdb_code) {
    case MDB_MAP_FULL:
    case ENOSPC:
    case EDQUOT:
      return ErrorCode::kStorageFull;
    case MDB_INVALID:
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_CURSOR_FULL:
    case MDB_BAD_TXN:
    case MDB_BAD_VALSIZE:
    case MDB_INCOMPATIBLE:
    case MDB_VERSION_MISMATCH:  // all of LMDB 0.9 writes one version
      return ErrorCode::kCorrupt;
    default:
      return ErrorCode::kIo;
  }
}

}  // namespace

void lmdb_failed(int code, const char* call) {
  throw LmdbFailure{
      {make_error(error_code_of(code), "LMDB failed at {}: {}", call, mdb_strerror(code))}, code};
}

std::optional<std::string_view> layers_get(MDB_txn* txn, LayeredTable table, std::string_view key) {
  if (key.empty()) return std::nullopt;
  MDB_val value;
  if (key.size() < kLmdbKeyBytesMax) {
    MDB_val sought = val_of(key);
    if (!lmdb_found(mdb_get(txn, table.own, &sought, &value), "get")) return std::nullopt;
    return view_of(value);
  }
  for (std::uint64_t layer = 0;;) {
    const LayerKey slice(layer, key);
    MDB_val sought = slice.val();
    if (!lmdb_found(mdb_get(txn, database_of(table, layer), &sought, &value), "get")) {
      return std::nullopt;
    }
    if (!slice.is_link()) return view_of(value);
    layer = number_of(value, "get");
  }
}

void layers_put(MDB_txn* txn, LayeredTable table, std::string_view key, std::string_view value,
                std::uint64_t& next_layer) {
  for (std::uint64_t layer = 0;;) {
    const LayerKey slice(layer, key);
    const MDB_dbi database = database_of(table, layer);
    MDB_val k = slice.val();
    MDB_val v = val_of(value);
    if (!slice.is_link()) return lmdb_check(mdb_put(txn, database, &k, &v, 0), "put");
    if (lmdb_found(mdb_get(txn, database, &k, &v), "get")) {
      layer = number_of(v, "get");
      continue;
    }
    layer = next_layer++;
    char number[kNumberBytes];
    store_number(number, layer);
    v = val_of(std::string_view(number, sizeof number));
    lmdb_check(mdb_put(txn, database, &k, &v, 0), "put");
  }
}

void layers_erase(MDB_txn* txn, LayeredTable table, std::string_view key) {
  struct Step {
    std::uint64_t layer;
    LayerKey slice;
  };
  std::vector<Step> path;
  for (std::uint64_t layer = 0;;) {
    path.push_back({layer, LayerKey(layer, key)});
    if (!path.back().slice.is_link()) break;
    MDB_val k = path.back().slice.val();
    MDB_val v;
    if (!lmdb_found(mdb_get(txn, database_of(table, layer), &k, &v), "get")) return;
    layer = number_of(v, "get");
  }
  // Delete the leaf, and then every link whose layer has become empty.
  for (auto step = path.rbegin(); step != path.rend(); ++step) {
    MDB_val k = step->slice.val();
    if (!lmdb_found(mdb_del(txn, database_of(table, step->layer), &k, nullptr), "del")) return;
    if (step->layer != 0 && !layer_is_empty(txn, table, step->layer)) return;
  }
}

LayerCursor::LayerCursor(MDB_txn* txn, LayeredTable table, std::string_view from)
    : txn_(txn), table_(table) {
  const bool found = open(0, from);
  settle(found, from);
}

LayerCursor::~LayerCursor() {
  while (!levels_.empty()) close();
}

void LayerCursor::next() {
  settle(move(MDB_NEXT), {});
}

std::string_view LayerCursor::slice() const {
  const Level& level = levels_.back();
  std::string_view slice = view_of(level.key);
  if (level.layer != 0) slice.remove_prefix(kNumberBytes);
  return slice;
}

// Opens a layer at its first record that is not less than `from`, and leaves in `from` the key to
// seek in the next layer. Returns false if there is no such record.
bool LayerCursor::open(std::uint64_t layer, std::string_view& from) {
  MDB_cursor* cursor = nullptr;
  lmdb_check(mdb_cursor_open(txn_, database_of(table_, layer), &cursor), "cursor_open");
  levels_.push_back({cursor, layer, {}, {}});

  std::string_view rest = std::exchange(from, {});
  const LayerKey sought(layer, rest);
  Level& level = levels_.back();
  level.key = sought.val();
  const bool found = move(sought.view().empty() ? MDB_FIRST : MDB_SET_RANGE);
  // Only the sought key's own link continues with the rest of the key. Any other record found is
  // greater than the key, and so is everything below it.
  if (found && sought.is_link() && view_of(level.key) == sought.view()) from = rest;
  return found;
}

void LayerCursor::close() {
  mdb_cursor_close(levels_.back().cursor);
  levels_.pop_back();
}

// Moves within the current layer. False at its end.
bool LayerCursor::move(MDB_cursor_op op) {
  Level& level = levels_.back();
  if (!lmdb_found(mdb_cursor_get(level.cursor, &level.key, &level.value, op), "cursor_get")) {
    return false;
  }
  if (level.layer == 0) return true;
  char prefix[kNumberBytes];
  store_number(prefix, level.layer);
  return view_of(level.key).starts_with(std::string_view(prefix, kNumberBytes));
}

// Advances from the current record to the next leaf: down through links, and up out of exhausted
// layers.
void LayerCursor::settle(bool found, std::string_view from) {
  while (true) {
    if (!found) {
      close();
      if (levels_.empty()) return;
      from = {};
      found = move(MDB_NEXT);
      continue;
    }
    const Level& level = levels_.back();
    if (level.key.mv_size < kLmdbKeyBytesMax) break;
    found = open(number_of(level.value, "cursor_get"), from);
  }
  if (levels_.size() > 1) compose();
}

void LayerCursor::compose() {
  key_.clear();
  for (const Level& level : levels_) {
    std::string_view slice = view_of(level.key);
    if (level.layer != 0) slice.remove_prefix(kNumberBytes);
    if (level.key.mv_size == kLmdbKeyBytesMax) slice.remove_suffix(1);
    key_ += slice;
  }
}

}  // namespace coord::service
