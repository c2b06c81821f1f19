// The cluster file: the member list that all members share, and the terms on which they may found a
// cluster. It has the syntax of settings_file.h. Applicant and Roster act on it.
//
// Loop thread. Reading it blocks, like reading the TLS files.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <set>
#include <string>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "service/directory/member_list.h"

namespace coord::service {

struct ClusterFile {
  MemberList members = {};                            // of both roles
  std::set<std::string> learners = {};                // the names in `members` that must not vote
  std::optional<std::uint64_t> found_before_ms = {};  // since 1970
  std::filesystem::path restore_from = {};
  std::uint64_t restore_attempt = 1;
  std::string first_admin = {};
  std::filesystem::path first_admin_password_file = {};
  // The syntax cannot show that the list is complete, so no member is removed for being unlisted.
  bool may_be_cut_off = false;
  bool ends_before_value = false;  // in "restore-from =", without a line end
  std::string text = {};

  bool lists_voter(const std::string& name) const {
    return members.contains(name) && !learners.contains(name);
  }
  MemberList voters() const;
};

// The members and their roles, as peers compare them.
std::string encode_list(const ClusterFile& file);
// Sets only `members` and `learners`.
Result<ClusterFile> decode_list(const std::string& text);
// How the members and roles of `other` differ from those of `file`. Empty if they do not.
std::string list_difference(const ClusterFile& file, const ClusterFile& other);

// `path` is for errors, which are kInvalidArgument and name the line.
Result<ClusterFile> parse_cluster_file(std::string text, const std::filesystem::path& path);
Result<ClusterFile> read_cluster_file(const std::filesystem::path& path);

// The values as comments of a settings file, for --check-config.
std::string to_comments(const ClusterFile& file);

// Where a member keeps the last valid file that lists it, to start with if the file does not.
std::filesystem::path cluster_file_copy(const std::filesystem::path& data_directory);

// Follows the file by its path and content, so renames and swapped links need no special case.
class ClusterFileWatch {
 public:
  // A writer must pause for this long before its text counts.
  static constexpr Duration kSettleTime = seconds(1);

  // `text` is in force at first, and must be valid.
  ClusterFileWatch(std::filesystem::path path, std::string text);

  // Reads the file. Returns true if another text has taken effect.
  bool poll(Instant now);

  const ClusterFile& file() const { return file_; }
  // The last poll found a text that has not settled.
  bool is_changing() const { return is_changing_; }
  // Why the file on disk is not the one in force. Empty if it is.
  const std::string& problem() const { return problem_; }

 private:
  const std::filesystem::path path_;
  ClusterFile file_;
  std::string problem_;
  std::string seen_;  // the text or error of the last poll
  Instant seen_since_{};
  bool is_changing_ = false;
};

}  // namespace coord::service
