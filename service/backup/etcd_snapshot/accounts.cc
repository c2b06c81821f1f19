#include "service/backup/etcd_snapshot/accounts.h"

#include <crypt.h>
#include <fmt/format.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "service/backup/etcd_snapshot/field_writer.h"
#include "service/backup/etcd_snapshot/format.h"
#include "service/backup/etcd_snapshot/permissions.h"
#include "service/state/access/accounts.h"

namespace coord::service::etcd {

namespace {

using format::PermissionField;
using format::PermissionType;

// etcd has no rules that deny, so the role lists what remains of the allowed ranges.
std::string role_record(std::string_view name, RoleIndexes roles) {
  std::map<RuleInterval, PermissionType> permissions;
  for (const auto& [right, type] : {std::pair(Right::kRead, PermissionType::kRead),
                                    std::pair(Right::kWrite, PermissionType::kWrite)}) {
    std::set<std::string_view> begins;
    for (const RuleIndex* role : roles) {
      for (const RuleInterval& keys : role->allowed(right)) begins.insert(keys.begin);
      for (const RuleInterval& keys : role->denied(right)) begins.insert(keys.end);
    }
    for (auto begin = begins.lower_bound(kFirstKey); begin != begins.end();) {
      const auto end = allowed_until(roles, right, *begin);
      if (!end) {
        ++begin;
        continue;
      }
      const auto added = permissions.insert({{std::string(*begin), std::string(*end)}, type});
      if (!added.second) added.first->second = PermissionType::kReadWrite;
      begin = end->empty() ? begins.end() : begins.insert(*end).first;
    }
  }
  FieldWriter<format::RoleField> role;
  role.bytes(format::RoleField::kName, name);
  for (const auto& [keys, type] : permissions) {
    FieldWriter<PermissionField> fields;
    fields.number(PermissionField::kType, static_cast<std::uint64_t>(type));
    fields.bytes(PermissionField::kKey, keys.begin);
    if (keys.end != keys.begin + '\0') {
      fields.bytes(PermissionField::kRangeEnd, keys.end.empty() ? kOpenEnd : keys.end);
    }
    role.bytes(format::RoleField::kPermission, fields.take());
  }
  return role.take();
}

// etcd searches the roles by bisection. It accepts no password for an empty hash.
std::string user_record(std::string_view name, std::string_view hash,
                        const std::set<std::string>& roles) {
  FieldWriter<format::UserField> user;
  user.bytes(format::UserField::kName, name).bytes(format::UserField::kBcryptHash, hash);
  for (const std::string& role : roles) user.bytes(format::UserField::kRole, role);
  // "no_password: false". Without options, some versions crash when the password is changed.
  return user.bytes(format::UserField::kOptions, {"\x08\0", 2}).take();
}

std::string etcd_name(std::string_view role) {
  return std::string(role == kAdminRole ? kRoot : role == kStoredAdminRole ? kAdminRole : role);
}

// In etcd, one role cannot limit another, and the name "root" allows everything.
bool needs_combined_role(const Accounts::User& user) {
  const auto denies = [](const RuleIndex* role) {
    return !role->denied(Right::kRead).empty() || !role->denied(Right::kWrite).empty();
  };
  return !has_admin(user.roles) &&
         (std::ranges::contains(user.record.roles, kRoot) ||
          (user.roles.size() > 1 && std::ranges::any_of(user.roles, denies)));
}

Result<std::string> bcrypt(std::string_view password) {
  constexpr unsigned kCost = 10;  // etcd's default
  if (password.size() > 72 || password.contains('\0')) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a password for etcd has at most 72 bytes, and no zero byte");
  }
  const auto work = std::make_unique<crypt_data>();
  password.copy(work->input, password.size());
  const char* hash = crypt_gensalt_rn("$2b$", kCost, nullptr, 0, work->setting, CRYPT_OUTPUT_SIZE);
  if (hash != nullptr) hash = crypt_rn(work->input, work->setting, work.get(), sizeof(crypt_data));
  ::explicit_bzero(work->input, sizeof(work->input));
  if (hash == nullptr) return make_error(ErrorCode::kInternal, "libcrypt cannot hash by bcrypt");
  return std::string(hash);
}

Result<PageWriter::Layout> copy_with_root(const PageReader& file, const std::string& root,
                                          PageWriter pages,
                                          const std::function<Status(std::string_view)>& write) {
  using namespace format;
  for (const std::string_view bucket : {kAuthBucket, kRolesBucket, kUsersBucket, kCoordBucket,
                                        kKeyBucket, kLeaseBucket, kMetaBucket}) {
    bool lacks_root = bucket == kUsersBucket;
    const auto found = file.for_each(bucket, [&](const PageReader::Entry& entry) -> Status {
      if (bucket == kAuthBucket && entry.key == kAuthRevision) {
        return make_error(ErrorCode::kInvalidArgument, "etcd wrote this file, not Coord");
      }
      if (lacks_root && entry.key >= kRoot) {
        pages.add(std::string(kRoot), root);
        lacks_root = false;
        if (entry.key == kRoot) return {};
      }
      pages.add(std::string(entry.key), std::string(entry.value));
      return write(pages.take_output());
    });
    if (!found) return found.error();
    if (!*found) {
      return make_error(ErrorCode::kInvalidArgument,
                        "an etcd that is restored from this file has no users, and access control "
                        "off. Save the snapshot while access control is on");
    }
    if (lacks_root) pages.add(std::string(kRoot), root);
    pages.end_bucket(bucket);
  }
  const PageWriter::Layout layout = pages.finish();
  if (Status written = write(pages.take_output()); !written) return written.error();
  return layout;
}

}  // namespace

