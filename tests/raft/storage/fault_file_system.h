// An in-memory file system that can fail an operation, halt the machine at one, and lose unsynced
// data. Each file has a durable image and its unsynced writes; the directory has a durable listing
// and its unsynced changes. A power cut keeps, drops or tears each of them, depending on its seed.
// Single-threaded.
//
// Operations take effect at once. In virtual time, a caller brackets operations that take time with
// begin() and finish(): what they sync becomes durable at finish(), and an earlier crash interrupts
// them at any point.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/prng.h"
#include "raft/storage/file_system.h"

namespace coord::raft::testing {

class FaultFileSystem final : public FileSystem {
 public:
  using Path = std::filesystem::path;

  // --- Faults -----------------------------------------------------------------------------------

  // The number of modifying or syncing operations so far.
  std::uint64_t operations() const { return operations_; }
  // Fails the n-th operation from now (0: the next). As in Linux, a failed sync loses the data that
  // it should have made durable, and the next sync succeeds without it. The lost bytes stay
  // readable until a power cut.
  void fail_operation(std::uint64_t n) { fail_at_ = operations_ + n; }
  // Halts the machine at that operation, which may or may not take effect. Everything then fails
  // until power_cut() or kill() restarts it.
  void stop_at_operation(std::uint64_t n) { stop_at_ = operations_ + n; }
  bool stopped() const { return stopped_; }
  // The next sync fails.
  void fail_next_sync(ErrorCode code = ErrorCode::kIo) { fail_sync_ = code; }
  // Limits the total size of all files.
  void set_capacity(std::uint64_t bytes) { capacity_ = bytes; }

  struct Loss {
    bool cut_short = false;  // some operations in progress did not happen
    bool torn = false;       // a write was partly applied
  };
  // Keeps, drops or tears everything unsynced. Invalidates open files.
  Loss power_cut(std::uint64_t seed);
  // Kills the process: its writes remain, but are not durable yet. The seed decides where
  // operations in progress are interrupted.
  Loss kill(std::uint64_t seed = 0);

  // Whether asynchronous writes are supported.
  bool background_writes = true;
  // Completes the pending asynchronous write, if any. Its effect already happened at begin_write().
  void report_write();

  // --- Virtual time -----------------------------------------------------------------------------

  // A group of log records, or anything else. See in_newest_group().
  enum class Work { kGroup, kOther };
  void begin(Work work);
  // A failed group may have written nothing, so the previous one may still be the newest.
  enum class Outcome { kDone, kFailed };
  void finish(Outcome outcome = Outcome::kDone);
  // The operations so far have happened, even if a crash interrupts the rest.
  void finish_so_far() {
    for (const Step& step : std::exchange(steps_, {})) settle(step);
  }

  // --- Inspection and corruption ----------------------------------------------------------------

  const std::vector<std::byte>& bytes(const Path& path) const { return names_.at(path)->live; }
  std::span<const std::byte> durable_bytes(const Path& path) const {
    return names_.at(path)->durable;
  }
  bool exists(const Path& path) const { return names_.contains(path); }
  std::uint64_t bytes_in_use() const;
  // The sizes that File::read_at() was asked for, if this is set.
  std::optional<std::vector<std::size_t>> reads;
  // Whether the range overlaps the last group of records written. No log can distinguish damage
  // there from a torn write.
  bool in_newest_group(const Path& path, std::uint64_t offset, std::uint64_t size) const;
  // Corruption at rest, both on disk and in the cache.
  void overwrite(const Path& path, std::uint64_t offset, std::span<const std::byte> bytes);
  void flip(const Path& path, std::uint64_t offset) {
    const std::byte flipped = bytes(path).at(offset) ^ std::byte{0x40};
    overwrite(path, offset, {&flipped, 1});
  }
  void shorten(const Path& path, std::uint64_t size);
  // Makes reads at that offset fail.
  void make_unreadable(const Path& path, std::uint64_t offset);
  // Evicts these bytes from the cache after their first read, so that later reads see the disk.
  // Matters if a failed sync left them only in the cache.
  void evict_when_read(const Path& path, std::uint64_t offset, std::uint64_t size) {
    names_.at(path)->evicted_when_read = {offset, offset + size};
  }
  void forget(const Path& path) {
    names_.erase(path);
    durable_names_.erase(path);
  }
  void copy(const Path& from, const Path& to) {
    names_[to] = durable_names_[to] = std::make_shared<Inode>(*names_.at(from));
  }
  // Creates a durable file.
  void put(const Path& path, std::span<const std::byte> bytes);
  // Replaces the disk with an empty one.
  void wipe();

