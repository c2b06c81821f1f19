#include "service/backup/scratch_state.h"

#include <chrono>
#include <condition_variable>
#include <mutex>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/storage/files.h"
#include "raft/storage/posix_file_system.h"
#include "service/backup/built_tables.h"
#include "service/state/state.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/store.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

Result<BackupSummary> load_database(const BackupSource& backup, const fs::path& directory) {
  auto builder = StateBuilder::begin(open_draft, directory);
  if (!builder.ok()) return builder.error();
  BuiltTables tables(**builder);
  auto summary = backup.import.read
                     ? read_import(backup, &tables)
                     : read_backup(backup, std::bind_front(&StateBuilder::put, builder->get()));
  if (!summary.ok()) return summary;
  const auto database = (*builder)->finish(summary->position, {});
  if (!database.ok()) return database.error();
  return summary;
}

}  // namespace

struct ScratchState::Impl {
  // Runs the completions of the store's thread, as a member's event loop does.
  void run_completions(milliseconds wait) {
    std::unique_lock lock(mutex);
    if (completions.empty() && wait > milliseconds(0)) posted.wait_for(lock, wait);
    const auto due = std::exchange(completions, {});
    lock.unlock();
    for (const auto& completion : due) completion();
    if (store->storage_full()) throw DatabaseFailure{file_error("write", directory, ENOSPC)};
  }

  fs::path directory;
  BackupSummary summary;
  raft::LogId checkpoint;  // only counts them: the directory is never opened again
  raft::PosixFileSystem files;
  std::mutex mutex;
  std::condition_variable posted;
  std::vector<std::function<void()>> completions;  // guarded by `mutex`
  std::unique_ptr<Store> store;                    // last: its threads use the fields above
};

Result<std::unique_ptr<ScratchState>> ScratchState::load(const BackupSource& backup,
                                                         const fs::path& directory) try {
  auto impl = std::make_unique<Impl>();
  std::error_code error;
  fs::create_directory(directory, error);
  impl->directory = directory;
  if (error) return file_error("create", directory, error.value());
  auto summary = load_database(backup, impl->directory);
  if (!summary.ok()) return summary.error();
  impl->summary = *summary;
  impl->checkpoint = summary->position;
  auto store = Store::open(
      {.directory = impl->directory, .open = {}, .is_checked = true}, impl->files,
      [self = impl.get()](std::function<void()> completion) {
        const std::lock_guard lock(self->mutex);
        self->completions.push_back(std::move(completion));
        self->posted.notify_one();
      },
      [](const Error& failure) { throw DatabaseFailure{failure}; });
  if (!store.ok()) return store.error();
  impl->store = std::move(*store);
  return std::unique_ptr<ScratchState>(new ScratchState(std::move(impl)));
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

ScratchState::ScratchState(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
ScratchState::~ScratchState() = default;

const BackupSummary& ScratchState::summary() const {
  return impl_->summary;
}
Tables& ScratchState::tables() {
  return *impl_->store;
}

void ScratchState::spill() {
  Store& store = *impl_->store;
  impl_->run_completions(milliseconds(0));
  while (!store.has_room()) impl_->run_completions(milliseconds(200));
  if (store.checkpointing() || !store.checkpoint_due()) return;
  store.reclaim({});
  impl_->checkpoint.index = impl_->checkpoint.index.next();
  store.checkpoint(impl_->checkpoint, [] {});
}

Result<Revision> ScratchState::for_each_key(std::string_view prefix, Point point,
                                            const VisitKey& visit) try {
  NoObserver observer;
  const State state(tables(), observer);
  RangeQuery query{.range = {.kind = KeyRange::Kind::kPrefix, .begin = prefix},
                   .revision = point.revision,
                   .bytes_max = limits::kMiB};
  if (point.whole_deletes) {
    if (Status whole = state.check_whole_deletes(query.range, point.revision); !whole.ok())
      return whole.error();
  }
  for (std::string cursor;; query.cursor = cursor) {
    Result<RangeResult> page = state.range(query);
    if (!page.ok()) return page.error();
    for (KeyValue& item : page->items) {
      const Status visited = visit(std::move(item.key), std::move(item.value), item.lease,
                                   milliseconds(item.remaining_ms));
      if (!visited.ok()) return visited.error();
    }
    if (!page->more) return page->revision;
    cursor = std::move(page->cursor);
    query.resume = page->resume;
  }
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

Status ScratchState::save(raft::LogId position, const BackupLabel& label,
                          const ByteSink& sink) try {
  const auto size = write_snapshot(tables(), position, sink);
  return size.ok() ? sink(label_text(label)) : Status(size.error());
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

}  // namespace coord::service
