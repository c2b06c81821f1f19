#include "service/backup/backup_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <sstream>
#include <string>
#include <utility>

#include "raft/storage/posix_file_system.h"
#include "service/server/data_directory.h"
#include "service/server/random.h"
#include "service/state/records.h"
#include "service/state/state.h"
#include "service/store/files.h"
#include "service/store/record_file.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

constexpr int kLabelVersion = 1;
constexpr std::size_t kLabelBytesMax = 4096;

Result<BackupLabel> parse_label(const std::string& text, const fs::path& file) {
  if (text.empty()) {
    return make_error(ErrorCode::kCorrupt, "{} is incomplete: the label at its end is missing",
                      file.string());
  }
  std::istringstream in(text);
  std::string magic, cluster, id, saved;
  int version = 0;
  std::uint64_t cluster_id = 0;
  BackupLabel label;
  in >> magic >> version;
  if (in && magic == "coord-backup" && version > kLabelVersion) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has format {}, and this version of coordctl knows {}", file.string(),
                      version, kLabelVersion);
  }
  in >> cluster >> std::hex >> cluster_id >> id >> label.id >> saved >> std::dec >> label.saved_ms;
  label.cluster = ClusterId(cluster_id);
  if (label_text(label) != text) {
    return make_error(ErrorCode::kCorrupt, "{} is damaged in the label at its end", file.string());
  }
  return label;
}

// Reads the text that follows the snapshot.
Result<std::string> read_label(raft::FileSystem& files, const fs::path& file, std::uint64_t from) {
  auto opened = files.open(file, raft::FileSystem::Mode::kReadExisting);
  if (!opened.ok()) return opened.error();
  std::string text(kLabelBytesMax, '\0');
  const auto size =
      (*opened)->read_at(from, std::as_writable_bytes(std::span(text.data(), text.size())));
  if (!size.ok()) return size.error();
  text.resize(*size);
  return text;
}

// Fills in a summary from the records.
class Summarizer {
 public:
  explicit Summarizer(BackupSummary& summary) : summary_(summary) {}

  void take(Table table, std::string_view key, std::string_view value) {
    if (table == Table::kMeta && key == kMetaKey) {
      Meta meta;
      complete_ = decode(value, meta) && meta.applied == summary_.position;
      summary_.revision = meta.revision;
      summary_.compacted = meta.compacted;
      summary_.epoch = meta.epoch;
      summary_.level = meta.level;
    } else if (table == Table::kKeys) {
      KeyRecord record;
      if (!decode(value, record)) {
        decodable_ = false;
      } else {
        if (!record.deleted) ++summary_.keys;
        summary_.changed_ms = std::max(summary_.changed_ms, record.time_ms);
      }
    }
  }
  bool valid() const { return complete_ && decodable_; }

 private:
  BackupSummary& summary_;
  bool complete_ = false;
  bool decodable_ = true;
};

}  // namespace

BackupLabel new_label(ClusterId cluster) {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return {.cluster = cluster,
          .id = random_seed(),
          .saved_ms = static_cast<std::uint64_t>(
              std::chrono::duration_cast<std::chrono::milliseconds>(now).count())};
}

std::string label_text(const BackupLabel& label) {
  return with_checksum(fmt::format("coord-backup {}\ncluster {:016x}\nid {:016x}\nsaved {}\n",
                                   kLabelVersion, label.cluster.value(), label.id, label.saved_ms));
}

Status add_label(const fs::path& file, const BackupLabel& label) {
  const FileDescriptor opened(::open(file.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC));
  if (!opened.valid()) return file_error("open", file);
  const std::string text = label_text(label);
  if (::write(opened.get(), text.data(), text.size()) != static_cast<ssize_t>(text.size())) {
    return file_error("write", file);
  }
  if (::fsync(opened.get()) != 0) return file_error("sync", file);
  return Status::success();
}

Result<BackupSummary> read_backup(const fs::path& file, const VisitRecord& visit) {
  raft::PosixFileSystem files;
  auto snapshot = RecordFileReader::open(files, file);
  if (!snapshot.ok()) return snapshot.error();
  if (snapshot->header().kind != RecordFileHeader::Kind::kSnapshot) {
    return make_error(ErrorCode::kCorrupt, "{} is a journal, not a backup", file.string());
  }
  BackupSummary summary;
  summary.position = snapshot->header().position;
  Summarizer summarizer(summary);
  const Status read =
      snapshot->read({.put =
                          [&](Table table, std::string_view key, std::string_view value) {
                            summarizer.take(table, key, value);
                            if (visit) visit(table, key, value);
                          },
                      .erase = [](Table, std::string_view) {},
                      .set_front = [](Table, std::string_view) {}});
  if (!read.ok()) return read.error();
  if (!summarizer.valid()) {
    return make_error(ErrorCode::kCorrupt,
                      "{} is damaged: its records are unreadable or do not match its header",
                      file.string());
  }
  if (summary.level > kFeatureLevel) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has feature level {}, and this version of coordctl knows {}",
                      file.string(), summary.level, kFeatureLevel);
  }
  const auto text = read_label(files, file, snapshot->end());
  if (!text.ok()) return text.error();
  auto label = parse_label(*text, file);
  if (!label.ok()) return label.error();
  summary.label = *label;
  summary.bytes = snapshot->end() + text->size();
  return summary;
}

}  // namespace coord::service