  // --- FileSystem -------------------------------------------------------------------------------

  Result<std::unique_ptr<File>> open(const Path& path, Mode mode) override;
  Result<std::unique_ptr<BlockFile>> open_blocks(const Path& path) override;
  Result<std::vector<std::string>> list(const Path& directory) override;
  Status create_directories(const Path&) override {
    return stopped_ ? Status(stopped_error()) : Status();
  }
  Status rename(const Path& from, const Path& to) override;
  Status remove(const Path& path) override;
  Status sync_directory(const Path&) override;

 private:
  // A write, or a resize if `size` is set.
  struct Change {
    std::uint64_t offset = 0;
    std::vector<std::byte> bytes = {};
    std::optional<std::uint64_t> size = {};
    bool lost = false;  // by a failed sync: only in the cache
  };
  struct Inode {
    std::vector<std::byte> live;
    std::vector<std::byte> durable;
    std::vector<Change> unsynced;
    std::uint64_t first_unsynced = 0;  // sequence number of unsynced.front()
    std::vector<std::uint64_t> unreadable;
    std::optional<std::pair<std::uint64_t, std::uint64_t>> evicted_when_read;  // from, to

    void evict(std::uint64_t from, std::uint64_t to);
  };
  using InodePtr = std::shared_ptr<Inode>;
  struct NameChange {
    Path from;
    Path to;
    InodePtr inode;
    bool lost = false;
  };
  // One operation in progress. A sync covers the changes numbered below `through`.
  struct Step {
    enum class Kind { kChange, kNameChange, kSync, kSyncDirectory } kind;
    InodePtr inode;
    std::uint64_t through = 0;
    bool fails = false;
  };
  struct Range {
    InodePtr inode;
    std::uint64_t begin;
    std::uint64_t end;
  };
  class Handle;
  class BlockHandle;
  struct BegunWrite {
    const BlockFile* file;
    std::span<const std::byte> blocks;
    std::vector<std::byte> written;
    Status outcome;
    std::function<void(Status)> done;

    void check_blocks() const;
  };

  static Error stopped_error();
  static void apply(std::vector<std::byte>& image, const Change& change);
  static std::uint64_t first_difference(const std::vector<std::byte>& image, const Change& change);
  static bool tear(std::vector<std::byte>& image, const Change& change, Prng& prng);

  // Runs an operation, subject to injected faults. At a halt its effect happens, but stays
  // unsynced.
  template <class Effect>
  Status operate(Effect effect);
  Status change_inode(const InodePtr& inode, Change change);
  void change_name(NameChange change);
  Status sync_inode(const InodePtr& inode);
  bool takes_too_much(const Inode& inode, std::uint64_t size) const;

  void settle(const Step& step);
  void settle_inode(Inode& inode, std::uint64_t through, bool fails);
  void settle_names(std::uint64_t through, bool fails);
  // Keeps a random prefix of the operations in progress. False if it kept them all.
  bool cut_short(Prng& prng);
  void rebuild_names();
  void cut_names(Prng& prng, std::uint64_t keep_percent);
  bool cut_inode(Inode& inode, Prng& prng, std::uint64_t keep_percent);
  void restart();

  std::map<Path, InodePtr> names_;
  std::map<Path, InodePtr> durable_names_;
  std::vector<NameChange> name_changes_;
  std::uint64_t first_name_change_ = 0;  // sequence number of name_changes_.front()

  std::optional<BegunWrite> begun_;
  std::optional<Work> under_way_;
  std::vector<Step> steps_;
  std::vector<Range> written_;  // by the operations in progress
  std::vector<Range> newest_;   // see in_newest_group()

  std::uint64_t operations_ = 0;
  std::optional<std::uint64_t> fail_at_;
  std::optional<std::uint64_t> stop_at_;
  std::optional<ErrorCode> fail_sync_;
  std::uint64_t capacity_ = UINT64_MAX;
  bool stopped_ = false;
  std::uint64_t life_ = 0;
};

}  // namespace coord::raft::testing
