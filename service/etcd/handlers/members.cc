// etcd's Cluster service: the list of members, and changes to it.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/backoff.h"
#include "schema/codec.h"
#include "schema/rpc/net/socket_address.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

constexpr std::string_view kSchemeEnd = "://";

std::string url_of(std::string_view scheme, std::string_view address) {
  return std::string(scheme).append(kSchemeEnd).append(address);
}

// Waits until this member has every change that was committed before the call.
rpc::Task<bool> passes_barrier(Call& call, std::uint32_t deadline_ms) {
  auto health = call.services().getCluster().healthRequest();
  health.setLinearizable(true);
  health.setDeadlineMs(deadline_ms);
  const auto reply = co_await health.send();
  co_return reply.getHealthy();
}

// Shortens a wait so that the response still reaches the client before its deadline.
milliseconds wait_limit(const Call& call, milliseconds most) {
  return call.deadline ? std::min(most, milliseconds(call.deadline_ms() / 2 + 1)) : most;
}

// --- The list ------------------------------------------------------------------------------------

// For a member that has published no URL yet. It is probably configured like the others.
std::string_view client_scheme(capnp::List<schema::MemberInfo>::Reader members,
                               const Options& options) {
  for (const auto member : members) {
    const std::string_view url = view(member.getEtcdUrl());
    if (!url.empty()) return url.substr(0, url.find(kSchemeEnd));
  }
  const std::string_view own = options.client_url;
  return own.empty() ? std::string_view(options.peer_scheme) : own.substr(0, own.find(kSchemeEnd));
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
    } else if (member.getId() == response.header().member_id() && !options.client_url.empty()) {
      out.add_clienturls(options.client_url);
    }
  }
  co_return CallStatus();
}

// Clients replace their endpoints with the listed URLs. etcd's members publish theirs before they
// serve, and Coord's just after the first election. A member may also have none to publish, so all
// calls share one deadline, which the first call sets.
rpc::Task<void> await_urls(Call& call) {
  constexpr milliseconds kUrlWait{2000};  // covers one retry of a member's publishing
  Shared& shared = call.shared;
  if (!shared.endpoint.has_leader()) co_return;
  if (!shared.urls_due) shared.urls_due = shared.now() + kUrlWait;
  const Instant give_up = std::min(*shared.urls_due, shared.now() + wait_limit(call, kUrlWait));
  for (Retry retry(shared, Backoff(milliseconds(10), milliseconds(80)), give_up);
       !retry.expired();) {
    const auto reply = co_await call.services().getCluster().membersRequest().send();
    bool missing = false;
    for (const auto member : reply.getMembers()) {
      const bool has_not_started = member.getLearner() && member.getName().size() == 0;
      missing |= member.getEtcdUrl().size() == 0 && !has_not_started;
    }
    if (!missing) co_return;  // also after a failure, which the caller's own request reports
    co_await retry.pause();
  }
}

rpc::Task<CallStatus> list_members(Call& call, const pb::MemberListRequest& request,
                                   pb::MembersResponse& response) {
  if (request.linearizable()) {
    const bool current = co_await passes_barrier(call, call.deadline_ms());
    if (!current) co_return call.shared.endpoint.has_leader() ? kTimedOut : kNoLeader;
  }
  co_await await_urls(call);
  const CallStatus status = co_await fill_members(call, response);
  // A client whose token has ended must log in again, not shrink its endpoints to one.
  if (status != CallStatus(kInvalidToken) || !call.token.empty()) co_return status;
  // Patroni asks before it logs in, and gives up without a member. It gets the one that it called.
  local_header(call, *response.mutable_header());
  response.mutable_header()->clear_revision();
  pb::Member& self = *response.add_members();
  self.set_id(response.header().member_id());
  self.set_name(call.shared.options.name);
  self.add_clienturls(call.shared.options.client_url);
  co_return CallStatus();
}

// --- Changes -------------------------------------------------------------------------------------

constexpr KnownError kBadUrls{Code::kInvalidArgument, "etcdserver: given member URLs are invalid"};
constexpr KnownError kPeerUrlExists{Code::kFailedPrecondition,
                                    "etcdserver: Peer URLs already exists"};
constexpr KnownError kNotLearner{Code::kFailedPrecondition,
                                 "etcdserver: can only promote a learner member"};

// How long MemberAdd waits for the promotion of a new voter, which then continues without it.
constexpr milliseconds kPromotionWait{3000};
constexpr std::chrono::hours kPromotionTimeout{24};
constexpr milliseconds kProbeWait{2500};  // longer than the leader's probe

