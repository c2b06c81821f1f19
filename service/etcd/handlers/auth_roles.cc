// etcd's roles and permissions, on Coord's roles and rules.
//
// A permission is a rule that allows reading, one that allows writing, or both, for the same keys.
// Rules that deny, and those for other rights, are neither shown nor changed.
#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "schema/codec.h"
#include "schema/model.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/auth.h"

namespace coord::service::etcd {

namespace {

constexpr KnownError kEmptyRole{Code::kInvalidArgument, "etcdserver: role name is empty"};
constexpr KnownError kReservedRole{
    Code::kInvalidArgument,
    "the role name \"etcd.admin\" is reserved: Coord stores etcd's role \"admin\" under it"};
constexpr KnownError kNoPermission{Code::kInvalidArgument, "etcdserver: permission not given"};
constexpr KnownError kPermissionNotGranted{Code::kFailedPrecondition,
                                           "etcdserver: permission is not granted to the role"};
constexpr KnownError kDeniedByRule{
    Code::kFailedPrecondition,
    "the role has a rule that denies this right on these keys: remove it with coordctl first"};

struct KeyRights {
  bool read = false;
  bool write = false;

  bool any() const { return read || write; }
};

// A role's rules for exactly one range.
struct RangeRules {
  KeyRights allowed = {};
  KeyRights denied = {};
  bool is_single = false;
};

// Keyed by interval, which identifies a rule in Coord. That is also etcd's order.
std::map<RuleInterval, RangeRules> key_rules(schema::RoleInfo::Reader role) {
  std::map<RuleInterval, RangeRules> ranges;
  for (const auto rule : role.getRules()) {
    const bool is_read = rule.getRight() == schema::Right::READ;
    const auto interval = to_interval(decode(rule.getRange()));
    if (!interval || (!is_read && rule.getRight() != schema::Right::WRITE)) continue;
    RangeRules& rules = ranges[*interval];
    KeyRights& rights = rule.getDeny() ? rules.denied : rules.allowed;
    (is_read ? rights.read : rights.write) = true;
    rules.is_single = rule.getRange().isSingle();
  }
  return ranges;
}

void fill_rules(const std::string& role, const KeyRange& range, KeyRights rights,
                schema::RoleInfo::Builder out) {
  std::vector<schema::Right> list;
  if (rights.read) list.push_back(schema::Right::READ);
  if (rights.write) list.push_back(schema::Right::WRITE);
  out.setName(to_text(role));
  auto rules = out.initRules(list_size(list.size()));
  for (unsigned i = 0; i < rules.size(); ++i) {
    rules[i].setRight(list[i]);
    auto keys = rules[i].initRange();
    keys.setBegin(to_data(range.begin));
    if (range.kind == KeyRange::Kind::kPrefix) keys.setPrefix();
    if (range.kind == KeyRange::Kind::kToEnd) keys.setToEnd();
    if (range.kind == KeyRange::Kind::kHalfOpen) keys.setEnd(to_data(range.end));
  }
}

rpc::Task<CallStatus> revoke_root_from_all(Call& call, pb::Done& response) {
  std::vector<std::string> members;
  CallStatus status =
      co_await for_each_user(call, *response.mutable_header(), [&members](auto user) {
        for (const auto role : user.getRoles()) {
          if (view(role) == kAdminRole) members.emplace_back(view(user.getName()));
        }
      });
  for (std::size_t i = 0; status.ok() && i < members.size(); ++i) {
    auto change = new_change(call);
    auto grant = change.getChange().initRevokeRole();
    grant.setUser(to_text(members[i]));
    grant.setRole(to_text(role_of_members(kRoot)));
    status = co_await commit(kj::mv(change), response);
  }
  co_return status;
}

}  // namespace

// --- Names ---------------------------------------------------------------------------------------

std::optional<std::string> name_for_rules(std::string_view role) {
  if (role == kAdminRole) return std::nullopt;
  return std::string(role == kStoredAdminRole ? kAdminRole : role);
}

// Only coordctl can grant Coord's role "root", which does not make an administrator.
std::optional<std::string> name_for_members(std::string_view role) {
  if (role == kRoot) return std::nullopt;
  return role == kAdminRole ? std::string(kRoot) : name_for_rules(role);
}

// --- Roles ---------------------------------------------------------------------------------------

rpc::Task<CallStatus> add_role(Call& call, const pb::NameRef& request, pb::Done& response) {
  if (request.name().empty()) co_return kEmptyRole;
  const std::string role = role_with_rules(request.name());
  if (role.empty()) co_return kReservedRole;
  auto change = new_change(call);
  change.getChange().setAddRole(to_text(role));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> delete_role(Call& call, const pb::RoleRef& request, pb::Done& response) {
  CallStatus status;
  if (request.role() == kRoot) status = co_await require_disabled(call);
  if (!status.ok()) co_return status;
  const std::string role = role_with_rules(request.role());
  const auto found = co_await find_role(call, role);
  if (found.hasFailure()) co_return to_status(found.getFailure());
  // The members first, so that a call that fails halfway can be repeated.
  if (request.role() == kRoot) status = co_await revoke_root_from_all(call, response);
  if (!status.ok()) co_return status;
  auto change = new_change(call);
  change.getChange().setRemoveRole(to_text(role));
  co_return co_await commit(kj::mv(change), response);
}

rpc::Task<CallStatus> list_roles(Call& call, const pb::Empty&, pb::RolesResponse& response) {
  std::vector<std::string> names;
  std::string after;
  for (bool more = true; more;) {
    auto request = call.services().getAuth().rolesRequest();
    request.setAfter(to_text(after));
    request.setDeadlineMs(call.deadline_ms());
    const auto page = co_await request.send();
    if (page.hasFailure()) co_return to_status(page.getFailure());
    convert(page.getHeader(), *response.mutable_header());
    for (const auto role : page.getRoles()) {
      after = view(role.getName());
      if (auto name = name_for_rules(after)) {
        names.insert(std::ranges::upper_bound(names, *name), *name);
      }
    }
    more = page.getMore();
  }
  for (std::string& name : names) response.add_roles(std::move(name));
  co_return CallStatus();
}

// --- Permissions ---------------------------------------------------------------------------------

rpc::Task<CallStatus> get_role(Call& call, const pb::RoleRef& request,
                               pb::PermissionsResponse& response) {
  const std::string role = role_with_rules(request.role());
  const auto found = co_await find_role(call, role);
  if (found.hasFailure()) co_return to_status(found.getFailure());
  convert(found.getHeader(), *response.mutable_header());
  for (const auto& [keys, rules] : key_rules(found.getRoles()[0])) {
    if (!rules.allowed.any()) continue;
    pb::Permission& permission = *response.add_perm();
    if (rules.allowed.write) {
      permission.set_permtype(rules.allowed.read ? pb::Permission::READWRITE
                                                 : pb::Permission::WRITE);
    }
    permission.set_key(keys.begin);
    if (!rules.is_single)
      permission.set_range_end(keys.end.empty() ? std::string(kOpenEnd) : keys.end);
  }
  co_return CallStatus();
}

// Replaces the role's permission for the same keys.
rpc::Task<CallStatus> grant_permission(Call& call, const pb::GrantPermissionRequest& request,
                                       pb::Done& response) {
  if (!request.has_perm()) co_return kNoPermission;
  const auto kind = request.perm().permtype();
  const auto range = rule_range(request.perm().key(), request.perm().range_end());
  if (!range || !pb::Permission::Kind_IsValid(kind)) co_return kInvalidManagement;
  const KeyRights wanted{.read = kind != pb::Permission::WRITE,
                         .write = kind != pb::Permission::READ};

  const std::string role = role_with_rules(request.name());
  const auto found = co_await find_role(call, role);
  if (found.hasFailure()) co_return to_status(found.getFailure());
  const RangeRules rules = key_rules(found.getRoles()[0])[*to_interval(*range)];
  // The new rule would replace the one that denies.
  if ((wanted.read && rules.denied.read) || (wanted.write && rules.denied.write)) {
    co_return kDeniedByRule;
  }
  // In this order, the role never has more than its old or its new permission.
  const KeyRights lost{.read = rules.allowed.read && !wanted.read,
                       .write = rules.allowed.write && !wanted.write};
  if (lost.any()) {
    auto removal = new_change(call);
    fill_rules(role, *range, lost, removal.getChange().initUnsetRules());
    CallStatus status = co_await commit(kj::mv(removal), response);
    if (!status.ok()) co_return status;
  }
  auto change = new_change(call);
  fill_rules(role, *range, wanted, change.getChange().initSetRules());
  CallStatus status = co_await commit(kj::mv(change), response);
  // The change is partly applied.
  if (!status.ok() && lost.any()) co_return kTimedOut;
  co_return status;
}

rpc::Task<CallStatus> revoke_permission(Call& call, const pb::RevokePermissionRequest& request,
                                        pb::Done& response) {
  const std::string role = role_with_rules(request.role());
  const auto found = co_await find_role(call, role);
  if (found.hasFailure()) co_return to_status(found.getFailure());
  const auto range = rule_range(request.key(), request.range_end());
  if (!range) co_return kPermissionNotGranted;
  const KeyRights allowed = key_rules(found.getRoles()[0])[*to_interval(*range)].allowed;
  if (!allowed.any()) co_return kPermissionNotGranted;
  auto change = new_change(call);
  fill_rules(role, *range, allowed, change.getChange().initUnsetRules());
  co_return co_await commit(kj::mv(change), response);
}

}  // namespace coord::service::etcd
