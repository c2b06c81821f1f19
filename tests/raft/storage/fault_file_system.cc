#include "tests/raft/storage/fault_file_system.h"

#include <algorithm>
#include <cstring>
#include <set>
#include <utility>

#include "raft/base/check.h"

namespace coord::raft::testing {

class FaultFileSystem::Handle final : public File {
 public:
  Handle(FaultFileSystem& system, InodePtr inode)
      : system_(system), inode_(std::move(inode)), life_(system.life_) {}

  Status write_at(std::uint64_t offset, std::span<const std::byte> bytes) override {
    if (dead()) return stopped_error();
    return system_.change_inode(inode_, {.offset = offset, .bytes = {bytes.begin(), bytes.end()}});
  }
  Result<std::size_t> read_at(std::uint64_t offset, std::span<std::byte> buffer) override {
    if (dead()) return stopped_error();
    if (system_.reads) system_.reads->push_back(buffer.size());
    const auto& live = inode_->live;
    const std::size_t start = std::min<std::size_t>(offset, live.size());
    const std::size_t count = std::min(buffer.size(), live.size() - start);
    for (const std::uint64_t bad : inode_->unreadable) {
      if (bad >= start && bad < start + count) {
        return make_error(ErrorCode::kIo, "cannot read at offset {}", bad);
      }
    }
    if (count > 0) std::memcpy(buffer.data(), live.data() + start, count);
    const auto fleeting = inode_->evicted_when_read;
    if (fleeting && start < fleeting->second && start + count > fleeting->first) {
      inode_->evicted_when_read.reset();
      inode_->evict(fleeting->first, fleeting->second);
    }
    return count;
  }
  Status sync() override {
    if (dead()) return stopped_error();
    return system_.sync_inode(inode_);
  }
  Status allocate(std::uint64_t size) override {
    return resize(std::max<std::uint64_t>(size, inode_->live.size()));
  }
  Status truncate(std::uint64_t size) override { return resize(size); }
  Result<std::uint64_t> size() override {
    if (dead()) return stopped_error();
    return static_cast<std::uint64_t>(inode_->live.size());
  }

 private:
  bool dead() const { return system_.stopped_ || life_ != system_.life_; }
  Status resize(std::uint64_t size) {
    if (dead()) return stopped_error();
    return system_.change_inode(inode_, {.bytes = {}, .size = size});
  }

  FaultFileSystem& system_;
  InodePtr inode_;
  const std::uint64_t life_;
};

// A write and its sync are separate operations, so that a crash between them can tear the blocks.
class FaultFileSystem::BlockHandle final : public BlockFile {
 public:
  BlockHandle(FaultFileSystem& system, std::unique_ptr<File> file)
      : system_(system), file_(std::move(file)) {}
  ~BlockHandle() override {
    if (!system_.begun_ || system_.begun_->file != this) return;
    system_.begun_->check_blocks();
    system_.begun_.reset();
  }

  Status write(std::uint64_t offset, std::span<const Block> blocks) override {
    CHECK(!system_.begun_, "a write while another is in flight");
    CHECK(offset % kBlockBytes == 0, "blocks at {}", offset);
    if (Status written = file_->write_at(offset, std::as_bytes(blocks)); !written.ok()) {
      return written;
    }
    return file_->sync();
  }
  bool can_begin_write() const override { return system_.background_writes; }
  void begin_write(std::uint64_t offset, std::span<const Block> blocks,
                   std::function<void(Status)> done) override {
    Status outcome = write(offset, blocks);
    system_.begun_ = {.file = this,
                      .blocks = std::as_bytes(blocks),
                      .written = {std::as_bytes(blocks).begin(), std::as_bytes(blocks).end()},
                      .outcome = std::move(outcome),
                      .done = std::move(done)};
  }

