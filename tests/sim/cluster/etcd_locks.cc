// The leases and locks of an etcd client. The holder of a lock is the oldest key under its name.
// Clients that follow this recipe themselves compete with those that call the lock service.
#include <algorithm>
#include <utility>

#include "tests/sim/cluster/etcd_client.h"

namespace coord::sim::cluster {

namespace {

constexpr const char* kLockName = "etcd-lock";
constexpr const char* kLockPrefix = "etcd-lock/";
constexpr const char* kGuardedKey = "guarded/etcd-lock";
constexpr std::string_view kGrantMethod = "/etcdserverpb.Lease/LeaseGrant";
constexpr std::string_view kRevokeMethod = "/etcdserverpb.Lease/LeaseRevoke";
constexpr std::string_view kKeepAliveMethod = "/etcdserverpb.Lease/LeaseKeepAlive";
constexpr std::string_view kLockMethod = "/v3lockpb.Lock/Lock";

// A lease, and until when its client may rely on it.
class EtcdSession {
 public:
  EtcdSession(EtcdClient& client, const pb::LeaseResponse& granted, Instant requested)
      : client_(client), id_(granted.id()) {
    renewed(granted, requested);
  }

  std::int64_t id() const { return id_; }
  LeaseId lease() const { return LeaseId(static_cast<std::uint64_t>(id_)); }
  bool alive() const { return client_.host.now() < until_; }

  // Renews the lease until it is gone, or this task is dropped.
  rpc::Task<void> keep_alive() {
    ClientHost& host = client_.host;
    pb::LeaseRef request;
    request.set_id(id_);
    std::optional<EtcdClient::Stream> stream;
    while (true) {
      if (!co_await host.think(milliseconds(400))) co_return;
      if (!stream) stream = co_await client_.open(kKeepAliveMethod);
      if (!stream) continue;
      const Instant requested = host.now();
      stream->call->write(request);
      pb::LeaseResponse response;
      if (!co_await client_.read(*stream, response, seconds(1))) {
        stream.reset();
      } else if (response.ttl() > 0) {
        renewed(response, requested);
      } else {
        break;
      }
    }
    host.simulation().reached(Situation::kEtcdLeaseLost);
    if (!host.truth().has_ended(lease())) {
      host.simulation().fail("a keep-alive reports that lease {} has ended, but it has not", id_);
    }
  }

 private:
  // A member's clock may be 8 % faster.
  void renewed(const pb::LeaseResponse& response, Instant requested) {
    until_ = std::max(until_, requested + milliseconds(900) * response.ttl());
  }

