#include "service/backup/archive/upkeep.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <system_error>

#include "service/backup/archive/writer.h"

namespace coord::service::archive {

namespace fs = std::filesystem;

namespace {

constexpr milliseconds kBackupAgeMax = std::chrono::days(1);
// The alert lasts a day, so it goes on while the damage does.
constexpr std::chrono::hours kSurveyEvery{12};

// Zero if unknown.
milliseconds age_of(const fs::path& file) {
  std::error_code error;
  const auto written = fs::last_write_time(file, error);
  if (error) return {};
  return std::chrono::floor<milliseconds>(fs::file_time_type::clock::now() - written);
}

std::uint64_t size_of(const fs::path& file) {
  std::error_code error;
  const std::uint64_t bytes = fs::file_size(file, error);
  return error ? 0 : bytes;
}

bool is_old_enough(const BackupFile& file, milliseconds keep_for, std::uint64_t now_ms) {
  const auto mark = peek_backup(file);
  if (!mark.ok()) return false;
  // A leader with a wrong clock can leave the cluster's times in the future for years.
  if (mark->time_ms > now_ms) return age_of(file.path) >= keep_for;
  return std::cmp_greater_equal(now_ms - mark->time_ms, keep_for.count());
}

}  // namespace

bool looks_complete(const Contents& archive) {
  if (archive.backups.empty()) return false;
  Index reach = archive.backups.back().index;
  for (const EntriesFile& file : archive.entries) {
    if (file.after <= reach) reach = std::max(reach, file.last);
  }
  return reach >= archive.newest();
}

bool is_complete(const Contents& archive) {
  if (archive.backups.empty()) return false;
  Contents recent = archive;
  recent.backups = {archive.backups.back()};
  std::erase_if(recent.entries,
                [&](const EntriesFile& file) { return file.last < recent.backups.front().index; });
  const Survey found = survey(recent);
  return !found.spans.empty() && found.spans.back().reach >= archive.newest();
}

bool wants_backup(const Contents& archive, milliseconds keep_for) {
  const BackupFile& last = archive.backups.back();
  if (archive.newest() == last.index) return false;
  const bool is_short = keep_for > milliseconds(0) && keep_for / 2 < kBackupAgeMax;
  if (age_of(last.path) >= (is_short ? keep_for / 2 : kBackupAgeMax)) return true;
  std::uint64_t bytes = 0;
  for (const EntriesFile& file : archive.entries) {
    if (file.after >= last.index) bytes += size_of(file.path);
  }
  return bytes > std::max(size_of(last.path), Writer::kFileBytes);
}

Result<std::size_t> prune(const Contents& archive, milliseconds keep_for, std::uint64_t now_ms) {
  const auto kept =
      std::find_if(archive.backups.rbegin(), archive.backups.rend(),
                   [&](const BackupFile& file) { return is_old_enough(file, keep_for, now_ms); });
  if (kept == archive.backups.rend()) return std::size_t{0};
  // Backups first, so that an interruption leaves none whose entries seem to be missing.
  std::vector<fs::path> files;
  for (const BackupFile& file : archive.backups) {
    if (file.index < kept->index) files.push_back(file.path);
  }
  for (const EntriesFile& file : archive.entries) {
    if (file.last < kept->index) files.push_back(file.path);
  }
  if (files.empty()) return std::size_t{0};
  if (Status intact = kept->verify(); !intact.ok()) return intact.error();
  for (const fs::path& file : files) {
    if (::access(kept->path.c_str(), R_OK) != 0) return file_error("read", kept->path);
    if (::unlink(file.c_str()) != 0 && errno != ENOENT) return file_error("delete", file);
  }
  return files.size();
}

std::vector<std::string> DamageMonitor::check(const Contents& archive) {
  const auto now = std::chrono::steady_clock::now();
  bool is_due = now >= survey_at_;
  auto gone = std::exchange(seen_, {});
  const auto look_at = [&](const fs::path& file, const auto& verify) {
    std::error_code unknown;
    const Version version(size_of(file), fs::last_write_time(file, unknown));
    const auto before = gone.extract(file);
    if (!is_due && (!before || before.mapped() != version)) is_due = !verify().ok();
    seen_.emplace(file, version);
  };
  for (const BackupFile& file : archive.backups) look_at(file.path, [&] { return file.verify(); });
  for (const EntriesFile& file : archive.entries) {
    const auto all = [](const FileHeader&, const Block&) { return true; };
    if (!file.current) look_at(file.path, [&] { return read_blocks(archive, file, all); });
  }
  // prune() deletes only the oldest files, and the names sort in the order of the log.
  const bool is_pruned =
      !archive.backups.empty() && gone.upper_bound(archive.backups.front().path) == gone.end();
  if (!is_due && is_pruned && looks_complete(archive)) return {};
  survey_at_ = now + kSurveyEvery;
  return survey(archive).damage;
}

}  // namespace coord::service::archive
