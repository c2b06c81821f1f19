// The model behind tree.capnp, as far as the state machine, the API and the front end share it:
// paths, their keys, the built-in nodes, and the bits of permissions and watches. Pure.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "schema/tree.capnp.h"

namespace coord::service {

using NodeError = schema::NodeError;

// The data of the node /a/b is the value of the key _coord/zk/a/b, and the root's of _coord/zk/.
inline constexpr std::string_view kNodeKeyPrefix = "_coord/zk";

inline std::string node_key(std::string_view path) {
  std::string key;
  key.reserve(kNodeKeyPrefix.size() + path.size());
  return std::move(key.append(kNodeKeyPrefix).append(path));
}
inline bool is_node_key(std::string_view key) {
  return key.starts_with(kNodeKeyPrefix) && key.substr(kNodeKeyPrefix.size()).starts_with('/');
}
// Requires is_node_key().
inline std::string_view node_path(std::string_view key) {
  return key.substr(kNodeKeyPrefix.size());
}

// The nodes that always exist, in order. Everybody may read kConfigPath, which stays empty.
inline constexpr std::string_view kRootPath = "/";
inline constexpr std::string_view kSystemPath = "/zookeeper";
inline constexpr std::string_view kConfigPath = "/zookeeper/config";
inline constexpr std::array<std::string_view, 4> kBuiltInPaths = {kRootPath, kSystemPath,
                                                                  kConfigPath, "/zookeeper/quota"};

inline bool is_built_in(std::string_view path) {
  return std::ranges::contains(kBuiltInPaths, path);
}

// Requires a slash in the path. The root is its own parent.
inline std::string_view parent_path(std::string_view path) {
  const std::size_t slash = path.rfind('/');
  return slash == 0 ? kRootPath : path.substr(0, slash);
}
// What the paths of all descendants start with.
inline std::string descendants_prefix(std::string_view path) {
  return path == kRootPath ? std::string(path) : std::string(path) + '/';
}

// True for an absolute path without an empty name, "." or "..", in UTF-8, whose characters are from
// U+0020 to U+007E, U+00A0 to U+D7FF, or U+F900 to U+FFEF. Its length is not checked.
inline bool is_valid_path(std::string_view path) {
  if (path == kRootPath) return true;
  if (!path.starts_with('/')) return false;
  const auto byte = [path](std::size_t at) -> unsigned {
    return at < path.size() ? static_cast<unsigned char>(path[at]) : '/';
  };
  for (std::size_t at = 1, name = 1; at <= path.size();) {
    const unsigned first = byte(at++);
    if (first == '/') {
      if (std::string_view("..").starts_with(path.substr(name, at - 1 - name))) return false;
      name = at;
    } else if (first < 0x20 || first > 0x7e) {
      if (first < 0xc0 || first > 0xef) return false;
      const bool is_long = first >= 0xe0;
      unsigned code = first & (is_long ? 0x0f : 0x1f);
      for (int left = is_long ? 2 : 1; left > 0; --left) {
        if ((byte(at) & 0xc0) != 0x80) return false;
        code = code << 6 | (byte(at++) & 0x3f);
      }
      if (code < (is_long ? 0x800u : 0xa0u) || (code > 0xd7ff && code < 0xf900) || code > 0xffef) {
        return false;
      }
    }
  }
  return true;
}

// For TreeOperation.flags.
inline bool is_sequential(std::int32_t flags) {
  return flags == 2 || flags == 3 || flags == 6;
}

// The bits of AclEntry.permissions.
struct NodePermission {
  static constexpr std::uint32_t kRead = 1;
  static constexpr std::uint32_t kWrite = 2;
  static constexpr std::uint32_t kCreate = 4;  // of children
  static constexpr std::uint32_t kDelete = 8;  // of children
  static constexpr std::uint32_t kAdmin = 16;
  static constexpr std::uint32_t kAll = 31;
};

// The bits of TreeRead.addWatch, checkWatches and removeWatches.
struct NodeWatchKind {
  static constexpr std::uint8_t kData = 1;
  static constexpr std::uint8_t kChildren = 2;
  static constexpr std::uint8_t kPersistent = 4;
  static constexpr std::uint8_t kRecursive = 8;
};

// The numbers are those of the front end's protocol.
enum class NodeEventType : std::uint8_t {
  kCreated = 1,
  kDeleted = 2,
  kDataChanged = 3,
  kChildrenChanged = 4,
};

// A session's sequences start at this many times the number of its attachments.
inline constexpr int kAttachmentShift = 32;
inline constexpr std::size_t kPasswordHashBytes = 32;

// The name of a session's lease, and of one that belongs to a port's default user.
inline constexpr std::string_view kSessionName = "zookeeper";
inline constexpr std::string_view kDefaultSessionName = "zookeeper without a login";
// The scheme of ACLs whose ids are the names of users.
inline constexpr std::string_view kUserScheme = "sasl";
// From this feature level on, writes know that scheme, and users can take over such sessions.
inline constexpr std::uint16_t kTreeUsersLevel = 6;

}  // namespace coord::service