  EtcdClient& client_;
  const std::int64_t id_;
  Instant until_{};
};

std::string lock_key(const EtcdSession& session) {
  return fmt::format("{}{:x}", kLockPrefix, session.id());
}

// Selects the first of the lock's keys in that order of creation.
void select_waiter(pb::RangeRequest& request, pb::RangeRequest::Order order) {
  request.set_key(kLockPrefix);
  request.set_range_end(range_end_of(kLockPrefix));
  request.set_sort_target(pb::RangeRequest::CREATE);
  request.set_sort_order(order);
  request.set_limit(1);
}

rpc::Task<bool> await_delete(EtcdClient& client, std::string key, std::int64_t from) {
  auto stream = co_await client.open(kWatchMethod);
  if (!stream) co_return false;
  pb::WatchRequest request;
  request.mutable_create_request()->set_key(key);
  request.mutable_create_request()->set_start_revision(from);
  stream->call->write(request);
  while (true) {
    pb::WatchResponse response;
    const bool received = co_await client.read(*stream, response, seconds(3));
    if (!received || response.canceled()) co_return false;
    for (const pb::Event& event : response.events()) {
      if (event.type() == pb::Event::DELETE) co_return true;
    }
  }
}

// The calls of Mutex.Lock in etcd's Go client. True when no older key is left.
rpc::Task<bool> lock_by_recipe(EtcdClient& client, const EtcdSession& session) {
  pb::TxnRequest join;
  expect_created(join, lock_key(session), Revision());
  then_put(join, lock_key(session), "").set_lease(session.id());
  select_waiter(*join.add_success()->mutable_request_range(), pb::RangeRequest::ASCEND);
  pb::TxnResponse joined;
  const Status status = co_await client.call(kTxnMethod, join, joined);
  if (!outcome_of(status, joined).ok()) co_return false;
  const auto oldest = record_of(joined.responses(1).response_range());
  if (oldest && oldest->create_revision == revision_of(joined.header())) co_return true;

  pb::RangeRequest request;
  select_waiter(request, pb::RangeRequest::DESCEND);
  request.set_max_create_revision(joined.header().revision() - 1);
  for (bool waited = false;; waited = true) {
    pb::RangeResponse ahead;
    const Status read = co_await client.call(kRangeMethod, request, ahead);
    if (!read.ok()) co_return false;
    if (ahead.kvs().empty()) {
      if (waited) client.host.simulation().reached(Situation::kEtcdWaited);
      co_return true;
    }
    if (!co_await await_delete(client, ahead.kvs(0).key(), ahead.header().revision()))
      co_return false;
  }
}

rpc::Task<bool> lock_by_service(EtcdClient& client, const EtcdSession& session) {
  pb::LockRequest request;
  request.set_name(kLockName);
  request.set_lease(session.id());
  pb::LockResponse response;
  const Status status = co_await client.call(kLockMethod, request, response);
  if (status.ok()) client.host.simulation().reached(Situation::kEtcdLockServed);
  co_return status.ok();
}

// Returns the record of the lock's key, whose create revision is the fencing token.
rpc::Task<std::optional<KeyValue>> acquire_lock(EtcdClient& client, const EtcdSession& session) {
  auto locking = client.host.rng().chance(1, 3) ? lock_by_service(client, session)
                                                : lock_by_recipe(client, session);
  if (!co_await std::move(locking)) co_return std::nullopt;
  pb::RangeRequest request;
  request.set_key(lock_key(session));
  pb::RangeResponse response;
  const Status status = co_await client.call(kRangeMethod, request, response);
  if (!status.ok() || !session.alive()) co_return std::nullopt;
  if (response.kvs().empty()) {
    client.host.simulation().fail("the key of a lock is gone, though its lease {} has not expired",
                                  session.id());
  }
  co_return record_of(response);
}

// The value starts with the token.
rpc::Task<void> write_fenced(EtcdClient& client, const KeyValue& lock) {
  Checker& checker = client.host.checker();
  const Revision seen = checker.seen();
  const std::string value = fmt::format("{} {}", lock.create_revision, checker.unique_value());
  pb::TxnRequest request;
  expect_created(request, lock.key, lock.create_revision);
  then_put(request, kGuardedKey, value);
  pb::TxnResponse response;
  const Status status = co_await client.call(kTxnMethod, request, response);
  checker.wrote(value, seen, outcome_of(status, response));
  if (status.ok() && !response.succeeded()) {
    client.host.simulation().reached(Situation::kEtcdFenced);
  }
}

// Sometimes the holder stops renewing, and relies on the lock for as long as the TTL allows.
rpc::Task<void> hold_lock(EtcdClient& client, const EtcdSession& session, const KeyValue& lock,
                          bool until_expiry) {
  ClientHost& host = client.host;
  host.holder_checker().granted(kLockName, session.lease());
  const HolderChecker::Belief belief(host.holder_checker(), kLockName, session.lease(),
                                     [&] { return session.alive(); });
  while (session.alive()) {
    co_await write_fenced(client, lock);
    const bool running = co_await host.think(milliseconds(200));
    if (!running || (!until_expiry && host.rng().chance(1, 2))) break;
  }
}

// As a client that wakes from a pause, and mostly finds its lease gone.
rpc::Task<void> renew_late(ClientHost& host, EtcdSession& session) {
  if (!co_await host.think(seconds(2))) co_return;
  const rpc::Task<void> renewing = session.keep_alive();
  (void)co_await host.think(seconds(1));
}

rpc::Task<void> lock_in_new_session(EtcdClient& client) {
  ClientHost& host = client.host;
  pb::GrantRequest grant;
  grant.set_ttl(2);
  pb::LeaseResponse granted;
  const Instant requested = host.now();
  const Status status = co_await client.call(kGrantMethod, grant, granted);
  if (!status.ok()) co_return;
  EtcdSession session(client, granted, requested);
  std::optional<rpc::Task<void>> renewing = session.keep_alive();
  const std::optional<KeyValue> lock = co_await acquire_lock(client, session);
  const bool until_expiry = lock && host.rng().chance(1, 6);
  if (until_expiry) renewing.reset();
  if (lock) co_await hold_lock(client, session, *lock, until_expiry);

  renewing.reset();
  if (!until_expiry) {
    pb::LeaseRef revoke;
    revoke.set_id(session.id());
    pb::Done revoked;
    const Status ended = co_await client.call(kRevokeMethod, revoke, revoked);
    if (ended.ok() && host.truth().at(lock_key(session), revision_of(revoked.header()))) {
      host.simulation().fail("lease {} was revoked, but its key still exists", session.id());
    }
  } else if (host.rng().chance(1, 2)) {
    co_await renew_late(host, session);
  }
  // A delayed write can arrive after the release.
  if (lock && host.rng().chance(1, 4)) co_await write_fenced(client, *lock);
}

}  // namespace

rpc::Task<void> use_etcd_lock(EtcdClientPtr client) {
  while (true) {
    if (!co_await client->host.think(milliseconds(700))) break;
    if (client->host.may_begin()) co_await lock_in_new_session(*client);
  }
}

}  // namespace coord::sim::cluster
