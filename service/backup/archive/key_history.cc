#include "service/backup/archive/key_history.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <utility>

#include "service/backup/import.h"
#include "service/state/keys/clock_jumps.h"

namespace coord::service::archive {

namespace {

// Collects the newest versions below a revision from one replay, as many as fit in memory.
class VersionCollector final : public NoObserver {
 public:
  VersionCollector(std::string_view key, Revision below) : key_(key), below_(below) {}

  void on_changes(Revision, std::span<const Change> changes) override {
    if (std::ranges::contains(changes, key_, &Change::key)) has_changed_ = true;
  }

  void collect(const State& state, std::uint64_t time_ms) {
    if (!collected_) compacted = state.compacted();
    if (has_changed_ && collected_ < below_) add_new_versions(state, time_ms);
    has_changed_ = false;
    collected_ = state.revision();
  }

  std::deque<KeyVersion> versions;  // newest first
  bool has_more = false;            // older ones were dropped
  Revision compacted;               // the backup's own history begins here

 private:
  static constexpr std::size_t kBytesMax = 32 * limits::kMiB;

  void add_new_versions(const State& state, std::uint64_t time_ms) {
    std::string cursor;
    for (std::ptrdiff_t added = 0; added <= std::ssize(versions);) {
      HistoryResult page = state.history({.key = key_, .limit = 1, .cursor = cursor}).value();
      if (page.items.empty() || page.items.front().revision <= collected_) return;
      KeyVersion& version = page.items.front();
      // The state's times stay in the future after a clock that was ahead.
      if (version.time_ms > time_ms + kClockJumpMs) version.time_ms = time_ms;
      if (version.revision < below_) {
        bytes_ += sizeof(version) + version.value.size();
        versions.insert(versions.begin() + added++, std::move(version));
      }
      for (; bytes_ > kBytesMax && versions.size() > 1; versions.pop_back()) {
        bytes_ -= sizeof(KeyVersion) + versions.back().value.size();
        has_more = true;
      }
      cursor = std::move(page.cursor);
      if (cursor.empty()) return;
    }
  }

  const std::string_view key_;
  const Revision below_;
  std::optional<Revision> collected_;  // up to here; nothing: not yet the backup's history
  bool has_changed_ = true;
  std::size_t bytes_ = 0;
};

}  // namespace

Status key_history(const Contents& archive, std::string_view key, ReplayOptions options,
                   const std::function<bool(const KeyVersion&)>& visit) {
  if (key.empty()) return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  options.moment = {};
  Status whole;
  Revision below = Revision::max();  // the versions from here on have been visited
  Revision known = Revision::max();  // the newer replays have shown all changes from here on
  Index wanted = archive.newest();
  // A version from before a backup's history lacks its author, so it waits for an older replay.
  std::optional<KeyVersion> held;
  for (auto file = archive.backups.rbegin(); file != archive.backups.rend();) {
    VersionCollector found(key, below);
    const auto reached = visit_states(archive, *file, options, found,
                                      std::bind_front(&VersionCollector::collect, &found));
    if (!reached.ok()) {
      // An older backup and its entries give the same result as a damaged one.
      if (file->verify().ok() || ++file == archive.backups.rend()) return reached.error();
      continue;
    }
    if (whole.ok() && reached->entry.index < wanted && reached->revision.next() < known) {
      whole = make_error(ErrorCode::kCompacted,
                         "changes may be missing: {} has a gap, or is damaged, after revision {}",
                         archive.directory.string(), reached->revision);
    }
    for (KeyVersion& version : found.versions) {
      if (held && held->revision > version.revision && !visit(*held)) return whole;
      held.reset();
      if (version.revision < found.compacted) {
        held = std::move(version);
      } else {
        below = version.revision;
        if (!visit(version)) return whole;
      }
    }
    if (found.has_more) continue;
    known = found.compacted;
    wanted = (file++)->index;
    options.moment = {Moment::Kind::kIndex, wanted.value()};
  }
  if (held) visit(*held);
  if (!archive.backups.empty()) return whole;
  return make_error(ErrorCode::kCorrupt, "{} has no backup", archive.directory.string());
}

}  // namespace coord::service::archive
