#include "service/backup/etcd_snapshot/reader.h"

#include <fmt/format.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <functional>
#include <memory>
#include <regex>
#include <utility>

#include "raft/base/printable.h"
#include "service/backup/etcd_snapshot/format.h"
#include "service/backup/etcd_snapshot/permissions.h"
#include "service/backup/import.h"
#include "service/state/encoding.h"

namespace coord::service::etcd {

namespace {

using Stored = PageReader::Entry;

std::optional<std::uint64_t> take_varint(std::string_view& bytes) {
  std::uint64_t number = 0;
  for (int shift = 0; shift < 64 && !bytes.empty(); shift += 7) {
    const auto byte = static_cast<unsigned char>(bytes.front());
    bytes.remove_prefix(1);
    number |= std::uint64_t{byte & 0x7fu} << shift;
    if (byte < 0x80) return number;
  }
  return std::nullopt;
}

// Calls `take(field, number, bytes)` for each field of a protobuf message, up to a malformed one,
// and returns false if there is one. etcd's records have only varints and byte strings.
template <class Field, class Take>
bool read_fields(std::string_view message, Take take) {
  constexpr std::uint64_t kVarint = 0;
  constexpr std::uint64_t kBytes = 2;
  while (!message.empty()) {
    const auto tag = take_varint(message);
    const auto number = take_varint(message);
    if (!tag || !number || *tag >> 3 == 0) return false;
    const bool has_bytes = (*tag & 7) == kBytes;
    if (has_bytes ? *number > message.size() : (*tag & 7) != kVarint) return false;
    const std::string_view bytes = message.substr(0, has_bytes ? *number : 0);
    message.remove_prefix(bytes.size());
    if (*tag >> 3 <= UINT8_MAX) take(static_cast<Field>(*tag >> 3), has_bytes ? 0 : *number, bytes);
  }
  return true;
}

std::optional<Revision> revision_of(std::string_view rev) {
  if (rev.size() != format::kRevisionKeyBytes || rev[8] != format::kRevisionSeparator) return {};
  return Revision(KeyDecoder(rev).u64());
}

// A permission for an empty range allows nothing, and becomes no rule.
bool add_rules(std::string_view permission, RoleRecord& role) {
  using Field = format::PermissionField;
  using Type = format::PermissionType;
  std::uint64_t type = 0;
  std::string_view key;
  std::string_view range_end;
  const bool valid = read_fields<Field>(permission, [&](Field field, auto number, auto bytes) {
    if (field == Field::kType) type = number;
    if (field == Field::kKey) key = bytes;
    if (field == Field::kRangeEnd) range_end = bytes;
  });
  const auto range = rule_range(key, range_end);
  for (const auto& [right, only] :
       {std::pair(Right::kRead, Type::kRead), std::pair(Right::kWrite, Type::kWrite)}) {
    const bool allows = type == static_cast<std::uint64_t>(only) ||
                        type == static_cast<std::uint64_t>(Type::kReadWrite);
    // One too many is enough for the role to be refused.
    if (!range || !allows || role.rules.size() > limits::kRoleRulesMax) continue;
    role.rules.push_back({.right = right,
                          .kind = range->kind,
                          .begin = std::string(range->begin),
                          .end = std::string(range->end)});
  }
  return valid;
}

class BucketReader {
 public:
  BucketReader(const PageReader& pages, StateImport& state) : pages_(pages), state_(state) {}

  Status run() {
    Status status = read(format::kMetaBucket, &BucketReader::take_meta);
    if (status) status = read(format::kAuthBucket, &BucketReader::take_auth);
    if (status && !etcd_has_run_) status = read(format::kCoordBucket, &BucketReader::take_own);
    const bool is_own = !etcd_has_run_ && found_;
    if (status && !is_own) status = read(format::kRolesBucket, &BucketReader::take_role);
    if (status && !is_own) status = read(format::kUsersBucket, &BucketReader::take_user);
    if (status) status = state_.end_accounts(auth_enabled_);
    if (status) status = read(format::kLeaseBucket, &BucketReader::take_lease);
    if (status) status = state_.begin_history(compacted_);
    if (status) status = read(format::kKeyBucket, &BucketReader::take_change);
    if (!status) return status;
    if (!found_) {
      return make_error(ErrorCode::kUnsupported, "it is a bbolt database without etcd's buckets");
    }
    describe(is_own);
    return {};
  }

