#include "service/store/snapshot.h"

#include <utility>

namespace coord::service {

namespace {
// The database has no other users yet, so only the memory for dirty pages limits a transaction.
constexpr std::size_t kTransactionBytes = std::size_t{16} << 20;

RecordFileHeader snapshot_header(raft::LogId position) {
  return {.kind = RecordFileHeader::Kind::kSnapshot, .position = position, .base = {}};
}

Result<std::uint64_t> write_tables(const Tables& tables, Result<RecordFileWriter> created) {
  if (!created.ok()) return created.error();
  for (std::size_t i = 0; i < kTableCount; ++i) {
    const Table table = static_cast<Table>(i);
    for (const auto cursor = tables.seek(table, {}); cursor->valid(); cursor->next()) {
      Status status = created->put(table, cursor->key(), cursor->value());
      if (!status.ok()) return status.error();
    }
  }
  return created->finish();
}

}  // namespace

Result<std::uint64_t> write_snapshot(const ReadTransaction& read, raft::FileSystem& files,
                                     const std::filesystem::path& path,
                                     std::function<Status(std::uint64_t)> written) {
  try {
    const RecordFileHeader header = snapshot_header(position_in(read).complete);
    return write_tables(StoredTables(read),
                        RecordFileWriter::create(files, path, header, std::move(written)));
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

Result<std::uint64_t> write_snapshot(const Tables& tables, raft::LogId position, ByteSink sink) {
  return write_tables(tables, RecordFileWriter::create(std::move(sink), snapshot_header(position)));
}

Result<std::unique_ptr<StateBuilder>> StateBuilder::begin(const OpenDatabase& open,
                                                          const std::filesystem::path& directory) {
  auto database = open(directory);
  if (!database.ok()) return database.error();
  std::unique_ptr<StateBuilder> builder(new StateBuilder(std::move(*database)));
  try {
    builder->begin_transaction();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
  return builder;
}

void StateBuilder::begin_transaction() {
  writer_.reset();
  transaction_.reset();
  transaction_ = database_->write();
  writer_ = std::make_unique<StoredTablesWriter>(*transaction_);
  bytes_ = 0;
}

void StateBuilder::put(Table table, std::string_view key, std::string_view value) {
  writer_->put(table, key, value);
  bytes_ += key.size() + value.size();
  if (bytes_ < kTransactionBytes) return;
  writer_->commit();
  begin_transaction();
}

Result<std::unique_ptr<Database>> StateBuilder::finish(raft::LogId position,
                                                       raft::LogId installed) {
  try {
    writer_->set_position({.complete = position, .copying = {}, .installed = installed});
    writer_->commit();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
  writer_.reset();
  transaction_.reset();
  return std::move(database_);
}

Result<std::unique_ptr<Database>> load_snapshot(raft::FileSystem& files,
                                                const std::filesystem::path& file,
                                                const OpenDatabase& open,
                                                const std::filesystem::path& directory) {
  auto snapshot = RecordFileReader::open(files, file);
  if (!snapshot.ok()) return snapshot.error();
  if (snapshot->header().kind != RecordFileHeader::Kind::kSnapshot) {
    return make_error(ErrorCode::kCorrupt, "{} is a journal, not a snapshot", file.string());
  }
  auto builder = StateBuilder::begin(open, directory);
  if (!builder.ok()) return builder.error();
  try {
    // A snapshot contains only puts.
    const Status read =
        snapshot->read({.put = [&](Table table, std::string_view key,
                                   std::string_view value) { (*builder)->put(table, key, value); },
                        .erase = [](Table, std::string_view) {},
                        .set_front = [](Table, std::string_view) {}});
    if (!read.ok()) return read.error();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
  const raft::LogId position = snapshot->header().position;
  return (*builder)->finish(position, position);
}

}  // namespace coord::service
