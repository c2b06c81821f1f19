// Helpers for etcd's Auth service. They work on Coord's own users and roles.
#pragma once

#include <capnp/capability.h>

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "service/backup/etcd_snapshot/permissions.h"
#include "service/etcd/call.h"

namespace coord::service::etcd {

inline constexpr KnownError kInvalidManagement{Code::kInvalidArgument,
                                               "etcdserver: invalid auth management"};

// --- Names of roles ---

// The inverses of permissions.h. Nullopt for a role that etcd's clients do not see in that place.
std::optional<std::string> name_for_rules(std::string_view role);
std::optional<std::string> name_for_members(std::string_view role);

// --- Calls of Coord's Auth service ---

using UsersReply = capnp::Response<schema::Auth::UsersResults>;
using RolesReply = capnp::Response<schema::Auth::RolesResults>;

// Each reply has a failure, or a list of one.
kj::Promise<UsersReply> find_user(Call& call, const std::string& name);
kj::Promise<RolesReply> find_role(Call& call, const std::string& role);

using AuthChangeRequest = capnp::Request<schema::Auth::ChangeParams, schema::Auth::ChangeResults>;
AuthChangeRequest new_change(Call& call);
rpc::Task<CallStatus> commit(AuthChangeRequest request, pb::Done& response);

// Calls `visit` for each user, in the order of names.
rpc::Task<CallStatus> for_each_user(Call& call, pb::Header& header,
                                    std::function<void(schema::UserInfo::Reader)> visit);

// While access control is on, etcd forbids even administrators to change "root".
rpc::Task<CallStatus> require_disabled(Call& call);

// --- The handlers for roles ---

rpc::Task<CallStatus> add_role(Call& call, const pb::NameRef& request, pb::Done& response);
rpc::Task<CallStatus> delete_role(Call& call, const pb::RoleRef& request, pb::Done& response);
rpc::Task<CallStatus> list_roles(Call& call, const pb::Empty& request, pb::RolesResponse& response);
rpc::Task<CallStatus> get_role(Call& call, const pb::RoleRef& request,
                               pb::PermissionsResponse& response);
rpc::Task<CallStatus> grant_permission(Call& call, const pb::GrantPermissionRequest& request,
                                       pb::Done& response);
rpc::Task<CallStatus> revoke_permission(Call& call, const pb::RevokePermissionRequest& request,
                                        pb::Done& response);

}  // namespace coord::service::etcd