 private:
  // `take` returns false for an invalid record.
  Status read(std::string_view bucket, Result<bool> (BucketReader::*take)(const Stored&)) {
    const auto found = pages_.for_each(bucket, [&](const Stored& stored) -> Status {
      const Result<bool> taken = (this->*take)(stored);
      if (!taken) return taken.error();
      if (*taken) return {};
      return make_error(ErrorCode::kCorrupt, "the record {} of the bucket {} is invalid",
                        printable(stored.key), bucket);
    });
    found_ = found && *found;
    return found ? Status() : Status(found.error());
  }

  static Result<bool> taken(const Status& status) {
    return status ? Result<bool>(true) : Result<bool>(status.error());
  }

  Result<bool> take_meta(const Stored& stored) {
    if (stored.key != format::kFinishedCompaction && stored.key != format::kScheduledCompaction)
      return true;
    const auto revision = revision_of(stored.value);
    // etcd finishes a scheduled compaction when it starts.
    compacted_ = std::max(compacted_, revision.value_or(Revision()));
    return revision.has_value();
  }

  Result<bool> take_auth(const Stored& stored) {
    if (stored.key == format::kAuthRevision) etcd_has_run_ = true;
    if (stored.key != format::kAuthEnabled) return true;
    auth_enabled_ = stored.value == "\1";
    return auth_enabled_ || stored.value == std::string_view("\0", 1);
  }

  Result<bool> take_own(const Stored& stored) {
    if (stored.key.empty()) return false;
    return taken(state_.add_own_record(static_cast<Table>(stored.key.front()), stored.key.substr(1),
                                       stored.value));
  }

  Result<bool> take_role(const Stored& stored) {
    using Field = format::RoleField;
    RoleRecord role{.name = role_with_rules(stored.key)};
    bool valid = true;
    std::string_view name;
    const bool complete = read_fields<Field>(stored.value, [&](Field field, auto, auto bytes) {
      if (field == Field::kName) name = bytes;
      if (field == Field::kPermission) valid = add_rules(bytes, role) && valid;
    });
    if (!complete || !valid || name != stored.key || stored.is_truncated) return false;
    if (role.name.empty()) state_.lose("the role " + printable(name) + ": its name is reserved");
    if (!role.name.empty()) state_.add_role(role);
    return true;
  }

  Result<bool> take_user(const Stored& stored) {
    using Field = format::UserField;
    UserRecord user;
    std::string_view options;
    const bool complete = read_fields<Field>(stored.value, [&](Field field, auto, auto bytes) {
      if (field == Field::kName) user.name = bytes;
      if (field == Field::kBcryptHash) user.password_hash = bytes;
      if (field == Field::kOptions) options = bytes;
      if (field == Field::kRole && bytes != kStoredAdminRole) {
        user.roles.push_back(role_of_members(bytes));
      }
    });
    if (!complete || user.name != stored.key || stored.is_truncated) return false;
    // etcd may store a hash for a user whose login by password it refuses.
    read_fields<format::OptionField>(options, [&](auto field, auto is_set, auto) {
      if (field == format::OptionField::kNoPassword && is_set) user.password_hash.clear();
    });
    // Cost 14 takes about a second, on the one thread that checks all passwords.
    static const std::regex usable(R"((\$2[aby]\$(0[4-9]|1[0-4])\$[./A-Za-z0-9]{53})?)");
    if (!std::regex_match(user.password_hash, usable)) {
      state_.lose(fmt::format("the password of the user {}: it needs a bcrypt hash of cost 4 to 14",
                              printable(user.name)));
      user.password_hash.clear();
    }
    state_.add_user(user);
    return true;
  }

  Result<bool> take_lease(const Stored& stored) {
    using Field = format::LeaseField;
    std::uint64_t id = 0;
    std::int64_t ttl = 0;
    const bool complete = read_fields<Field>(stored.value, [&](Field field, auto number, auto) {
      if (field == Field::kId) id = number;
      if (field == Field::kTtlSeconds) ttl = static_cast<std::int64_t>(number);
    });
    if (!complete || stored.key != number_key(id)) return false;
    return taken(
        state_.add_lease(LeaseId(id), seconds(std::clamp<std::int64_t>(ttl, 1, INT64_MAX / 1000))));
  }

