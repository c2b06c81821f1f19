#include "service/membership/peer_health.h"

#include <fmt/format.h>
#include <kj/exception.h>
#include <algorithm>
#include <iterator>
#include <string_view>
#include <utility>
#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"
#include "service/settings/addresses.h"
#include "service/settings/initial_cluster.h"

namespace coord::service {

namespace {

constexpr std::size_t kTextBytesMax = 1024;

}  // namespace

std::string sanitize(std::string_view text) {
  return escape(text.substr(0, kTextBytesMax)) + (text.size() > kTextBytesMax ? "..." : "");
}

std::string explain(const raft::DialFailure& failure, const Identity& self, ClusterId cluster,
                    const std::string& peer) {
  if (!failure.found) return failure.error.message;
  const raft::Identification& found = *failure.found;
  if (found.enrolment.applies) return found.name + " runs there without usable data";
  if (!cluster.is_zero() && found.cluster == cluster) {
    return fmt::format("{} answers there, not {}", found.name, peer);
  }
  const std::string who = found.name == peer ? "it" : found.name + " answers there, and";
  const auto theirs = parse_cluster(found.initial_cluster);
  if (!theirs.ok()) return who + " belongs to another cluster";
  if (theirs->size() == 1) {
    return who +
           " has started its own cluster. If it was restored to replace this cluster, keep its "
           "data and stop this member. Or was --initial-cluster forgotten there? Only then, empty "
           "its data directory and start it with the same list as the others";
  }
  const MemberList ours = initial_members(self);
  if (ours.size() > 1 && ours != *theirs) {
    return fmt::format("{} was started with a different --initial-cluster than this member: {}",
                       who, difference(ours, *theirs));
  }
  if (ours == *theirs && found.name != peer) {
    return fmt::format("{} answers there, not {}", found.name, peer);
  }
  if (ours == *theirs && found.cluster.is_zero()) {
    return "it has the same --initial-cluster, but not the same backup: restore all members from "
           "one file and with one --attempt, or none. Or its --initial-cluster-token differs";
  }
  if (ours == *theirs) {
    return "it belongs to another cluster with the same --initial-cluster: one of the two data "
           "directories is left from an earlier cluster, or was restored from a backup. Or its "
           "--initial-cluster-token differs: omit it if version 0.3 has founded the cluster";
  }
  return fmt::format("{} belongs to another cluster, with the members {}", who, to_text(*theirs));
}

bool PeerHealth::LogLimiter::try_acquire(Instant now) {
  if (now - begin_ >= kLinesWindow) {
    begin_ = now;
    lines_ = 0;
  }
  if (lines_ == kLinesMax) return false;
  ++lines_;
  return true;
}

void PeerHealth::set_members(const std::map<MemberId, std::string>& addresses) {
  std::erase_if(peers_, [&](const auto& peer) { return !addresses.contains(peer.first); });
  for (const auto& [id, address] : addresses) {
    if (id != self_) peers_[id].address = address;
  }
}

void PeerHealth::reached(MemberId peer) {
  const auto found = peers_.find(peer);
  if (found == peers_.end()) return;
  found->second.connected = true;
  found->second.error.reset();
}

void PeerHealth::failed(Instant now, MemberId peer, const std::string& why) {
  const auto found = peers_.find(peer);
  if (found == peers_.end()) return;
  std::string cause = sanitize(why);
  if (!found->second.error) found->second.since = now;
  if (found->second.error != cause) found->second.cause_since = now;
  found->second.error = std::move(cause);
  found->second.was_connected |= std::exchange(found->second.connected, false);
}

void PeerHealth::protocol_error(Instant now, MemberId peer, const Error& error) {
  const auto found = peers_.find(peer);
  const bool non_member = found == peers_.end();
  const std::string text = fmt::format("{}: {}", sanitize(name_of_(peer)), sanitize(error.message));
  std::string& last = non_member ? last_non_member_error_ : found->second.last_protocol_error;
  if (last == text) return;
  if (!(non_member ? non_member_limiter_ : found->second.limiter).try_acquire(now)) return;
  last = text;
  lines_.push_back(
      {.level = error.code == ErrorCode::kCorrupt ? spdlog::level::err : spdlog::level::warn,
       .text = text});
}

void PeerHealth::set_wait_reason(MemberId peer, const std::string& reason) {
  const auto found = peers_.find(peer);
  if (found != peers_.end()) found->second.waits_for = sanitize(reason);
}

std::vector<PeerHealth::Line> PeerHealth::take_lines(Instant now) {
  std::vector<Line> lines = std::exchange(lines_, {});
  for (auto& [id, peer] : peers_) {
    auto line = pending_line(now, id, peer);
    if (!line || !peer.limiter.try_acquire(now)) continue;
    if (peer.error) {
      peer.reported.insert(*peer.error);
    } else {
      peer.reported.clear();
    }
    if (peer.limiter.is_exhausted()) {
      line->text +=
          fmt::format(" (flapping: further changes are not logged for up to {} minutes)",
                      std::chrono::duration_cast<std::chrono::minutes>(kLinesWindow).count());
    }
    lines.push_back(std::move(*line));
  }
  return lines;
}

std::optional<PeerHealth::Line> PeerHealth::pending_line(Instant now, MemberId id,
                                                         const Peer& peer) const {
  // A host that is down alternates between causes, such as "timed out" and "No route to host".
  if (peer.error ? peer.reported.contains(*peer.error) : peer.reported.empty()) return std::nullopt;
  const std::string who = fmt::format("{} ({})", sanitize(name_of_(id)), peer.address);
  if (!peer.error) {
    return Line{.level = spdlog::level::info,
                .text = who + (peer.was_connected ? " is back" : " can be reached now")};
  }
  const bool first = peer.reported.empty();
  if (now - (first ? peer.since : peer.cause_since) < kGrace ||
      peer.reported.size() == kCausesMax) {
    return std::nullopt;
  }
  return Line{
      .text = fmt::format("{} {}cannot be reached: {}", who, first ? "" : "still ", *peer.error)};
}

std::string PeerHealth::describe(MemberId id) const {
  const std::string name = sanitize(name_of_(id));
  const auto found = peers_.find(id);
  if (found == peers_.end()) return name;
  const Peer& peer = found->second;
  return fmt::format("{} at {}{}", name, peer.address, peer.error ? ": " + *peer.error : "");
}

std::string PeerHealth::wait_reasons() const {
  std::string text;
  for (const auto& [id, peer] : peers_) {
    if (!peer.connected || peer.waits_for.empty()) continue;
    text += fmt::format("; {} reports: {}", sanitize(name_of_(id)), peer.waits_for);
  }
  return text;
}

std::string PeerHealth::why_no_leader(const raft::Configuration& configuration) const {
  std::string missing;
  std::size_t in_reach = 0;
  for (const MemberId id : configuration.voters) {
    const auto found = peers_.find(id);
    if (found == peers_.end() || found->second.connected) ++in_reach;
    if (found == peers_.end()) continue;
    const Peer& peer = found->second;
    if (peer.error) missing += (missing.empty() ? "" : "; ") + describe(id);
  }
  const bool majority = 2 * in_reach > configuration.voters.size();
  std::string text = majority ? "no leader is known: none has been elected yet"
                              : "no leader is known: a majority of the members is out of reach";
  const bool votes = configuration.is_voter(self_);
  if (!votes) text = "no leader is known: there is none, or it does not reach this learner";
  if (!missing.empty()) text += (majority || !votes ? "; out of reach: " : ": ") + missing;
  return text + wait_reasons();
}

std::string bound_address(kj::ConnectionReceiver& receiver) {
  rpc::SocketAddress address;
  kj::uint length = sizeof(address.storage);
  receiver.getsockname(reinterpret_cast<sockaddr*>(&address.storage), &length);
  address.length = length;
  return address.to_string();
}

rpc::Task<std::string> check_loopback_listener(kj::Network& network, std::string listen,
                                               std::string bound, std::vector<std::string> others) {
  if (rpc::reach_of(bound) != rpc::Reach::kThisMachine) co_return std::string();
  for (const std::string& other : others) {
    std::string found;
    try {
      auto address = co_await network.parseAddress(kj::StringPtr(other.c_str(), other.size()));
      found = address->toString().cStr();
      found.resize(std::min(found.find(','), found.size()));  // keep only the first address
    } catch (const kj::Exception&) {
      continue;  // reported when the transport dials it
    }
    if (rpc::reach_of(found) == rpc::Reach::kThisMachine) continue;
    const std::string cause =
        listen == bound ? "" : fmt::format(" ({} resolves to it: see /etc/hosts)", listen);
    co_return fmt::format(
        "this member listens for peers on the loopback address {}{}, but {} is on another machine: "
        "set --listen-peer to an address that peers can reach, or to 0.0.0.0:PORT",
        bound, cause, other);
  }
  co_return std::string();
}

}  // namespace coord::service
