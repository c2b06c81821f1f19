// etcd's Lease service. Its ids are Coord's, read as signed numbers. Its TTLs are whole seconds.
#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "schema/codec.h"
#include "schema/rpc/sync.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

// As in etcd with its default settings.
constexpr std::int64_t kTtlSecondsMin = 2;
constexpr std::int64_t kTtlSecondsMax = 9'000'000'000;
constexpr KnownError kTtlTooLarge{Code::kOutOfRange, "etcdserver: too large lease TTL"};

// For a client without a deadline. A lease with very many keys takes many entries to revoke.
constexpr seconds kRevokeTimeout{60};
constexpr std::size_t kLeaseWriteBytes = 160;
// Keys of a lease, or leases, that are handled in one turn of the loop.
constexpr int kLeaseItemsPerTurn = 1000;

// Rounded down, so that a client does not count on more time than it has. Never 0: clients take
// that for the end of the lease.
std::int64_t ttl_seconds(std::uint64_t ttl_ms) {
  return std::max<std::int64_t>(static_cast<std::int64_t>(ttl_ms / 1000), 1);
}

// Rounded down as in etcd, where a new lease of 60 s has 59 left. Coord's milliseconds are rounded
// up. A lease of under a second can only be a native client's.
std::int64_t remaining_seconds(schema::LeaseInfo::Reader lease) {
  if (lease.getTtlMs() < 1000) return 1;
  return static_cast<std::int64_t>((std::max<std::uint64_t>(lease.getRemainingMs(), 1) - 1) / 1000);
}

bool is_unknown_lease(schema::Failure::Reader failure) {
  return decode(failure).code == ErrorCode::kLeaseNotFound;
}

// The leader has answered, but the header must name the member that the client called.
void fill_lease_header(const Call& call, std::uint64_t revision, pb::Header& header) {
  local_header(call, header);
  header.set_revision(std::max<std::int64_t>(static_cast<std::int64_t>(revision), 1));
}

rpc::Task<CallStatus> revoke_lease(Call& call, const pb::LeaseRef& request, pb::Done& response) {
  if (request.id() == 0) co_return kLeaseNotFound;
  const Instant deadline = call.deadline.value_or(call.shared.now() + kRevokeTimeout);
  const auto answer = co_await call.login->batcher().write(
      {.request_bytes = kLeaseWriteBytes, .has_range = true}, deadline,
      [&request](schema::Write::Builder write) {
        write.setLeaseRevoke(static_cast<std::uint64_t>(request.id()));
      });
  if (answer.error) co_return to_status(*answer.error);
  const auto result = answer.result;
  fill_lease_header(call, result.getRevision(), *response.mutable_header());
  co_return CallStatus();
}

// --- Keep-alive ----------------------------------------------------------------------------------

// Time for a renewal that was waiting for a leader to get its answer, so that it needs no copy.
constexpr milliseconds kCopyDelay{100};
constexpr milliseconds kRenewalRetryPause{50};
// After this long the stream ends, and the client continues on another member.
constexpr seconds kRenewalTimeout{5};
// A stream that continues after such a pause follows a timer, so its renewals can wait for a shared
// log entry. Any other client may be blocked until the answer.
constexpr milliseconds kTimerPauseMin{250};
// A stream's next renewals wait this long for the previous ones, which may need a slow commit.
constexpr milliseconds kOvertakingDelay{250};
// Of one stream. etcd's Go client repeats an unanswered renewal twice a second.
constexpr std::size_t kRenewalCallsMax = 128;
// A response within this time has the lease's own TTL, as in etcd. The protocol has only whole
// seconds, and one less would halve the shortest TTL.
constexpr milliseconds kPromptRenewalMax{500};

struct Renewals {
  std::span<const std::uint64_t> ids;
  bool urgent = false;
};

struct RenewReply {
  std::unique_ptr<DirectRenew> call;
  Instant sent;  // by the boot clock; the leases last their TTLs from here (P6)
};