void write_accounts(Tables& state, PageWriter& pages) {
  Digest unused{0};
  TableWriter writer(state, unused);
  const Accounts accounts(writer);
  if (!accounts.enabled()) return;
  pages.add(std::string(format::kAuthEnabled), "\1");
  pages.end_bucket(format::kAuthBucket);

  std::map<std::string, std::string> roles;
  for (const auto& [name, role] : accounts.roles()) {
    roles.emplace(etcd_name(name), role_record(etcd_name(name), std::array{&role.index}));
  }
  std::map<std::vector<std::string>, std::string> combined;  // by the roles that it replaces
  std::size_t number = 0;
  for (const auto& [name, user] : accounts.users()) {
    if (!needs_combined_role(user) || combined.contains(user.record.roles)) continue;
    std::string& role = combined[user.record.roles];
    while (role.empty() || roles.contains(role)) role = fmt::format("combined-{}", ++number);
    roles.emplace(role, role_record(role, user.roles));
  }
  for (auto& [name, record] : roles) pages.add(name, std::move(record));
  pages.end_bucket(format::kRolesBucket);

  for (const auto& [name, user] : accounts.users()) {
    std::set<std::string> names;
    for (const std::string& role : user.record.roles) names.insert(etcd_name(role));
    if (has_admin(user.roles)) names.emplace(kRoot);
    if (needs_combined_role(user)) names = {combined.at(user.record.roles)};
    // Only a user who came from etcd, and has not logged in since, has a hash that etcd can check.
    const std::string_view hash = user.record.password_hash;
    pages.add(name, user_record(name, hash.starts_with("$2") ? hash : "", names));
  }
  pages.end_bucket(format::kUsersBucket);
}

Status set_root_password(const PageReader& file, std::string_view password,
                         const std::function<Status(std::string_view)>& write) {
  if (!file.has_hash()) {
    return make_error(ErrorCode::kInvalidArgument, "it lacks the hash that ends a snapshot");
  }
  const auto hash = bcrypt(password);
  if (!hash) return hash.error();
  const std::string root = user_record(kRoot, *hash, {std::string(kRoot)});
  const auto layout = copy_with_root(file, root, PageWriter({}), [](auto) { return Status(); });
  if (!layout) return layout.error();
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> sum(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  CHECK(sum != nullptr && EVP_DigestInit_ex(sum.get(), EVP_sha256(), nullptr) == 1);
  const auto copied = copy_with_root(file, root, PageWriter(*layout), [&](std::string_view bytes) {
    CHECK(EVP_DigestUpdate(sum.get(), bytes.data(), bytes.size()) == 1);
    return write(bytes);
  });
  if (!copied) return copied.error();
  std::string end(format::kHashBytes, '\0');
  CHECK(EVP_DigestFinal_ex(sum.get(), reinterpret_cast<unsigned char*>(end.data()), nullptr) == 1);
  return write(end);
}

}  // namespace coord::service::etcd
