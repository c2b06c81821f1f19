// Connects watches to the gate.
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "schema/tree.h"
#include "service/api/activity/client_activity.h"
#include "service/api/connection.h"
#include "service/state/access/access_control.h"
#include "service/upkeep/compactor.h"
#include "service/watch/watch_hub.h"

namespace coord::service {

namespace {

constexpr CallRule kWatchRule{.method = "Watch.watch", .needs = CallRule::Needs::kLogin};
constexpr CallRule kShareRule{
    .method = "Watch.share", .needs = CallRule::Needs::kLogin, .operations = 0};

Error watch_evicted() {
  return make_overload(
      ErrorCause::kWatches, {},
      "this member has reached its limit of watches (max-watches), and this client has the most");
}

class CallerPermit final : public MeteredPermit {
 public:
  CallerPermit(Context& api, CallerPtr client, ClientQuotas::UniqueSlot slot)
      : MeteredPermit(std::move(client)),
        gate_(api.gate),
        state_(api.deps.state),
        slot_(std::move(slot)),
        claim_(caller->holder, Pool::kWatches, 1,
               [this, &api] { api.watches.close(watch, watch_evicted()); }) {}

  // Cuts the reserved keys out of each wider range that has nodes. Also while access control is
  // off, so that the watch goes on when it is enabled.
  void narrow(KeyIntervals& keys) const override {
    if (!state_.access().writes_nodes(caller->user)) return;
    std::vector<KeyInterval> parts;
    for (std::size_t i = 0; i < keys.size(); ++i) {
      const KeyRange range = keys[i];
      KeyInterval part{std::string(range.begin), std::string(range.end)};
      if (range.kind == KeyRange::Kind::kSingle) part.end = part.begin + '\0';
      if (range.kind == KeyRange::Kind::kToEnd) part.end.reset();
      if (!is_reserved(range) && (is_node_key(range.begin) || range.contains(node_key("/")))) {
        parts.push_back({std::exchange(part.begin, kReservedEnd), std::string(kReservedPrefix)});
      }
      parts.push_back(std::move(part));
    }
    keys = KeyIntervals(std::move(parts));
  }

  Status check(const KeyIntervals& keys) override {
    if (claim_.amount() == 0) return watch_evicted();
    if (gate_.shuts_out(*caller)) return gate_.authenticate(*caller);
    if (!gate_.enabled()) return Status::success();
    return gate_.record(*caller, kWatchRule.method, decide(keys));
  }

 private:
  Status decide(const KeyIntervals& keys) {
    if (Status status = gate_.check_rules_age(); !status.ok()) return status;
    if (Status status = gate_.authenticate(*caller); !status.ok()) return status;
    if (allowed_by_ == gate_.rules_version()) return Status::success();
    for (std::size_t i = 0; i < keys.size(); ++i) {
      if (gate_.hides_nodes(*caller, keys[i])) return nodes_are_hidden(caller->user);
      if (Status status = gate_.may_read(*caller, keys[i]); !status.ok()) return status;
    }
    allowed_by_ = gate_.rules_version();
    return Status::success();
  }

  Gate& gate_;
  const State& state_;
  const ClientQuotas::UniqueSlot slot_;
  PoolClaim claim_;
  std::uint64_t allowed_by_ = UINT64_MAX;  // the version of the rules, if any
};

// `opens` is false for share(), which opens no watch.
rpc::Task<WatchHub::Admission> admit_watch(Context& api, CallerPtr caller, bool opens) {
  const CallRule rule = opens ? kWatchRule : kShareRule;
  std::optional<Status> admitted = api.gate.admit(*caller, rule);
  if (!admitted) {
    admitted = co_await api.gate.admit_after_barrier(caller, rule, api.deadline(0));
  }
  if (!admitted->ok()) {
    api.activity->count_refused(caller, 1);
    co_return admitted->error();
  }
  if (!opens) co_return WatchHub::Admission(nullptr);
  api.activity->count(caller, {.requests = 1});
  auto slot = api.client_quotas.add_watch(caller->account, caller->holder.get());
  if (!slot) co_return slot.error();
  co_return WatchHub::Admission(std::make_unique<CallerPermit>(api, caller, std::move(*slot)));
}

}  // namespace

schema::Watch::Client make_watch_service(std::shared_ptr<ApiConnection> connection) {
  WatchHub& hub = connection->api.watches;
  const ProtocolProfile& profile = connection->peer.profile;
  WatchServiceOptions options{.waits_for_leader = profile.watch_waits_for_leader,
                              .serial = profile.serial_watches,
                              .direct = profile.direct_watches,
                              .omits_compacted_previous = profile.watch_omits_compacted_previous};
  if (profile.resumes_quiet_watches) {
    // Retention leaves the newest revisions alone. A client that compacts them expects the error.
    options.resumes_quiet = [&api = connection->api](Revision from) {
      return from >= api.deps.state.compacted() ||
             api.deps.state.revision() - from >= api.compactor.options().revisions_kept;
    };
  }
  options.key_bytes_max = [&api = connection->api, etcd = profile.etcd] {
    // A range of etcd may end at the longest key followed by a zero byte.
    return etcd ? api.limits_of_etcd.key_bytes_max + 1 : api.options.limits.key_bytes_max;
  };
  return hub.service(
      [connection = std::move(connection)](schema::WatchRequest::Reader request) {
        return admit_watch(connection->api, connection->caller, request.hasRanges());
      },
      options);
}

}  // namespace coord::service
