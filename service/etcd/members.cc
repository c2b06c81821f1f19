// etcd's Cluster service: the list of members, and changes to it.
#include <array>
#include <span>
#include <string>
#include <string_view>

#include "service/api/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers.h"

namespace coord::service::etcd {

namespace {

constexpr std::string_view kSchemeEnd = "://";

std::string url_of(std::string_view scheme, std::string_view address) {
  return std::string(scheme).append(kSchemeEnd).append(address);
}

// For a member that has published no URL yet. It is probably configured like the others.
std::string_view client_scheme(capnp::List<schema::MemberInfo>::Reader members,
                               const Options& options) {
  for (const auto member : members) {
    const std::string_view url = view(member.getEtcdUrl());
    if (!url.empty()) return url.substr(0, url.find(kSchemeEnd));
  }
  return options.peer_scheme;
}

// Sets the header and the members of a response, from this member's configuration.
template <class Response>
rpc::Task<CallStatus> fill_members(Call& call, Response& response) {
  const auto reply = co_await call.services().getCluster().membersRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  convert(reply.getHeader(), *response.mutable_header());
  response.mutable_header()->clear_revision();  // as in etcd
  const Options& options = call.shared.options;
  const std::string_view scheme = client_scheme(reply.getMembers(), options);
  response.clear_members();
  for (const auto member : reply.getMembers()) {
    pb::Member& out = *response.add_members();
    out.set_id(member.getId());
    out.set_name(member.getName().cStr());
    out.set_islearner(member.getLearner());
    const std::string_view peer_address = view(member.getPeerAddress());
    if (!peer_address.empty()) out.add_peerurls(url_of(options.peer_scheme, peer_address));
    if (member.getEtcdUrl().size() > 0) {
      out.add_clienturls(member.getEtcdUrl().cStr());
    } else if (member.getClientAddress().size() > 0) {
      out.add_clienturls(url_of(scheme, view(member.getClientAddress())));
    }
  }
  co_return CallStatus();
}

// Waits until this member has every change that was committed before the call.
rpc::Task<CallStatus> catch_up(Call& call) {
  auto health = call.services().getCluster().healthRequest();
  health.setLinearizable(true);
  health.setDeadlineMs(call.deadline_ms());
  const auto reply = co_await health.send();
  if (reply.getHealthy()) co_return CallStatus();
  co_return call.shared.dependencies.has_leader() ? kTimedOut : kNoLeader;
}

rpc::Task<CallStatus> list_members(Call& call, const pb::MemberListRequest& request,
                                   pb::MembersResponse& response) {
  if (request.linearizable()) {
    CallStatus status = co_await catch_up(call);
    if (!status.ok()) co_return status;
  }
  const CallStatus status = co_await fill_members(call, response);
  if (status != CallStatus(kInvalidToken)) co_return status;
  // Patroni asks before it logs in, and gives up without a member. It gets the one that it called.
  co_await local_header(call, *response.mutable_header());
  response.mutable_header()->clear_revision();
  pb::Member& self = *response.add_members();
  self.set_id(response.header().member_id());
  self.set_name(call.shared.options.name);
  self.add_clienturls(call.shared.options.client_url);
  co_return CallStatus();
}

}  // namespace

rpc::Task<void> local_header(Call& call, pb::Header& header) {
  const auto reply = co_await call.services().getAuth().statusRequest().send();
  convert(reply.getHeader(), header);
}

std::span<const Method> member_methods() {
  using enum Method::Kind;
  static constexpr std::array kMethods = {
      Method{"/etcdserverpb.Cluster/MemberList", "/cluster/member/list", unary<list_members>,
             kOptionalLogin},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