 private:
  FaultFileSystem& system_;
  const std::unique_ptr<File> file_;
};

// A disk may read the blocks at any time until the write completes.
void FaultFileSystem::BegunWrite::check_blocks() const {
  CHECK(std::equal(blocks.begin(), blocks.end(), written.begin(), written.end()),
        "the blocks of a write in flight have changed");
}

void FaultFileSystem::report_write() {
  if (!begun_) return;
  begun_->check_blocks();
  const BegunWrite write = std::move(*begun_);
  begun_.reset();
  write.done(write.outcome);
}

void FaultFileSystem::Inode::evict(std::uint64_t from, std::uint64_t to) {
  for (std::uint64_t i = from; i < std::min<std::uint64_t>(to, live.size()); ++i) {
    live[i] = i < durable.size() ? durable[i] : std::byte{0};
  }
}

// The bytes before it are unchanged: a block is rewritten whole when records are added to it.
std::uint64_t FaultFileSystem::first_difference(const std::vector<std::byte>& image,
                                                const Change& change) {
  std::uint64_t same = 0;
  while (same < change.bytes.size() && change.offset + same < image.size() &&
         image[change.offset + same] == change.bytes[same]) {
    ++same;
  }
  return change.offset + same;
}

Error FaultFileSystem::stopped_error() {
  return make_error(ErrorCode::kIo, "the machine has stopped");
}

// -------------------------------------------------------------------------------------------------
// Operations

template <class Effect>
Status FaultFileSystem::operate(Effect effect) {
  if (stopped_) return stopped_error();
  const std::uint64_t operation = operations_++;
  if (operation == fail_at_) return make_error(ErrorCode::kIo, "injected");
  effect();
  if (operation == stop_at_) {
    stopped_ = true;
    return stopped_error();
  }
  return {};
}

Status FaultFileSystem::change_inode(const InodePtr& inode, Change change) {
  const std::uint64_t end = change.size.value_or(change.offset + change.bytes.size());
  if (takes_too_much(*inode, end)) return make_error(ErrorCode::kStorageFull, "no space left");
  return operate([&] {
    if (under_way_) {
      steps_.push_back({.kind = Step::Kind::kChange, .inode = inode});
      if (!change.size) written_.push_back({inode, first_difference(inode->live, change), end});
    }
    apply(inode->live, change);
    if (!change.size) {
      std::erase_if(inode->unreadable,
                    [&](std::uint64_t bad) { return bad >= change.offset && bad < end; });
    }
    inode->unsynced.push_back(std::move(change));
  });
}

bool FaultFileSystem::takes_too_much(const Inode& inode, std::uint64_t size) const {
  if (capacity_ == UINT64_MAX || size <= inode.live.size()) return false;
  return bytes_in_use() + size - inode.live.size() > capacity_;
}

std::uint64_t FaultFileSystem::bytes_in_use() const {
  std::uint64_t bytes = 0;
  for (const auto& [path, inode] : names_) bytes += inode->live.size();
  return bytes;
}

Status FaultFileSystem::sync_inode(const InodePtr& inode) {
  const auto failure = std::exchange(fail_sync_, std::nullopt);
  Status allowed = failure ? Status(make_error(*failure, "injected")) : operate([] {});
  if (stopped_) return allowed;
  const std::uint64_t through = inode->first_unsynced + inode->unsynced.size();
  const Step step{Step::Kind::kSync, inode, through, !allowed.ok()};
  under_way_ ? steps_.push_back(step) : settle(step);
  return allowed;
}

void FaultFileSystem::change_name(NameChange change) {
  if (under_way_) steps_.push_back({.kind = Step::Kind::kNameChange, .inode = change.inode});
  name_changes_.push_back(std::move(change));
}

Result<std::unique_ptr<File>> FaultFileSystem::open(const Path& path, Mode mode) {
  if (stopped_) return stopped_error();
  if (mode == Mode::kCreateNew) {
    if (names_.contains(path)) return make_error(ErrorCode::kIo, "{} exists", path.string());
    if (Status allowed = operate([] {}); !allowed.ok()) return allowed.error();
    names_[path] = std::make_shared<Inode>();
    change_name({.from = {}, .to = path, .inode = names_[path]});
  }
  if (!names_.contains(path)) return make_error(ErrorCode::kIo, "no {}", path.string());
  return std::unique_ptr<File>(std::make_unique<Handle>(*this, names_.at(path)));
}

Result<std::unique_ptr<BlockFile>> FaultFileSystem::open_blocks(const Path& path) {
  auto file = open(path, Mode::kOpenExisting);
  if (!file.ok()) return file.error();
  return std::unique_ptr<BlockFile>(std::make_unique<BlockHandle>(*this, std::move(*file)));
}

Result<std::vector<std::string>> FaultFileSystem::list(const Path& directory) {
  if (stopped_) return stopped_error();
  std::vector<std::string> found;
  for (const auto& [path, inode] : names_) {
    if (path.parent_path() == directory) found.push_back(path.filename().string());
  }
  return found;
}

Status FaultFileSystem::rename(const Path& from, const Path& to) {
  if (!names_.contains(from)) return make_error(ErrorCode::kIo, "no {}", from.string());
  return operate([&] {
    names_[to] = names_.at(from);
    names_.erase(from);
    change_name({.from = from, .to = to, .inode = names_.at(to)});
  });
}

Status FaultFileSystem::remove(const Path& path) {
  if (!names_.contains(path)) return make_error(ErrorCode::kIo, "no {}", path.string());
  return operate([&] {
    change_name({.from = path, .to = {}, .inode = names_.at(path)});
    names_.erase(path);
  });
}

Status FaultFileSystem::sync_directory(const Path&) {
  Status allowed = operate([] {});
  if (stopped_) return allowed;
  const std::uint64_t through = first_name_change_ + name_changes_.size();
  const Step step{Step::Kind::kSyncDirectory, nullptr, through, !allowed.ok()};
  under_way_ ? steps_.push_back(step) : settle(step);
  return allowed;
}

// -------------------------------------------------------------------------------------------------
// Durability

void FaultFileSystem::apply(std::vector<std::byte>& image, const Change& change) {
  if (change.size) {
    image.resize(*change.size);
    return;
  }
  if (image.size() < change.offset + change.bytes.size()) {
    image.resize(change.offset + change.bytes.size());
  }
  std::copy(change.bytes.begin(), change.bytes.end(),
            image.begin() + static_cast<long>(change.offset));
}

void FaultFileSystem::settle(const Step& step) {
  switch (step.kind) {
    case Step::Kind::kSync:
      return settle_inode(*step.inode, step.through, step.fails);
    case Step::Kind::kSyncDirectory:
      return settle_names(step.through, step.fails);
    case Step::Kind::kChange:
    case Step::Kind::kNameChange:
      return;
  }
}

void FaultFileSystem::settle_inode(Inode& inode, std::uint64_t through, bool fails) {
  if (through <= inode.first_unsynced) return;
  const auto count = std::min<std::size_t>(through - inode.first_unsynced, inode.unsynced.size());
  const auto end = inode.unsynced.begin() + static_cast<long>(count);
  for (auto each = inode.unsynced.begin(); each != end; ++each) {
    // Data lost by a failed sync stays lost.
    if (fails) each->lost = true;
    if (!each->lost) apply(inode.durable, *each);
  }
  // Lost changes can be dropped too: `live` models the page cache and still has them.
  inode.unsynced.erase(inode.unsynced.begin(), end);
  inode.first_unsynced += count;
}

void FaultFileSystem::settle_names(std::uint64_t through, bool fails) {
  if (through <= first_name_change_) return;
  const auto count = std::min<std::size_t>(through - first_name_change_, name_changes_.size());
  for (std::size_t i = 0; i < count && !fails; ++i) {
    const NameChange& change = name_changes_[i];
    if (!change.from.empty()) durable_names_.erase(change.from);
    if (!change.to.empty()) durable_names_[change.to] = change.inode;
  }
  name_changes_.erase(name_changes_.begin(), name_changes_.begin() + static_cast<long>(count));
  first_name_change_ += count;
}

void FaultFileSystem::begin(Work work) {
  CHECK(!under_way_, "begin() while work is in progress");
  under_way_ = work;
}

void FaultFileSystem::finish(Outcome outcome) {
  CHECK(under_way_.has_value());
  for (const Step& step : steps_) settle(step);
  if (*under_way_ == Work::kGroup) {
    if (outcome == Outcome::kDone) newest_.clear();
    newest_.insert(newest_.end(), written_.begin(), written_.end());
  }
  written_.clear();
  steps_.clear();
  under_way_.reset();
}

bool FaultFileSystem::cut_short(Prng& prng) {
  if (!under_way_) return false;
  std::size_t happened = prng.below(steps_.size() + 1);
  // Prefer to stop after an unsynced write, because only that can be torn.
  const auto is_change = [](const Step& step) { return step.kind == Step::Kind::kChange; };
  if (happened > 0 && prng.chance(3, 4)) {
    while (happened > 1 && !is_change(steps_[happened - 1])) --happened;
  }
  const bool cut = happened < steps_.size();
  std::set<Inode*> shortened;
  bool names_shortened = false;
  for (std::size_t i = steps_.size(); i-- > happened;) {
    const Step& step = steps_[i];
    if (step.kind == Step::Kind::kChange) {
      step.inode->unsynced.pop_back();
      shortened.insert(step.inode.get());
    } else if (step.kind == Step::Kind::kNameChange) {
      name_changes_.pop_back();
      names_shortened = true;
    }
  }
  for (Inode* inode : shortened) {
    inode->live = inode->durable;
    for (const Change& change : inode->unsynced) apply(inode->live, change);
  }
  if (names_shortened) rebuild_names();
  for (std::size_t i = 0; i < happened; ++i) settle(steps_[i]);
  // Either the interrupted group or the previous one may now be the newest.
  newest_.insert(newest_.end(), written_.begin(), written_.end());
  written_.clear();
  steps_.clear();
  under_way_.reset();
  return cut;
}

void FaultFileSystem::rebuild_names() {
  names_ = durable_names_;
  for (const NameChange& change : name_changes_) {
    if (!change.from.empty()) names_.erase(change.from);
    if (!change.to.empty()) names_[change.to] = change.inode;
  }
}

}  // namespace coord::raft::testing
