#include "service/directory/backup_label.h"

#include <algorithm>
#include <chrono>
#include <sstream>

#include "service/directory/data_directory.h"
#include "service/directory/random.h"

namespace coord::service {

constexpr int kLabelVersion = 1;
constexpr std::ptrdiff_t kLabelLines = 5;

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

Result<BackupLabel> parse_label(const std::string& text, const std::string& file, bool is_padded) {
  std::istringstream in(text);
  std::string magic, cluster, id, saved;
  int version = 0;
  std::uint64_t cluster_id = 0;
  BackupLabel label;
  in >> magic >> version;
  if (in && magic == "coord-backup" && version > kLabelVersion) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has format {}, and this version of coordctl knows {}", file, version,
                      kLabelVersion);
  }
  if (std::ranges::count(text, '\n') < kLabelLines) {
    return make_error(ErrorCode::kCorrupt,
                      "{} is cut short: the label at its end is missing or incomplete", file);
  }
  in >> cluster >> std::hex >> cluster_id >> id >> label.id >> saved >> std::dec >> label.saved_ms;
  label.cluster = ClusterId(cluster_id);
  if (const std::string whole = label_text(label);
      is_padded ? !text.starts_with(whole) : text != whole) {
    return make_error(ErrorCode::kCorrupt, "{} is damaged in the label at its end", file);
  }
  return label;
}

}  // namespace coord::service
