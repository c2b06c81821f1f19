// The format of etcd's snapshot file, which reader and writer share.
//
// The file is a bbolt database. In a snapshot its SHA-256 follows; a member's own `db` has none.
// Numbers in pages are little-endian, and those in buckets big-endian.
//
//   page      number u64, kind u16, count u16, further pages u32; those follow without headers
//   meta      magic u32, version u32, page size u32, 0 u32, root bucket, free list page u64, page
//             count u64, transaction u64, checksum u64. Pages 0 and 1; the later transaction
//             counts.
//   branch    `count` times: offset u32, key size u32, child page u64
//   leaf      `count` times: flags u32, offset u32, key size u32, value size u32
//   bucket    root page u64, sequence u64; if the root is 0, a leaf page follows
//
// An offset leads from its element to the key, which the value follows. Keys are sorted bytewise.
// The root bucket holds these, where braces are protobuf messages with the fields below:
//
//   key        REV -> {KeyField}; REV, 't' -> {KeyField::kKey} for a delete. An empty value only
//              advances the revision.
//   meta       "finishedCompactRev", "scheduledCompactRev" -> REV
//   lease      id u64 -> {LeaseField}
//   auth       "authEnabled" -> u8; "authRevision" -> u64, which etcd adds at its first start
//   authUsers  name -> {UserField}
//   authRoles  name -> {RoleField}
//   coord      table u8, key -> a record of Coord's state that etcd has no place for. etcd keeps
//              this bucket, so it is outdated in a file that has "authRevision" too.
//
//   REV is     revision u64, '_', position in the revision u64
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace coord::service::etcd::format {

inline constexpr std::uint32_t kMagic = 0xed0cdaed;
inline constexpr std::uint32_t kVersion = 2;
inline constexpr std::uint64_t kNoFreeList = UINT64_MAX;
inline constexpr std::uint32_t kBucketFlag = 1;  // of a leaf's element
enum class PageKind : std::uint16_t { kBranch = 1, kLeaf = 2, kMeta = 4 };

inline constexpr std::size_t kPageHeaderBytes = 16;
inline constexpr std::size_t kElementBytes = 16;  // of a branch or leaf
inline constexpr std::size_t kBucketHeaderBytes = 16;
inline constexpr std::size_t kMetaBytes = 56;  // before its checksum
inline constexpr std::size_t kHashBytes = 32;
inline constexpr std::size_t kRevisionKeyBytes = 17;
inline constexpr char kRevisionSeparator = '_';
inline constexpr char kTombstoneMark = 't';

inline constexpr std::string_view kKeyBucket = "key";
inline constexpr std::string_view kMetaBucket = "meta";
inline constexpr std::string_view kLeaseBucket = "lease";
inline constexpr std::string_view kAuthBucket = "auth";
inline constexpr std::string_view kUsersBucket = "authUsers";
inline constexpr std::string_view kRolesBucket = "authRoles";
inline constexpr std::string_view kCoordBucket = "coord";
inline constexpr std::string_view kFinishedCompaction = "finishedCompactRev";
inline constexpr std::string_view kScheduledCompaction = "scheduledCompactRev";
inline constexpr std::string_view kAuthEnabled = "authEnabled";
inline constexpr std::string_view kAuthRevision = "authRevision";

enum class KeyField : std::uint8_t { kKey = 1, kCreated, kModified, kVersion, kValue, kLease };
enum class LeaseField : std::uint8_t { kId = 1, kTtlSeconds };
enum class UserField : std::uint8_t { kName = 1, kBcryptHash, kRole, kOptions };
enum class OptionField : std::uint8_t { kNoPassword = 1 };
enum class RoleField : std::uint8_t { kName = 1, kPermission };
enum class PermissionField : std::uint8_t { kType = 1, kKey, kRangeEnd };
enum class PermissionType : std::uint8_t { kRead, kWrite, kReadWrite };

// FNV-1a, of a meta's first kMetaBytes.
constexpr std::uint64_t meta_checksum(std::string_view bytes) {
  std::uint64_t sum = 0xcbf29ce484222325;
  for (const char byte : bytes) sum = (sum ^ static_cast<unsigned char>(byte)) * 0x100000001b3;
  return sum;
}

}  // namespace coord::service::etcd::format