rpc::Task<void> await_next_leader(Shared& shared) {
  do {
    co_await shared.endpoint.leader_changed();
  } while (!shared.endpoint.has_leader());
  co_await shared.timer().afterDelay(to_kj(kCopyDelay));
}

// A renewal without an answer is sent again to each new leader, and all copies continue. It may
// have gone to a leader that has become silent, and the lease could expire before that call times
// out. Copies for the same leader would only add to its load. `ids` must outlive the promise.
kj::Promise<RenewReply> send_renewals(Call& call, Renewals renewals) {
  auto renew = std::make_unique<DirectRenew>(renewals.ids.size_bytes());
  renew->params().setIds(kj::arrayPtr(renewals.ids.data(), renewals.ids.size()));
  renew->params().setUrgent(renewals.urgent);
  RenewReply reply{std::move(renew), call.shared.endpoint.clock().boot_clock()};
  kj::Promise<void> sent = call.login->send(*reply.call);
  kj::Promise<void> elected = await_next_leader(call.shared);
  return sent.then([reply = std::move(reply)]() mutable { return std::move(reply); })
      .exclusiveJoin(elected.then([&call, renewals] { return send_renewals(call, renewals); }));
}

// Whether a change of leader explains the error. Repeating a renewal does no harm.
bool is_failover(const Error& error) {
  return error.outcome != Outcome::kNotApplied || error.code == ErrorCode::kNotLeader ||
         error.code == ErrorCode::kUnreachable || error.code == ErrorCode::kConnectionLost;
}

// etcd's clients count the TTL from the response, so it must not include the time that the renewal
// took. Returns nothing if less than a second is left, because 0 would mean that the lease has
// ended.
std::optional<std::int64_t> ttl_after(Duration took, std::uint64_t ttl_ms) {
  if (took <= kPromptRenewalMax) return ttl_seconds(ttl_ms);
  const milliseconds rest = milliseconds(ttl_ms) - std::chrono::ceil<milliseconds>(took);
  const seconds left = std::chrono::floor<seconds>(rest);
  return left > seconds(0) ? std::optional(left.count()) : std::nullopt;
}

// Only a lease that is known to have ended gets TTL 0. Any other refusal ends the stream, after the
// stream's other leases have their answers. Leaves those in `ids` that must be renewed again: the
// others did not wait for them, or their renewal took their whole TTL.
CallStatus answer_renewals(Call& call, std::vector<std::uint64_t>& ids, const RenewReply& renewed,
                           pb::LeaseResponse& response) {
  const auto results = renewed.call->results().getResults();
  if (results.size() != ids.size()) return {Code::kInternal, "renewals are missing in the reply"};
  const Duration took = call.shared.endpoint.clock().boot_clock() - renewed.sent;
  CallStatus status;
  const std::vector<std::uint64_t> sent = std::exchange(ids, {});
  for (unsigned i = 0; i < results.size(); ++i) {
    std::optional<std::int64_t> ttl;
    if (!results[i].isFailure()) {
      ttl = ttl_after(took, results[i].getTtlMs());
    } else if (is_unknown_lease(results[i].getFailure())) {
      ttl = 0;
    } else if (decode(results[i].getFailure()).code != ErrorCode::kDeadlineExceeded) {
      status = to_status(results[i].getFailure());
      continue;
    }
    if (ttl) {
      response.set_id(static_cast<std::int64_t>(sent[i]));
      response.set_ttl(*ttl);
      call.send(response);
    } else {
      ids.push_back(sent[i]);
    }
  }
  return status;
}

rpc::Task<CallStatus> renew_leases(Call& call, std::vector<std::uint64_t> ids, bool urgent) {
  // From before the renewal, so that no lease is reported alive at the revision that ended it.
  pb::LeaseResponse response;
  local_header(call, *response.mutable_header());
  for (Retry retry(call.shared, kRenewalRetryPause, call.shared.now() + kRenewalTimeout);;) {
    const Renewals renewals{.ids = ids, .urgent = urgent};
    const RenewReply renewed = co_await send_renewals(call, renewals);
    const auto reply = renewed.call->results();
    if (!reply.hasFailure()) {
      CallStatus status = answer_renewals(call, ids, renewed, response);
      if (!status.ok() || ids.empty()) co_return status;
      continue;
    }
    const Error error = decode(reply.getFailure());
    if (!is_failover(error) || retry.expired()) co_return to_status(error);
    co_await retry.pause();
  }
}

