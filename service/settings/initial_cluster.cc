#include "service/settings/initial_cluster.h"

#include <fmt/format.h>

#include <algorithm>

namespace coord::service {

namespace {

// The configuration in effect at the end of the log.
raft::Configuration newest_configuration(const raft::Restored& restored) {
  for (auto entry = restored.entries.rbegin(); entry != restored.entries.rend(); ++entry) {
    if (entry->type != raft::EntryType::kConfiguration) continue;
    if (auto found = raft::decode_configuration(entry->payload.span())) return std::move(*found);
  }
  return restored.configuration;
}

}  // namespace

std::string to_text(const MemberList& list) {
  std::string text;
  for (const auto& [name, address] : list) {
    text += (text.empty() ? "" : ",") + name + "=" + address;
  }
  return text;
}

std::string difference(const MemberList& list, const MemberList& other) {
  std::string text;
  const auto add = [&text](const std::string& part) { text += (text.empty() ? "" : ", ") + part; };
  for (const auto& [name, address] : list) {
    const auto found = other.find(name);
    if (found == other.end()) {
      add(name + " missing");
    } else if (found->second != address) {
      add(fmt::format("{}={} instead of {}={}", name, found->second, name, address));
    }
  }
  for (const auto& [name, address] : other) {
    if (!list.contains(name)) add(fmt::format("{}={} added", name, address));
  }
  return text;
}

MemberList initial_members(const Identity& identity) {
  MemberList list;
  for (const auto& [id, member] : identity.initial) list.emplace(member.name, member.peer_address);
  return list;
}

MemberList known_members(const Identity& identity, const raft::Restored& restored,
                         const State& state, const MemberList& list) {
  std::map<MemberId, std::string> names;
  for (const auto& [id, member] : identity.initial) names[id] = member.name;
  for (const MemberRecord& member : state.members()) names[member.id] = member.name;
  names[identity.member] = identity.name;

  MemberList known;
  for (const auto& [id, address] : newest_configuration(restored).addresses) {
    std::string name = names[id];
    if (name.empty()) {
      const auto listed =
          std::find_if(list.begin(), list.end(),
                       [&address = address](const auto& each) { return each.second == address; });
      name = listed != list.end() ? listed->first : fmt::format("member {}", id);
    }
    known.emplace(std::move(name), address);
  }
  return known;
}

Status check_member_list(const MemberList& list, const std::string& self, const MemberList& initial,
                         const MemberList& known) {
  if (same_or_moved(list, initial) || same_or_moved(list, known)) return {};
  const bool shared = std::any_of(list.begin(), list.end(), [&](const auto& member) {
    if (member.first == self) return false;
    const auto is_in = [&member](const MemberList& other) {
      const auto found = other.find(member.first);
      return found != other.end() && found->second == member.second;
    };
    return is_in(initial) || is_in(known);
  });
  if (shared) return {};
  const MemberList& members = known.empty() ? initial : known;
  return make_error(ErrorCode::kWrongCluster,
                    "another cluster than --initial-cluster names ({}). To stay in that cluster, "
                    "omit --initial-cluster: the data directory records its members. To start a "
                    "new cluster, use an empty --data-dir",
                    members.empty() ? "one that has not added this member yet" : to_text(members));
}

}  // namespace coord::service