  Result<bool> take_change(const Stored& stored) {
    using Field = format::KeyField;
    const auto at = revision_of(stored.key.substr(0, format::kRevisionKeyBytes));
    if (!at) return false;
    const std::string_view mark = stored.key.substr(format::kRevisionKeyBytes);
    if (!mark.empty() && mark != std::string_view(&format::kTombstoneMark, 1)) return false;
    if (stored.value.empty()) return taken(state_.advance_to(*at));
    std::string_view key;
    KeyRecord record{.deleted = !mark.empty()};
    const bool complete =
        read_fields<Field>(stored.value, [&](Field field, auto number, auto bytes) {
          if (field == Field::kKey) key = bytes;
          if (field == Field::kCreated) record.create_revision = Revision(number);
          if (field == Field::kModified) record.modified.revision = Revision(number);
          if (field == Field::kVersion) record.version = number;
          if (field == Field::kValue) record.value = bytes;
          if (field == Field::kLease) record.lease = LeaseId(number);
        });
    if (!complete && !stored.is_truncated) return false;
    return taken(state_.add_change(*at, key, record, stored.is_truncated));
  }

  void describe(bool is_own) {
    ImportSummary& summary = state_.summary();
    summary.format = is_own              ? "etcd snapshot written by Coord"
                     : pages_.has_hash() ? "etcd snapshot"
                                         : "etcd database";
    if (is_own && summary.access_control && !auth_enabled_) {  // by Coord 0.8 or older
      summary.notes.emplace_back(
          "restored into Coord, this file has its users and roles, and access control is on; "
          "restored into etcd, it has none, and access control is OFF");
    }
    if (is_own) {
      summary.notes.emplace_back(
          "etcd's format holds no jobs: if the cluster had any, their finished runs can run again. "
          "A backup by coordctl snapshot save has them");
    }
    if (is_own && summary.jumps) {
      summary.notes.emplace_back(
          "Coord wrote this file, so Coord restores it as a backup: revisions jump ahead, and the "
          "history is dropped. For a planned move, add --revisions continue");
    }
    summary.lacks_hash = !pages_.has_hash();
    if (summary.lacks_hash) {
      summary.notes.emplace_back(
          "this file has no hash and can lack writes, so its restore needs --force");
    }
  }

  const PageReader& pages_;
  StateImport& state_;
  bool found_ = false;  // the bucket of the last read()
  bool auth_enabled_ = false;
  bool etcd_has_run_ = false;
  Revision compacted_;
};

}  // namespace

std::filesystem::path find_database(const std::filesystem::path& path) {
  std::error_code ignored;
  return std::filesystem::is_directory(path / "member", ignored) ? path / "member/snap/db" : path;
}

bool is_snapshot(const FileDescriptor& file) {
  std::array<char, sizeof(format::kMagic)> magic{};
  return ::pread(file.get(), magic.data(), magic.size(), format::kPageHeaderBytes) > 0 &&
         Decoder({magic.data(), magic.size()}).u32() == format::kMagic;
}

ReadAt read_at(FileDescriptor file, const std::string& name) {
  return [shared = std::make_shared<FileDescriptor>(std::move(file)), name](
             std::uint64_t offset, std::span<char> buffer) -> Status {
    if (::lseek(shared->get(), static_cast<off_t>(offset), SEEK_SET) < 0) {
      return file_error("seek in", name);
    }
    const auto got = read_fully(shared->get(), buffer, name);
    if (!got) return got.error();
    if (*got == buffer.size()) return {};
    return make_error(ErrorCode::kCorrupt, "it was cut short while it was read");
  };
}

Result<BackupSource> open_snapshot(FileDescriptor file, const std::string& name) {
  // bbolt holds an exclusive lock. Where the file system has no locks, etcd cannot run either.
  if (::flock(file.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
    return make_error(ErrorCode::kInUse,
                      "{} is in use by a running etcd: stop it, or use etcdctl snapshot save",
                      name);
  }
  const off_t size = ::lseek(file.get(), 0, SEEK_END);
  if (size < 0) return file_error("seek in", name);
  const ReadAt read = read_at(std::move(file), name);
  const auto bytes = static_cast<std::uint64_t>(size);
  return BackupSource{
      .read = {},
      .name = name,
      .import = {.read = std::bind_front(read_snapshot, read, bytes), .bytes = bytes}};
}

Status read_snapshot(const ReadAt& read, std::uint64_t size, StateImport& state) {
  const auto pages = PageReader::open(read, size);
  if (!pages) return pages.error();
  return BucketReader(*pages, state).run();
}

}  // namespace coord::service::etcd
