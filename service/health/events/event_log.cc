#include "service/health/events/event_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "schema/peer.capnp.h"

namespace coord::service {

void add_bounded(std::deque<ClusterEvent>& events, ClusterEvent event) {
  truncate_text(event);
  events.push_back(std::move(event));
  const ClusterEvent& added = events.back();
  std::size_t rivals = 0;
  std::map<std::pair<std::string_view, std::string_view>, std::size_t> counts;
  for (const ClusterEvent& each : events) {
    if (added.is_loss() ? each.kind != added.kind : each.is_loss()) continue;
    ++rivals;
    ++counts[{each.kind, each.member}];
  }
  if (rivals <= (added.is_loss() ? EventLog::kLossesMax : EventLog::kEventsMax)) return;
  events.erase(std::ranges::max_element(events, {}, [&counts](const ClusterEvent& each) {
    return counts[{each.kind, each.member}];
  }));
}

void EventLog::add(ClusterEvent event) {
  if (event.time_ms == 0) event.time_ms = deps_.clock.wall_ms();
  add_bounded(events_, std::move(event));
  ++version_;
}

void EventLog::announce(ClusterEvent event) {
  event.time_ms = deps_.clock.wall_ms();
  event.id = fmt::format("{}.{}.{}", deps_.node.status().self, event.time_ms, version_);
  add(std::move(event));
  send(events_.back());
}

void EventLog::send(const ClusterEvent& event) {
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId member : core.configuration.members()) {
    if (member == core.self) continue;
    auto service = deps_.peer_service(member);
    KJ_IF_MAYBE (capability, service) {
      auto request = capability->castAs<schema::Forward>().announceRequest();
      encode(event, request.initEvent());
      sending_.add(request.send().ignoreResult());
    }
  }
}

}  // namespace coord::service
