#include "service/server/peers.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <string_view>
#include <utility>

#include "service/server/addresses.h"
#include "service/server/member_list.h"

namespace coord::service {

namespace {

constexpr std::size_t kTextBytesMax = 1024;

// Makes text from a peer safe to log: one line, bounded length, no control characters.
std::string plain(std::string_view text) {
  std::string result;
  for (const char c : text.substr(0, kTextBytesMax)) {
    if (c >= ' ' && c <= '~') {
      result += c;
    } else {
      fmt::format_to(std::back_inserter(result), "\\x{:02x}", static_cast<unsigned char>(c));
    }
  }
  if (text.size() > kTextBytesMax) result += "...";
  return result;
}

}  // namespace

std::string explain(const raft::DialFailure& failure, const Identity& self,
                    const std::string& peer) {
  if (!failure.found) return failure.error.message;
  const raft::Identification& found = *failure.found;
  if (found.cluster == self.cluster) {
    return fmt::format("{} answers there, not {}", found.name, peer);
  }
  const std::string who = found.name == peer ? "it" : found.name + " answers there, and";
  const auto theirs = parse_cluster(found.initial_cluster);
  if (!theirs.ok()) return who + " belongs to another cluster";
  if (theirs->size() == 1) {
    return who +
           " has started its own cluster: was --initial-cluster forgotten there? If so, empty its "
           "data directory and start it with the same list as the others";
  }
  const MemberList ours = initial_members(self);
  if (ours.size() > 1 && ours != *theirs) {
    return fmt::format("{} was started with a different --initial-cluster than this member: {}",
                       who, difference(ours, *theirs));
  }
  return fmt::format("{} belongs to another cluster, with the members {}", who, to_text(*theirs));
}

bool Peers::Budget::spend(Instant now) {
  if (now - begin_ >= kLinesWindow) {
    begin_ = now;
    lines_ = 0;
  }
  if (lines_ == kLinesMax) return false;
  ++lines_;
  return true;
}

void Peers::members_are(const std::map<MemberId, std::string>& addresses) {
  std::erase_if(peers_, [&](const auto& peer) { return !addresses.contains(peer.first); });
  for (const auto& [id, address] : addresses) {
    if (id != self_) peers_[id].address = address;
  }
}

void Peers::reached(MemberId peer) {
  const auto found = peers_.find(peer);
  if (found == peers_.end()) return;
  found->second.connected = true;
  found->second.trouble.reset();
}

void Peers::failed(Instant now, MemberId peer, const std::string& why) {
  const auto found = peers_.find(peer);
  if (found == peers_.end()) return;
  if (!found->second.trouble) found->second.since = now;
  found->second.trouble = plain(why);
  found->second.was_connected |= std::exchange(found->second.connected, false);
}

void Peers::misbehaved(Instant now, MemberId peer, const Error& error) {
  const auto found = peers_.find(peer);
  const bool stranger = found == peers_.end();
  const std::string text = plain(error.message);
  if (!stranger && found->second.misbehaviour == text) return;
  if (!(stranger ? strangers_ : found->second.budget).spend(now)) return;
  if (!stranger) found->second.misbehaviour = text;
  lines_.push_back(
      {.level = error.code == ErrorCode::kCorrupt ? spdlog::level::err : spdlog::level::warn,
       .text = fmt::format("{}: {}", plain(name_of_(peer)), text)});
}

void Peers::waits(MemberId peer, const std::string& reason) {
  const auto found = peers_.find(peer);
  if (found != peers_.end()) found->second.waits_for = plain(reason);
}

std::vector<Peers::Line> Peers::take_lines(Instant now) {
  std::vector<Line> lines = std::exchange(lines_, {});
  for (auto& [id, peer] : peers_) {
    auto line = line_of(now, id, peer);
    if (!line || !peer.budget.spend(now)) continue;
    peer.reported = peer.trouble;
    if (peer.budget.is_spent()) {
      line->text +=
          fmt::format(" (flapping: further changes are not logged for up to {} minutes)",
                      std::chrono::duration_cast<std::chrono::minutes>(kLinesWindow).count());
    }
    lines.push_back(std::move(*line));
  }
  return lines;
}

std::optional<Peers::Line> Peers::line_of(Instant now, MemberId id, Peer& peer) const {
  if (peer.trouble == peer.reported) return std::nullopt;
  const std::string who = fmt::format("{} ({})", plain(name_of_(id)), peer.address);
  if (!peer.trouble) {
    return Line{.level = spdlog::level::info,
                .text = who + (peer.was_connected ? " is back" : " can be reached now")};
  }
  if (now - peer.since < kGrace) return std::nullopt;
  return Line{.text = fmt::format("{} cannot be reached: {}", who, *peer.trouble)};
}

std::string Peers::describe(MemberId id) const {
  const std::string name = plain(name_of_(id));
  const auto found = peers_.find(id);
  if (found == peers_.end()) return name;
  const Peer& peer = found->second;
  return fmt::format("{} at {}{}", name, peer.address, peer.trouble ? ": " + *peer.trouble : "");
}

std::string Peers::why_no_leader(const raft::Configuration& configuration) const {
  std::string missing;
  std::string waiting;
  std::size_t in_reach = 0;
  for (const MemberId id : configuration.voters) {
    const auto found = peers_.find(id);
    if (found == peers_.end() || found->second.connected) ++in_reach;
    if (found == peers_.end()) continue;
    const Peer& peer = found->second;
    if (peer.trouble) missing += (missing.empty() ? "" : "; ") + describe(id);
    if (peer.connected && !peer.waits_for.empty()) {
      waiting += fmt::format("; {} reports: {}", plain(name_of_(id)), peer.waits_for);
    }
  }
  const bool majority = 2 * in_reach > configuration.voters.size();
  std::string text = majority ? "no leader is known: none has been elected yet"
                              : "no leader is known: a majority of the members is out of reach";
  if (!missing.empty()) text += (majority ? "; out of reach: " : ": ") + missing;
  return text + waiting;
}

}  // namespace coord::service