// The requests that arrive during one renewal form the next.
struct RenewalQueue {
  std::vector<std::uint64_t> ids;
  bool ended = false;   // the client has sent its last request
  rpc::Signal changed;  // a request has arrived, or a call has ended
  rpc::Signal emptied;
};

rpc::Task<void> gather_renewals(Call& call, RenewalQueue& queue) {
  pb::LeaseRef request;
  while (!queue.ended) {
    const bool received = co_await call.receive(request);
    if (received) queue.ids.push_back(static_cast<std::uint64_t>(request.id()));
    queue.ended = !received;
    queue.changed.notify();
    while (queue.ids.size() >= call.shared.options.limits.call_operations_max) {
      co_await queue.emptied.wait();
    }
  }
}

rpc::Task<CallStatus> renew_queued(Call& call, RenewalQueue& queue, bool urgent) {
  KJ_DEFER(queue.changed.notify());
  queue.emptied.notify();
  co_return co_await renew_leases(call, std::exchange(queue.ids, {}), urgent);
}

rpc::Task<CallStatus> keep_alive(Call& call) {
  RenewalQueue queue;
  const rpc::Task<void> gathering = gather_renewals(call, queue);
  std::list<rpc::Task<CallStatus>> calls;
  Instant answered = Instant::max();
  for (Instant overtake_at;;) {
    const auto ended = std::ranges::find_if(calls, [](auto& task) { return task.done(); });
    if (ended != calls.end()) {
      CallStatus status = co_await std::move(*ended);
      calls.erase(ended);
      if (!status.ok()) co_return status;
      co_await call.drained();
      answered = call.shared.now();
      if (!calls.empty() || !queue.ids.empty()) continue;
      // etcd's Go client never leaves a member that hangs, so only its streams at the followers
      // outlast a leader that does. They also cost the leader less there.
      const std::optional<Term> term = call.shared.endpoint.term_with_fit_followers();
      if (term && call.try_to_move(term->value())) co_return CallStatus();
    } else if (queue.ids.empty() || calls.size() == kRenewalCallsMax) {
      if (queue.ended && calls.empty()) co_return CallStatus();
      co_await queue.changed.wait();
    } else if (!calls.empty() && call.shared.now() < overtake_at) {
      auto waiting = call.shared.timer().atTime(to_kj(overtake_at));
      co_await waiting.exclusiveJoin(queue.changed.wait());
    } else {
      overtake_at = call.shared.now() + kOvertakingDelay;
      calls.push_back(renew_queued(call, queue, call.shared.now() - kTimerPauseMin < answered));
    }
  }
}

// --- Queries -------------------------------------------------------------------------------------

// Both answers may be large, so they are serialized in parts, one in each turn of the loop.

rpc::Task<CallStatus> time_to_live(Call& call) {
  pb::TimeToLiveRequest request;
  const bool received = co_await call.receive(request);
  if (!received) co_return kNoRequest;
  pb::TimeToLiveResponse response;
  response.set_id(request.id());
  std::vector<std::string> parts;
  std::string after;
  std::uint64_t revision = 0;
  for (bool more = true; more;) {
    auto get = call.services().getLease().getRequest();
    get.setId(static_cast<std::uint64_t>(request.id()));
    get.setWithoutKeys(!request.keys());
    get.setLimit(kLeaseItemsPerTurn);
    get.setAfter(to_data(after));
    const auto page = co_await get.send();
    revision = page.getHeader().getRevision();
    if (page.hasFailure()) {
      if (!is_unknown_lease(page.getFailure())) co_return to_status(page.getFailure());
      response.set_ttl(-1);
      response.clear_grantedttl();
      parts.clear();
      break;
    }
    response.set_ttl(remaining_seconds(page.getInfo()));
    response.set_grantedttl(ttl_seconds(page.getInfo().getTtlMs()));
    if (!request.keys() || page.getKeys().size() == 0) break;
    pb::TimeToLiveResponse part;
    for (const auto key : page.getKeys()) part.add_keys(key.begin(), key.size());
    after = *part.keys().rbegin();
    parts.push_back(part.SerializeAsString());
    more = page.getMore();
  }
  fill_lease_header(call, revision, *response.mutable_header());
  call.send_joined(std::move(parts), response);
  co_return CallStatus();
}

