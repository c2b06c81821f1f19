#include "service/directory/member_list.h"

#include <algorithm>
#include <cctype>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::service {

Result<std::vector<std::string>> split_list(std::string_view text) {
  std::vector<std::string> parts;
  for (std::size_t begin = 0; begin <= text.size();) {
    const std::size_t end = std::min(text.find(',', begin), text.size());
    parts.emplace_back(trim(text.substr(begin, end - begin)));
    // Not skipped: an item that comes from an unset variable would silently drop a member.
    if (parts.back().empty()) {
      return make_error(ErrorCode::kInvalidArgument, "the list {} has an empty item",
                        printable(text));
    }
    begin = end + 1;
  }
  return parts;
}

Result<MemberList> parse_cluster(std::string_view text) {
  MemberList cluster;
  std::map<std::string, std::string> by_address;
  const auto parts = split_list(text);
  if (!parts) return parts.error();
  for (const std::string& part : *parts) {
    const auto equals = part.find('=');
    if (equals == std::string::npos) {
      return make_error(ErrorCode::kInvalidArgument, "{} is not NAME=HOST:PORT", printable(part));
    }
    const std::string name(trim(part.substr(0, equals)));
    const std::string address(trim(part.substr(equals + 1)));
    if (Status status = check_member_name(name); !status.ok()) return status.error();
    if (Status status = rpc::check_address(address); !status.ok()) return status.error();
    if (rpc::reach_of(address) == rpc::Reach::kNowhere) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is a wildcard and cannot be the address of {}: use one of that "
                        "machine's own addresses here, and --listen-peer {} there",
                        address, name, address);
    }
    if (!cluster.emplace(name, address).second) {
      return make_error(ErrorCode::kInvalidArgument, "{} is listed twice", name);
    }
    if (const auto [other, added] = by_address.emplace(address, name); !added) {
      return make_error(ErrorCode::kInvalidArgument, "{} and {} have the same address, {}",
                        other->second, name, address);
    }
  }
  return cluster;
}

Status check_member_name(std::string_view name) {
  const bool good = !name.empty() && name.size() <= 64 &&
                    std::all_of(name.begin(), name.end(), [](unsigned char c) {
                      return std::isalnum(c) != 0 || c == '-' || c == '_' || c == '.';
                    });
  if (good) return Status::success();
  return make_error(ErrorCode::kInvalidArgument,
                    "a member's name is 1 to 64 letters, digits, '-', '_' or '.', not {}",
                    printable(name));
}

}  // namespace coord::service
