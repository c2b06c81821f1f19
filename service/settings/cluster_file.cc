#include "service/settings/cluster_file.h"

#include <fmt/ranges.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/date_time.h"
#include "raft/base/limits.h"
#include "raft/base/printable.h"
#include "service/backup/restore.h"
#include "service/directory/data_directory.h"
#include "service/frontend/zoned_time.h"
#include "service/settings/initial_cluster.h"
#include "service/settings/settings.h"
#include "service/settings/settings_file.h"

namespace coord::service {

namespace {

constexpr std::uintmax_t kFileBytesMax = 64 * limits::kKiB;

Error bad_file(const std::string& why) {
  return make_error(ErrorCode::kInvalidArgument, "{}", why);
}

bool is_member_list(const std::string& key) {
  return key == "members" || key == "learners";
}

Status add_members(ClusterFile& file, const std::string& key, const std::string& value) {
  const bool are_voters = key == "members";
  if (!are_voters && value.empty()) return {};
  const auto members = parse_cluster(value);
  if (!members) return members.error();
  // A voter joins as a learner, so one such place stays free.
  const std::size_t count_max = are_voters ? limits::kVotersMax : limits::kLearnersMax - 1;
  if (members->size() > count_max) {
    return bad_file(fmt::format("a cluster has at most {} {}", count_max, key));
  }
  for (const auto& [name, address] : *members) {
    if (is_member_list(lower_case(name)) && address.contains('=')) {
      return bad_file("remove the comma before " + name + ", which must begin a line of its own");
    }
    if (address.ends_with(":0")) return bad_file(fmt::format("{} needs a port other than 0", name));
    if (!file.members.emplace(name, address).second) {
      return bad_file(name + " is in both members and learners: list it in only one of them");
    }
    if (!are_voters) file.learners.insert(name);
  }
  const auto both = parse_cluster(to_text(file.members));  // finds a shared address
  return both.ok() ? Status() : Status(both.error());
}

MemberList listed_learners(const ClusterFile& file) {
  MemberList list;
  for (const std::string& name : file.learners) list.emplace(name, file.members.at(name));
  return list;
}

// An empty value selects the default, as in the settings file.
Status set_key(ClusterFile& file, const std::string& name, const std::string& value) {
  if (is_member_list(name)) return add_members(file, name, value);
  if (name == "found-before") {
    file.found_before_ms = parse_zoned_time(value);
    if (file.found_before_ms || value.empty()) return {};
    return bad_file(printable(value) +
                    " is not a time with its zone, such as 2027-01-05T10:00:00Z");
  }
  if (name == "restore-attempt") {
    const Setting count{.name = name, .kind = Setting::Kind::kCount, .min = 1, .max = kAttemptsMax};
    const auto number = read_value(count, value);
    if (!number) return number.error();
    if (!number->empty()) file.restore_attempt = std::stoull(*number);
    return {};
  }
  if (name == "restore-from" || name == "first-admin-password-file") {
    const auto path = read_value({.name = name, .kind = Setting::Kind::kFile}, value);
    if (!path) return path.error();
    (name == "restore-from" ? file.restore_from : file.first_admin_password_file) = *path;
    return {};
  }
  if (name == "first-admin") {
    file.first_admin = value;
    return {};
  }
  return bad_file(
      "a cluster file has only members, learners, found-before, restore-from, restore-attempt, "
      "first-admin and first-admin-password-file. To continue the list of members, end the line "
      "before with a comma");
}

// In "a=HOST:1 ; b=HOST:2" the syntax sees a comment, which would drop b. Zero: no such line.
int line_with_semicolon_list(std::string_view text) {
  for (int number = 1; !text.empty(); ++number) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    const std::size_t comment = line.find_first_of(";#");
    if (comment == std::string_view::npos || line[comment] == '#') continue;
    if (line.find('=') < comment && line.find('=', comment) != std::string_view::npos)
      return number;
  }
  return 0;
}

// A list that is cut at a comma or in brackets is a syntax error. These two cuts are not.
bool may_be_cut_off(std::string_view text) {
  const std::size_t end = text.find_last_not_of(" \t\r\n");
  const std::string_view last = trim(text.substr(text.find_last_of("\r\n", end) + 1));
  if (last.starts_with('#')) return false;
  return last.starts_with("- ") || text.find_first_of("\r\n", end) == std::string_view::npos;
}

}  // namespace

MemberList ClusterFile::voters() const {
  MemberList list = members;
  for (const std::string& name : learners) list.erase(name);
  return list;
}

std::string encode_list(const ClusterFile& file) {
  const std::string voters = to_text(file.voters());
  return file.learners.empty() ? voters : voters + "\n" + to_text(listed_learners(file));
}

Result<ClusterFile> decode_list(const std::string& text) {
  ClusterFile file;
  const std::size_t end = text.find('\n');
  Status status = add_members(file, "members", text.substr(0, end));
  if (status.ok() && end != std::string::npos) {
    status = add_members(file, "learners", text.substr(end + 1));
  }
  if (!status.ok()) return status.error();
  return file;
}

