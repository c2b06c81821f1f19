// The fixture of the tests of archives.
#pragma once

#include <fstream>
#include <map>
#include <optional>

#include "service/backup/archive/replay.h"
#include "service/backup/archive/writer.h"
#include "service/state/digest.h"
#include "service/state/lease_time.h"
#include "service/store/snapshot.h"
#include "tests/service/state/machine.h"
#include "tests/temporary_directory.h"

namespace coord::service::archive {

using namespace commands;  // NOLINT: the command builders of these tests
namespace fs = std::filesystem;
using Kind = Moment::Kind;

inline constexpr ClusterId kCluster(0xc1);
inline constexpr std::uint64_t kStartMs = 1'700'000'000'000;

inline void overwrite(const fs::path& path, const std::string& bytes) {
  std::ofstream(path, std::ios::binary) << bytes;
}

// A state machine and its archive. Entry N has the time at(N), unless the test sets the clocks.
class Archived {
 public:
  explicit Archived(std::optional<LeaseTime::Reading> clocks = {}) : clocks_(clocks) {
    apply(raise_level(kFeatureLevel));
    reopen();
    skip_gap();
  }

  static std::uint64_t at(std::uint64_t index) { return kStartMs + 1000 * index; }
  fs::path folder() const { return directory_.path() / "archive"; }
  Contents contents() const { return list_contents(folder()).value(); }
  Writer& writer() { return *writer_; }
  State& state() { return machine_.state(); }
  std::uint64_t index() { return state().position().applied.index.value(); }
  const Mark& mark(std::uint64_t index) const { return marks_.at(index); }

  void set_clocks(LeaseTime::Reading clocks) { clocks_ = clocks; }

  // Without the archive.
  raft::Entry apply(const CommandFill& command) {
    const auto now = clocks_.value_or(LeaseTime::Reading{at(index() + 1), 0});
    machine_.set_now(now.wall_ms);
    machine_.set_clock(now.clock_ms);
    raft::Entry entry = machine_.next_entry(machine_.encode(command));
    state().apply(entry, nullptr);
    marks_[index()] = {entry.id, state().revision(), now.wall_ms, state().position().digest,
                       kDigestFormat};
    return entry;
  }
  void add(const CommandFill& command) {
    const raft::Entry entry = apply(command);
    CHECK(writer_->append({entry}, mark(index())).ok());
  }
  void add_file(int entries) {
    for (int i = 0; i < entries; ++i) add(writes({put("k", std::to_string(index()))}));
    CHECK(writer_->finish().ok());
  }
  void back_up() {
    state().save();
    std::string file;
    const auto append = [&](std::string_view bytes) { return file += bytes, Status(); };
    CHECK(write_snapshot(machine_.tables(), state().position().applied, append).ok());
    overwrite(folder() / backup_name(kCluster, Index(index())),
              file + label_text(new_label(kCluster)));
  }
  void skip_gap() {
    CHECK(writer_->skip_to(kCluster, state().position().applied).ok());
    CHECK(writer_->append({}, mark(index())).ok());
    back_up();
  }
  void reopen() {
    writer_.reset();
    writer_.emplace(Writer::open(folder(), std::chrono::hours(1)).value());
  }

  Result<BackupSummary> replay_to(Moment moment) const {
    const auto archive = list_contents(folder());
    if (!archive.ok()) return archive.error();
    const test::TemporaryDirectory scratch;
    const auto ignore = [](const std::string&) {};
    std::string file;
    const Status done = replay(*archive, {moment, scratch.path(), ignore, ignore},
                               [&](std::string_view bytes) { return file += bytes, Status(); });
    if (!done.ok()) return done.error();
    std::size_t offset = 0;
    const auto read = [&](std::span<char> buffer) -> Result<std::size_t> {
      const std::size_t size = file.copy(buffer.data(), buffer.size(), offset);
      return offset += size, size;
    };
    return read_backup({.read = read, .name = "the replay"});
  }
  // "entry N" if the result is the state that the machine had there, or else the error.
  std::string outcome(Moment moment) const {
    const auto backup = replay_to(moment);
    if (!backup.ok()) return backup.error().message;
    const std::uint64_t index = backup->position.index.value();
    return fmt::format("{} {}", backup->digest == mark(index).digest ? "entry" : "WRONG", index);
  }

 private:
  test::TemporaryDirectory directory_;
  std::optional<LeaseTime::Reading> clocks_;
  Machine machine_;
  std::optional<Writer> writer_;
  std::map<std::uint64_t, Mark> marks_;
};

}  // namespace coord::service::archive
