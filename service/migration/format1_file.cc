#include "service/migration/format1_file.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "service/state/encoding.h"
#include "service/store/lmdb/lmdb_free_list.h"

namespace coord::service::format1 {

namespace {

constexpr std::string_view kVersion = "coord store 8";

// Removes that many bytes from the front of `rest`, and returns them.
std::string_view take(std::string_view& rest, std::uint64_t bytes, const char* what) {
  if (bytes > rest.size()) damaged(what);
  const std::string_view taken = rest.substr(0, bytes);
  rest.remove_prefix(bytes);
  return taken;
}

std::uint64_t take_number(std::string_view& rest, const char* what) {
  return KeyDecoder(take(rest, sizeof(std::uint64_t), what)).u64();
}

}  // namespace

File::File(const std::filesystem::path& path) : path_(path) {
  try {
    open();
  } catch (...) {
    close();
    throw;
  }
}

File::~File() {
  close();
}

void File::close() {
  if (txn_ != nullptr) mdb_txn_abort(txn_);
  if (env_ != nullptr) mdb_env_close(env_);
}

void File::open() {
  if (std::filesystem::file_size(path_) == 0) damaged("it is empty");
  lmdb_check(mdb_env_create(&env_), "env_create");
  lmdb_check(mdb_env_set_maxdbs(env_, kTables + 2), "env_set_maxdbs");
  const unsigned flags = MDB_NOSUBDIR | MDB_RDONLY | MDB_NOLOCK | MDB_NOTLS;
  lmdb_check(mdb_env_open(env_, path_.c_str(), flags, 0600), "env_open");
  const LmdbLength length = measure_lmdb(env_);
  if (length.truncated) damaged("it is truncated");
  lmdb_bytes_ = std::min(length.allocated_bytes, length.file_bytes);
  lmdb_check(mdb_txn_begin(env_, nullptr, MDB_RDONLY, &txn_), "txn_begin");
}

bool File::is_format1() const {
  return property("version") == kVersion;
}

raft::LogId File::installed() const {
  std::string_view rest = property("installed");
  if (rest.empty()) return {};
  constexpr const char* kWhat = "malformed position of the installed snapshot";
  const Term term(take_number(rest, kWhat));
  return {term, Index(take_number(rest, kWhat))};
}

MDB_dbi File::database(const std::string& name) const {
  MDB_dbi database = 0;
  if (!lmdb_found(mdb_dbi_open(txn_, name.c_str(), 0, &database), "dbi_open")) {
    damaged("a table is missing");
  }
  return database;
}

LayeredTable File::map(int table) const {
  return {.own = database("t" + std::to_string(table)), .layers = database("layers")};
}

std::string_view File::property(std::string_view name) const {
  MDB_val key = val_of(name);
  MDB_val value;
  if (!lmdb_found(mdb_get(txn_, database("store"), &key, &value), "get")) return {};
  return checked(view_of(value));
}

std::string_view File::checked(std::string_view bytes) const {
  const auto begin = reinterpret_cast<std::uintptr_t>(bytes.data());
  lowest_ = std::min(lowest_, begin);
  if (bytes.size() > lmdb_bytes_ || begin - lowest_ > lmdb_bytes_ - bytes.size()) {
    damaged("a record extends past the end of the file");
  }
  return bytes;
}

QueueCursor::QueueCursor(const File& file, int queue, std::string_view from)
    : file_(file), front_(file.property("front of t" + std::to_string(queue))) {
  const MDB_dbi database = file.database("t" + std::to_string(queue));
  lmdb_check(mdb_cursor_open(file.txn(), database, &cursor_), "cursor_open");
  try {
    seek(from);
  } catch (...) {
    mdb_cursor_close(cursor_);
    throw;
  }
}

// Finds the last block that starts at or before the key, or else the first block. The record is in
// that block or starts the next one.
void QueueCursor::seek(std::string_view from) {
  from = std::max(from, front_);
  count_ = record_ = 0;
  block_key_ = val_of(from);
  bool found = false;
  if (from.empty()) {
    found = move(MDB_FIRST);
  } else if (move(MDB_SET_RANGE)) {
    found = view_of(block_key_) == from || move(MDB_PREV) || move(MDB_FIRST);
  } else {
    found = move(MDB_LAST);
  }
  if (!found) return;
  enter();
  std::size_t end = count_;
  while (record_ < end) {
    const std::size_t middle = record_ + (end - record_) / 2;
    if (part(keys_, 1, middle) < from) {
      record_ = middle + 1;
    } else {
      end = middle;
    }
  }
  if (record_ == count_ && move(MDB_NEXT)) enter();
}

void QueueCursor::next() {
  const std::string_view before = key();
  if (++record_ == count_ && move(MDB_NEXT)) enter();
  if (valid() && key() <= before) damaged("a queue is out of order");
}

bool QueueCursor::move(MDB_cursor_op op) {
  return lmdb_found(mdb_cursor_get(cursor_, &block_key_, &block_, op), "cursor_get");
}

void QueueCursor::enter() {
  std::string_view bytes = file_.checked(view_of(block_));
  std::uint32_t count = 0;
  if (bytes.size() < sizeof count) damaged("malformed block");
  bytes.remove_suffix(sizeof count);
  std::memcpy(&count, bytes.data() + bytes.size(), sizeof count);
  constexpr std::size_t kEndsBytes = 2 * sizeof(std::uint32_t);
  if (count == 0 || bytes.size() / kEndsBytes < count) damaged("malformed block");
  bytes.remove_suffix(count * kEndsBytes);
  ends_ = bytes.data() + bytes.size();
  count_ = count;
  record_ = 0;
  const std::size_t value_bytes = end(0, count);
  if (value_bytes + end(1, count) != bytes.size()) damaged("malformed block");
  values_ = bytes.substr(0, value_bytes);
  keys_ = bytes.substr(value_bytes);
}

// The end offset of the values (kind 0) or keys (kind 1) of the first `records` records.
std::uint32_t QueueCursor::end(int kind, std::size_t records) const {
  std::array<std::uint32_t, 2> ends{};
  if (records > 0) std::memcpy(ends.data(), ends_ + (records - 1) * sizeof ends, sizeof ends);
  return ends[kind];
}

std::string_view QueueCursor::part(std::string_view all, int kind, std::size_t record) const {
  const std::size_t begin = end(kind, record);
  const std::size_t behind = end(kind, record + 1);
  if (begin > behind || behind > all.size()) damaged("malformed record in a block");
  return all.substr(begin, behind - begin);
}

JournaledKeys read_journaled_keys(const File& file) {
  JournaledKeys journaled;
  constexpr const char* kWhat = "malformed journal";
  std::optional<std::uint64_t> last;
  for (QueueCursor cursor(file, kJournalTable, {}); cursor.valid(); cursor.next()) {
    std::string_view number_text = cursor.key();
    const std::uint64_t number = take_number(number_text, kWhat);
    if (last && number != *last + 1) damaged(kWhat);
    last = number;
    std::string_view value = cursor.value();
    const bool deleted = take(value, 1, kWhat)[0] != 0;
    const std::string_view key = take(value, take_number(value, kWhat), kWhat);
    if (key.empty()) damaged(kWhat);
    journaled[key] = deleted ? std::nullopt : std::optional(value);
  }
  return journaled;
}

}  // namespace coord::service::format1