std::string list_difference(const ClusterFile& file, const ClusterFile& other) {
  std::string text = difference(file.members, other.members);
  for (const auto& [name, address] : other.members) {
    if (file.learners.contains(name) == other.learners.contains(name)) continue;
    text += fmt::format("{}{} listed as a {}", text.empty() ? "" : ", ", name,
                        other.lists_voter(name) ? "voter" : "learner");
  }
  return text;
}

Result<ClusterFile> parse_cluster_file(std::string text, const std::filesystem::path& path) {
  if (const int line = line_with_semicolon_list(text); line != 0) {
    return bad_file(fmt::format("{}:{}: separate members with commas, and begin a comment with #",
                                path.string(), line));
  }
  const auto lines = parse_settings(text);
  if (!lines) return bad_file(fmt::format("{}:{}", path.string(), lines.error().message));
  ClusterFile file;
  std::map<std::string, int> set_at;
  bool ends_with_list = false;
  for (const FileSetting& line : *lines) {
    std::string name = lower_case(line.name);
    std::ranges::replace(name, '_', '-');
    Status status = set_key(file, name, fmt::format("{}", fmt::join(line.values, ",")));
    if (line.values.size() > 1 && !is_member_list(name)) {
      status = bad_file("it takes one value (a comma at the end of a line continues it)");
    }
    if (const auto [earlier, added] = set_at.emplace(name, line.line); !added) {
      status = bad_file(fmt::format("it was already set in line {}", earlier->second));
    }
    ends_with_list = is_member_list(name);
    if (status.ok()) continue;
    return bad_file(fmt::format("{}:{}: {}: {}", path.string(), line.line, printable(line.name),
                                status.error().message));
  }
  if (file.voters().empty()) {
    return bad_file(path.string() + " has no line members = NAME=HOST:PORT, ..." +
                    (file.learners.empty() ? "" : " A cluster needs at least one voter"));
  }
  file.may_be_cut_off = ends_with_list && may_be_cut_off(text);
  file.ends_before_value =
      may_be_cut_off(text) && (trim(text).ends_with('=') || trim(text).ends_with(':'));
  file.text = std::move(text);
  return file;
}

Result<ClusterFile> read_cluster_file(const std::filesystem::path& path) {
  // This also refuses a pipe, which could not be read again.
  std::error_code error;
  const std::uintmax_t size = std::filesystem::file_size(path, error);
  if (error || size > kFileBytesMax) {
    return bad_file(fmt::format("cannot read {} as a cluster file: {}", path.string(),
                                error ? error.message() : "it is larger than 64 KiB"));
  }
  auto text = read_file(path);
  if (!text) return bad_file(text.error().message);
  return parse_cluster_file(text->value_or(""), path);
}

std::string to_comments(const ClusterFile& file) {
  std::string text = "# From the cluster file:\n";
  const auto add = [&text](const char* key, const std::string& value) {
    text += fmt::format("#   {} = {}\n", key, to_file_value(value));
  };
  add("members", to_text(file.voters()));
  if (!file.learners.empty()) add("learners", to_text(listed_learners(file)));
  add("found-before", file.found_before_ms ? format_time_rounded_up(*file.found_before_ms) : "");
  add("restore-from", file.restore_from);
  add("restore-attempt", std::to_string(file.restore_attempt));
  add("first-admin", file.first_admin);
  add("first-admin-password-file", file.first_admin_password_file);
  if (file.may_be_cut_off || file.ends_before_value) {
    text +=
        "# Warning: the cluster file may be half-written. If it is complete, add a line end and "
        "then a last line: # end\n";
  }
  return text;
}

std::filesystem::path cluster_file_copy(const std::filesystem::path& data_directory) {
  return data_directory / "cluster-file.last";
}

ClusterFileWatch::ClusterFileWatch(std::filesystem::path path, std::string text)
    : path_(std::move(path)),
      file_(parse_cluster_file(std::move(text), path_).value()),
      seen_(file_.text) {}

bool ClusterFileWatch::poll(Instant now) {
  Result<ClusterFile> found = read_cluster_file(path_);
  const std::string& seen = found.ok() ? found->text : found.error().message;
  if (std::exchange(seen_, seen) != seen) seen_since_ = now;
  is_changing_ = now - seen_since_ < kSettleTime && seen != file_.text;
  if (now - seen_since_ < kSettleTime) return false;
  if (!found.ok()) {
    const std::string problem =
        "the cluster file is invalid, so the last one stays in force: " + seen;
    if (std::exchange(problem_, problem) != problem) spdlog::error("{}", problem);
    return false;
  }
  problem_.clear();
  if (found->text == file_.text) return false;
  const std::string changes = list_difference(file_, *found);
  spdlog::info("the cluster file has changed: {}", changes.empty() ? "the same members" : changes);
  file_ = std::move(*found);
  return true;
}

}  // namespace coord::service
