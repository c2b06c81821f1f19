#include "service/health/events/event.h"

#include <algorithm>
#include <array>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>

namespace coord::service {

namespace {

constexpr std::size_t kEventTextBytesMax = 512;
constexpr std::size_t kEventWordBytesMax = 128;
// Members notice the same outage at slightly different times, and their clocks differ.
constexpr std::uint64_t kSameEventMs = 10'000;

constexpr std::array<std::string_view, 16> kCauseNames = {
    "unknown",   "start",     "silence",     "exit",       "majority",   "pause",
    "transfer",  "priority",  "drain",       "shutdown",   "membership", "disk",
    "slow-disk", "full-disk", "unreachable", "certificate"};
static_assert(kCauseNames.size() == static_cast<std::size_t>(LeaderCause::kCertificate) + 1);

void cut(std::string& text, std::size_t bytes_max) {
  if (text.size() <= bytes_max) return;
  std::size_t end = bytes_max - 3;
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xc0) == 0x80) --end;  // UTF-8
  text.replace(end, std::string::npos, "...");
}

// A member that has missed a leader explains the end of an earlier term, which is another event.
auto authority_of(const ClusterEvent& record) {
  return std::pair(record.ended_term, parse_leader_cause(record.cause));
}

}  // namespace

std::string to_string(LeaderCause cause) {
  return std::string(kCauseNames.at(static_cast<std::size_t>(cause)));
}

LeaderCause parse_leader_cause(const std::string& name) {
  const auto found = std::ranges::find(kCauseNames, name);
  return found == kCauseNames.end() ? LeaderCause::kUnknown
                                    : static_cast<LeaderCause>(found - kCauseNames.begin());
}

void encode(const ClusterEvent& event, schema::ClusterEvent::Builder out) {
  out.setTimeMs(event.time_ms);
  out.setKind(event.kind.c_str());
  out.setMember(event.member.c_str());
  out.setCause(event.cause.c_str());
  out.setText(event.text.c_str());
  out.setWarning(event.warning);
  out.setId(event.id.c_str());
  out.setTerm(event.term.value());
  out.setEndedTerm(event.ended_term.value());
  out.setNames(event.names.c_str());
  out.setOwnerAddedAt(event.owner_added_at.value());
  auto names = out.initSeenBy(static_cast<unsigned>(event.seen_by.size()));
  for (unsigned i = 0; i < names.size(); ++i) names.set(i, event.seen_by[i].c_str());
}

ClusterEvent decode_event(schema::ClusterEvent::Reader in) {
  ClusterEvent event{.kind = in.getKind().cStr(),
                     .member = in.getMember().cStr(),
                     .cause = in.getCause().cStr(),
                     .text = in.getText().cStr(),
                     .warning = in.getWarning(),
                     .id = in.getId().cStr(),
                     .term = Term(in.getTerm()),
                     .ended_term = Term(in.getEndedTerm()),
                     .time_ms = in.getTimeMs(),
                     .names = in.getNames().cStr(),
                     .owner_added_at = Index(in.getOwnerAddedAt())};
  truncate_text(event);
  return event;
}

void truncate_text(ClusterEvent& event) {
  cut(event.text, kEventTextBytesMax);
  cut(event.names, kEventTextBytesMax);
  for (std::string* word : {&event.kind, &event.member, &event.cause, &event.id}) {
    cut(*word, kEventWordBytesMax);
  }
}

std::vector<ClusterEvent> merge_events(std::vector<ClusterEvent> records) {
  std::ranges::stable_sort(records, {}, &ClusterEvent::time_ms);
  std::vector<ClusterEvent> events;
  // By kind, and id or else member: the position of the newest such event.
  std::map<std::tuple<std::string, std::string, std::string>, std::size_t> newest;
  for (ClusterEvent& record : records) {
    const auto [entry, is_first] = newest.try_emplace(
        {record.kind, record.id.empty() ? record.member : "", record.id}, events.size());
    if (!is_first) {
      ClusterEvent& event = events[entry->second];
      const bool repeats = std::ranges::contains(event.seen_by, record.seen_by.front());
      if (!record.id.empty() || (!repeats && record.time_ms - event.time_ms <= kSameEventMs)) {
        if (!repeats) event.seen_by.push_back(record.seen_by.front());
        if (authority_of(record) > authority_of(event)) {
          record.time_ms = event.time_ms;
          record.seen_by = std::move(event.seen_by);
          event = std::move(record);
        }
        std::ranges::sort(event.seen_by);
        continue;
      }
    }
    entry->second = events.size();
    events.push_back(std::move(record));
  }
  std::ranges::reverse(events);
  return events;
}

}  // namespace coord::service