// In the order of their expiry, as etcd lists them.
rpc::Task<CallStatus> list_leases(Call& call) {
  pb::Empty request;
  const bool received = co_await call.receive(request);
  if (!received) co_return kNoRequest;
  const Clock& clock = call.shared.endpoint.clock();
  std::set<std::pair<Instant, std::uint64_t>> by_expiry;
  std::uint64_t after = 0;
  for (bool more = true; more;) {
    auto list = call.services().getLease().listRequest();
    list.setAfter(after);
    const auto page = co_await list.send();
    if (page.hasFailure()) co_return to_status(page.getFailure());
    const Instant now = clock.now();
    for (const auto lease : page.getLeases()) {
      after = lease.getId();
      by_expiry.emplace(now + milliseconds(lease.getRemainingMs()), after);
    }
    more = page.getMore();
  }
  std::vector<std::string> parts;
  pb::LeasesResponse response;
  while (!by_expiry.empty()) {
    response.add_leases()->set_id(static_cast<std::int64_t>(by_expiry.begin()->second));
    by_expiry.erase(by_expiry.begin());
    if (response.leases_size() < kLeaseItemsPerTurn) continue;
    parts.push_back(response.SerializeAsString());
    response.Clear();
    co_await clock.timer.afterDelay(0 * kj::NANOSECONDS);
  }
  local_header(call, *response.mutable_header());
  call.send_joined(std::move(parts), response);
  co_return CallStatus();
}

}  // namespace

rpc::Task<CallStatus> grant_lease(Call& call, const pb::GrantRequest& request,
                                  pb::LeaseResponse& response) {
  if (request.ttl() > kTtlSecondsMax) co_return kTtlTooLarge;
  const auto longest = static_cast<std::uint64_t>(call.shared.options.limits.lease_ttl_max.count());
  const std::int64_t ttl = std::min(std::max(request.ttl(), kTtlSecondsMin), ttl_seconds(longest));
  const Batcher::FillWrite fill = [&request, ttl](schema::Write::Builder write) {
    // Without a nonce, so that a second grant of the id fails.
    auto grant = write.initLeaseGrant();
    grant.setId(static_cast<std::uint64_t>(request.id()));
    grant.setTtlMs(static_cast<std::uint64_t>(ttl) * 1000);
    grant.setName("etcd");
  };
  const auto answer = co_await call.login->batcher().write({.request_bytes = kLeaseWriteBytes},
                                                           call.deadline, fill);
  if (answer.error) co_return to_status(*answer.error);
  const auto result = answer.result;
  response.set_id(static_cast<std::int64_t>(result.getLeaseGrant().getId()));
  response.set_ttl(ttl);
  fill_lease_header(call, result.getRevision(), *response.mutable_header());
  co_return CallStatus();
}

std::span<const Method> lease_methods() {
  static constexpr std::array kMethods = {
      Method{"/etcdserverpb.Lease/LeaseGrant", "/lease/grant", unary<grant_lease>},
      Method{"/etcdserverpb.Lease/LeaseRevoke", "/lease/revoke", unary<revoke_lease>,
             Method::Kind::kHolder},
      Method{"/etcdserverpb.Lease/LeaseKeepAlive", "/lease/keepalive", keep_alive,
             Method::Kind::kHolder, Method::Shape::kBothStreams},
      Method{"/etcdserverpb.Lease/LeaseTimeToLive", "/lease/timetolive", time_to_live},
      Method{"/etcdserverpb.Lease/LeaseLeases", "/lease/leases", list_leases},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