// Whether members use TLS is their setting, so the URL's scheme has no effect.
CallStatus parse_peer_urls(const google::protobuf::RepeatedPtrField<std::string>& urls,
                           std::string& address) {
  if (urls.empty()) return kBadUrls;
  if (urls.size() > 1) return {Code::kInvalidArgument, "a member of Coord has only one peer URL"};
  std::string_view url = urls[0];
  while (url.starts_with(' ')) url.remove_prefix(1);
  while (url.ends_with(' ')) url.remove_suffix(1);
  if (!url.starts_with("http://") && !url.starts_with("https://")) return kBadUrls;
  address = url.substr(url.find(kSchemeEnd) + kSchemeEnd.size());
  return rpc::check_address(address).ok() ? CallStatus() : kBadUrls;
}

// Whether a member other than `except` has that peer address.
rpc::Task<bool> is_address_taken(Call& call, const std::string& address, std::uint64_t except) {
  co_await try_to_catch_up(call);
  const auto reply = co_await call.services().getCluster().membersRequest().send();
  for (const auto member : reply.getMembers()) {
    if (member.getId() != except && view(member.getPeerAddress()) == address) co_return true;
  }
  co_return false;
}

// The change is committed, so the call succeeds even if this member cannot list the members.
template <class Response>
rpc::Task<void> fill_changed_members(Call& call, Response& response) {
  co_await try_to_catch_up(call);
  const CallStatus listed = co_await fill_members(call, response);
  if (!listed.ok()) response.mutable_header();
}

using ChangeRequest =
    capnp::Request<schema::Membership::ChangeParams, schema::Membership::ChangeResults>;

ChangeRequest change_request(Call& call) {
  auto request = call.services().getMembership().changeRequest();
  request.setDeadlineMs(call.deadline_ms());
  return request;
}

// Whether the learner has caught up. Errors: kMemberNotFound, or those of the call.
rpc::Task<Result<bool>> has_caught_up(schema::Membership::Client membership, std::uint64_t id) {
  const auto reply = co_await membership.progressRequest().send();
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  for (const auto member : reply.getMembers()) {
    if (member.getId() == id) co_return member.getCaughtUp();
  }
  co_return make_error(ErrorCode::kMemberNotFound, "the learner was removed");
}

// Ends early if the learner is removed, the login loses its rights, or this member stops.
rpc::Task<void> promote_when_caught_up(Shared& shared, LoginPtr login, std::uint64_t id) {
  Retry retry(shared, Backoff(milliseconds(10), seconds(1)), shared.now() + kPromotionTimeout);
  auto membership = login->services().getMembership();
  const auto renewing = login->keep_alive();
  while (!retry.expired()) {
    Result<bool> ready = co_await has_caught_up(membership, id);
    if (ready.ok() && *ready) {
      auto request = membership.changeRequest();
      request.initChange().setPromote(id);
      const auto reply = co_await request.send();
      if (!reply.hasFailure()) co_return;
      ready = decode(reply.getFailure());
    }
    if (!ready.ok()) {
      const ErrorCode code = ready.error().code;
      if (code == ErrorCode::kMemberNotFound || code == ErrorCode::kShuttingDown ||
          code == ErrorCode::kUnauthenticated || code == ErrorCode::kPermissionDenied) {
        co_return;
      }
    }
    co_await retry.pause();
  }
}

// Sets `name` if a server that was started with --join answers at the address. Callers allow as
// little as 2 s, and a host that does not exist yet may never answer.
rpc::Task<CallStatus> identify_new_member(Call& call, const std::string& address,
                                          std::string& name) {
  auto probe = call.services().getMembership().probeRequest();
  probe.setPeerAddress(to_text(address));
  probe.setDeadlineMs(call.deadline_ms());
  using Reply = capnp::Response<schema::Membership::ProbeResults>;
  auto probing = probe.send().then([&name](Reply&& reply) {
    // Without a cluster id, it is asking for the place that this call will reserve.
    const auto found = reply.getIdentity();
    if (found.getCluster() != 0 || !found.getEmpty()) name = found.getName();
    return reply.hasFailure() ? Status(decode(reply.getFailure())) : Status();
  });
  auto late = call.shared.timer().afterDelay(to_kj(wait_limit(call, kProbeWait)));
  const Status probed = co_await probing.exclusiveJoin(late.then([] { return Status(); }));
  if (!probed.ok() && probed.error().code != ErrorCode::kUnreachable) {
    co_return to_status(probed.error());
  }
  const bool taken = co_await is_address_taken(call, address, 0);
  co_return taken ? CallStatus(kPeerUrlExists) : CallStatus();
}

