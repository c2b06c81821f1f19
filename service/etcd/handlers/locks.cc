// etcd's Lock and Election services, on the queue of locks_queue.h. They are unrelated to Coord's
// own locks and elections of the same name.
#include <array>
#include <cstdint>
#include <span>
#include <string>

#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"
#include "service/etcd/handlers/kv_operations.h"
#include "service/etcd/handlers/locks_events.h"
#include "service/etcd/handlers/locks_queue.h"

namespace coord::service::etcd {

namespace {

constexpr KnownError kLockLost{Code::kUnknown, "mutex: session is expired"};
constexpr KnownError kNotElected{Code::kUnknown, "election: not leader"};
constexpr KnownError kNoElectionLeader{Code::kUnknown, "election: no leader"};
constexpr KnownError kNoCandidacy{Code::kUnknown, "\"leader\" field must be provided"};

// --- Locks ---------------------------------------------------------------------------------------

rpc::Task<CallStatus> take_lock(Call& call, const pb::LockRequest& request,
                                pb::LockResponse& response) {
  const Contender contender{.name = request.name(), .lease = request.lease(), .lost = kLockLost};
  pb::CampaignResponse won;
  const CallStatus status = co_await contend(call, contender, won);
  *response.mutable_header() = won.header();
  response.set_key(won.leader().key());
  co_return status;
}

rpc::Task<CallStatus> release_lock(Call& call, const pb::UnlockRequest& request,
                                   pb::Done& response) {
  const std::string& key = request.key();
  if (key.empty()) co_return kEmptyKey;
  const auto answer =
      co_await call.login->batcher().write({.request_bytes = kOperationBytes + key.size()},
                                           call.deadline, [&key](schema::Write::Builder out) {
                                             convert(Keys{key, {}}, out.initDelete().initRange());
                                           });
  if (answer.error) co_return to_status(*answer.error);
  convert(answer, *response.mutable_header());
  co_return CallStatus();
}

// --- Elections -----------------------------------------------------------------------------------

rpc::Task<CallStatus> campaign(Call& call, const pb::CampaignRequest& request,
                               pb::CampaignResponse& response) {
  const Contender contender{.name = request.name(),
                            .lease = request.lease(),
                            .value = request.value(),
                            .lost = kNotElected};
  co_return co_await contend(call, contender, response);
}

rpc::Task<CallStatus> proclaim(Call& call, const pb::ProclaimRequest& request, pb::Done& response) {
  if (!request.has_leader()) co_return kNoCandidacy;
  const pb::Candidacy& candidacy = request.leader();
  // A missing key has create revision 0, and must not be put.
  if (candidacy.rev() <= 0) co_return kNotElected;
  pb::TxnRequest txn;
  require_created(candidacy.key(), candidacy.rev(), txn);
  pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(candidacy.key());
  put.set_value(request.value());
  put.set_lease(candidacy.lease());
  put.set_ignore_lease(candidacy.lease() == 0);
  pb::TxnResponse result;
  const CallStatus status = co_await run_txn(call, txn, result);
  if (status.ok() && !result.succeeded()) co_return kNotElected;
  *response.mutable_header() = result.header();
  co_return status;
}

rpc::Task<CallStatus> resign(Call& call, const pb::ResignRequest& request, pb::Done& response) {
  if (!request.has_leader()) co_return kNoCandidacy;
  pb::TxnRequest txn;
  require_created(request.leader().key(), request.leader().rev(), txn);
  txn.add_success()->mutable_request_delete_range()->set_key(request.leader().key());
  pb::TxnResponse result;
  const CallStatus status = co_await run_txn(call, txn, result);
  *response.mutable_header() = result.header();
  co_return status;
}

// Leaves `leader.kv` unset if the election has no leader.
rpc::Task<CallStatus> read_elected(Call& call, const pb::RangeRequest& first,
                                   pb::LeaderResponse& leader) {
  pb::RangeResponse found;
  const CallStatus status = co_await read_range(call, first, found);
  leader.Clear();
  *leader.mutable_header() = found.header();
  if (found.kvs_size() > 0) *leader.mutable_kv() = found.kvs(0);
  co_return status;
}

rpc::Task<CallStatus> show_elected(Call& call, const pb::LeaderRequest& request,
                                   pb::LeaderResponse& response) {
  const pb::RangeRequest first = first_in_queue(request.name());
  const CallStatus status = co_await read_elected(call, first, response);
  if (status.ok() && !response.has_kv()) co_return kNoElectionLeader;
  co_return status;
}

// Sends the leader's value, and each later one, until a read or the watch fails. `sent` is the last
// one that the client has received.
rpc::Task<CallStatus> follow_election(Call& call, const std::string& name, pb::KeyValue& sent) {
  pb::RangeRequest first = first_in_queue(name);
  pb::LeaderResponse leader;
  CallStatus status = co_await read_elected(call, first, leader);
  if (!status.ok()) co_return status;
  // `leader` includes the events up to this revision.
  std::int64_t read_at = leader.header().revision();
  const std::array queue = {Keys::of(first)};
  KeyEvents events(call, queue, read_at + 1, KeyEvents::Kinds::kAll);
  for (;;) {
    const pb::KeyValue& current = leader.kv();
    if (leader.has_kv() &&
        (current.mod_revision() != sent.mod_revision() || current.key() != sent.key())) {
      sent = current;
      call.send(leader);
      co_await call.drained();
    }
    pb::Event event;
    status = co_await events.next(event);
    if (!status.ok()) co_return status;
    const std::int64_t revision = event.kv().mod_revision();
    if (revision <= read_at) continue;
    if (leader.has_kv() && event.kv().key() != leader.kv().key()) continue;
    if (event.type() == pb::Event::PUT) {
      *leader.mutable_kv() = event.kv();
    } else {
      // At that revision, so that a successor is reported even if it has resigned since.
      read_at = revision;
      first.set_revision(revision);
      first.set_serializable(true);
      status = co_await read_elected(call, first, leader);
      if (!status.ok()) co_return status;
    }
    leader.mutable_header()->set_revision(revision);
  }
}

rpc::Task<CallStatus> observe_election(Call& call) {
  pb::LeaderRequest request;
  const bool received = co_await call.receive(request);
  if (!received) co_return kNoRequest;
  pb::KeyValue sent;
  for (Retry retry(call.shared, kQueueBackoff);;) {
    const CallStatus status = co_await follow_election(call, request.name(), sent);
    if (status != CallStatus(kCompacted) && !wait_continues(call, status)) co_return status;
    co_await retry.pause();
  }
}

}  // namespace

std::span<const Method> lock_methods() {
  static constexpr std::array kMethods = {
      Method{"/v3lockpb.Lock/Lock", "/lock/lock", unary<take_lock>},
      Method{"/v3lockpb.Lock/Unlock", "/lock/unlock", unary<release_lock>, Method::Kind::kHolder},
      Method{"/v3electionpb.Election/Campaign", "/election/campaign", unary<campaign>},
      Method{"/v3electionpb.Election/Proclaim", "/election/proclaim", unary<proclaim>},
      Method{"/v3electionpb.Election/Leader", "/election/leader", unary<show_elected>},
      Method{"/v3electionpb.Election/Observe", "/election/observe", observe_election,
             Method::Kind::kData, Method::Shape::kServerStream},
      Method{"/v3electionpb.Election/Resign", "/election/resign", unary<resign>,
             Method::Kind::kHolder},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