// Every new member starts as a learner, so that one that never runs cannot cost the quorum.
rpc::Task<CallStatus> add_member(Call& call, const pb::MemberAddRequest& request,
                                 pb::MemberAddResponse& response) {
  std::string address;
  std::string name;
  CallStatus status = parse_peer_urls(request.peerurls(), address);
  if (status.ok()) status = co_await identify_new_member(call, address, name);
  if (!status.ok()) co_return status;
  auto change = change_request(call);
  if (name.empty()) {
    change.initChange().setReserve(to_text(address));
  } else {
    auto learner = change.initChange().initAddLearner();
    learner.setName(to_text(name));
    learner.setPeerAddress(to_text(address));
  }
  const auto reply = co_await change.send();
  if (reply.hasFailure()) {
    // The address is free, so it is the name that is taken. Only Coord's message says so.
    const Error error = decode(reply.getFailure());
    if (error.code != ErrorCode::kMemberExists) co_return to_status(error);
    co_return CallStatus{Code::kFailedPrecondition, error.message};
  }
  const std::uint64_t id = reply.getMember();
  if (!request.islearner()) {
    auto promoting = promote_when_caught_up(call.shared, call.login, id).promise().fork();
    call.shared.detach(promoting.addBranch());
    auto waiting = promoting.addBranch().exclusiveJoin(
        call.shared.timer().afterDelay(to_kj(wait_limit(call, kPromotionWait))));
    if (!name.empty()) co_await kj::mv(waiting);
  }
  co_await fill_changed_members(call, response);
  pb::Member& added = *response.mutable_member();
  added.set_id(id);
  added.add_peerurls(url_of(call.shared.options.peer_scheme, address));
  const auto listed = std::ranges::find(response.members(), id, &pb::Member::id);
  added.set_islearner(listed == response.members().end() ? request.islearner()
                                                         : listed->islearner());
  co_return CallStatus();
}

rpc::Task<CallStatus> remove_member(Call& call, const pb::MemberRef& request,
                                    pb::MembersResponse& response) {
  // Listed first, because a member that removes itself is about to stop.
  const CallStatus listed = co_await fill_members(call, response);
  if (!listed.ok()) co_return listed;
  auto change = change_request(call);
  change.initChange().setRemove(request.id());
  const auto reply = co_await change.send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  if (request.id() != response.header().member_id()) co_await fill_changed_members(call, response);
  auto& members = *response.mutable_members();
  const auto removed = std::ranges::find(members, request.id(), &pb::Member::id);
  if (removed != members.end()) members.erase(removed);
  co_return CallStatus();
}

rpc::Task<CallStatus> update_member(Call& call, const pb::MemberUpdateRequest& request,
                                    pb::MembersResponse& response) {
  std::string address;
  const CallStatus parsed = parse_peer_urls(request.peerurls(), address);
  if (!parsed.ok()) co_return parsed;
  auto change = change_request(call);
  auto update = change.initChange().initUpdateAddress();
  update.setId(request.id());
  update.setPeerAddress(to_text(address));
  const auto reply = co_await change.send();
  if (reply.hasFailure()) {
    const Error error = decode(reply.getFailure());
    bool taken = error.code == ErrorCode::kMemberExists;
    if (error.code == ErrorCode::kWrongMember) {
      taken = co_await is_address_taken(call, address, request.id());
    }
    co_return taken ? CallStatus(kPeerUrlExists) : to_status(error);
  }
  co_await fill_changed_members(call, response);
  co_return CallStatus();
}

rpc::Task<CallStatus> promote_member(Call& call, const pb::MemberRef& request,
                                     pb::MembersResponse& response) {
  auto change = change_request(call);
  change.initChange().setPromote(request.id());
  const auto reply = co_await change.send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  if (!reply.getMade()) co_return kNotLearner;
  co_await fill_changed_members(call, response);
  co_return CallStatus();
}

}  // namespace

rpc::Task<void> try_to_catch_up(Call& call) {
  const auto timeout = static_cast<std::uint32_t>(wait_limit(call, seconds(1)).count());
  if (call.shared.endpoint.has_leader()) co_await passes_barrier(call, timeout);
}

void local_header(const Call& call, pb::Header& header) {
  capnp::MallocMessageBuilder message(1 + capnp::sizeInWords<schema::Header>());
  auto own = message.initRoot<schema::Header>();
  call.shared.endpoint.fill_header(own);
  convert(own.asReader(), header);
}

std::span<const Method> member_methods() {
  using enum Method::Kind;
  static constexpr std::array kMethods = {
      Method{"/etcdserverpb.Cluster/MemberList", "/cluster/member/list", unary<list_members>,
             kOptionalLogin},
      Method{"/etcdserverpb.Cluster/MemberAdd", "/cluster/member/add", unary<add_member>},
      Method{"/etcdserverpb.Cluster/MemberRemove", "/cluster/member/remove", unary<remove_member>},
      Method{"/etcdserverpb.Cluster/MemberUpdate", "/cluster/member/update", unary<update_member>},
      Method{"/etcdserverpb.Cluster/MemberPromote", "/cluster/member/promote",
             unary<promote_member>},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
