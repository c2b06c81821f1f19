#include "service/etcd/handlers/locks_queue.h"

#include <fmt/format.h>
#include <kj/common.h>

#include <array>
#include <functional>
#include <memory>
#include <string_view>
#include <utility>

#include "schema/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/handlers.h"
#include "service/etcd/handlers/kv_operations.h"
#include "service/etcd/handlers/locks_events.h"

namespace coord::service::etcd {

namespace {

constexpr std::int64_t kImplicitLeaseSeconds = 60;
constexpr int kEnterAttemptsMax = 3;
// For a client that was sent to another member to repeat its call there, and so keep its place.
constexpr seconds kMoveTime{2};

bool is_temporary(const CallStatus& status) {
  return status == CallStatus(kNoLeader) || status == CallStatus(kTimedOut) ||
         status == CallStatus(kTooManyRequests);
}

// Acts with a call's login, and may outlive the call and its connection.
class BackgroundCall final : public Call {
 public:
  // `unused` stands in for the connection's logins.
  BackgroundCall(Shared& server, LoginPtr user, Logins& unused) : Call(server, unused) {
    login = std::move(user);
  }
  ~BackgroundCall() noexcept {}

 private:
  rpc::Task<bool> receive(Message&) override { co_return false; }
  void send(const Message&) override {}
  bool is_drained() const override { return true; }
  kj::Promise<void> drained() override { return kj::READY_NOW; }
};

// One call's key in the queue. It outlives a cancelled call: the put may be in flight, and only its
// result shows what to remove.
class QueueEntry final {
 public:
  QueueEntry(const Call& origin, const Contender& contender, std::int64_t lease)
      : key(fmt::format("{}/{:x}", contender.name, lease)),
        shared_(origin.shared),
        login_(origin.login),
        entering_(enter(contender, lease).promise().fork()) {}
  ~QueueEntry() noexcept {}

  kj::Promise<CallStatus> entered() { return entering_.addBranch(); }

  static rpc::Task<void> withdraw(std::shared_ptr<QueueEntry> entry) {
    entry->abandoned_ = true;
    Logins unused(entry->shared_, {});
    BackgroundCall call(entry->shared_, entry->login_, unused);
    std::size_t& pending = call.shared.withdrawals;
    ++pending;
    const auto counted = kj::defer([&pending] { --pending; });
    if (entry->moves) co_await entry->await_move(call);
    const CallStatus entered = co_await entry->entered();
    if (!entered.ok()) co_return;
    const auto renewing = call.login->keep_alive();
    // A key that was there before, and is the oldest, is a lock that its lease holds.
    for (Retry retry(call.shared, kQueueBackoff);
         entry->created != entry->header.revision() && !entry->waited;) {
      const pb::RangeRequest oldest = first_in_queue(entry->key.substr(0, entry->key.rfind('/')));
      pb::RangeResponse found;
      const CallStatus status = co_await read_range(call, oldest, found);
      if (is_temporary(status)) {
        co_await retry.pause();
        continue;
      }
      if (!status.ok() || found.kvs().empty() || found.kvs(0).key() == entry->key) co_return;
      entry->waited = true;
    }
    pb::TxnRequest txn;
    pb::Compare& unchanged = *txn.add_compare();
    unchanged.set_key(entry->key);
    unchanged.set_target(pb::Compare::MOD);
    unchanged.set_mod_revision(entry->header.revision());
    txn.add_success()->mutable_request_delete_range()->set_key(entry->key);
    // The key would block the queue for as long as its lease is renewed, so do not give up.
    for (Retry retry(call.shared, kQueueBackoff);;) {
      pb::TxnResponse response;
      const CallStatus status = co_await run_txn(call, txn, response);
      if (!is_temporary(status)) co_return;
      co_await retry.pause();
    }
  }

  const std::string key;
  // Set once the key is queued: the header of the put, and the key's create revision.
  pb::Header header;
  std::int64_t created = 0;
  // The queue was empty before the put, so the key is the oldest.
  bool alone = false;
  // An older key was seen.
  bool waited = false;
  // The client is expected at another member, with the same key.
  bool moves = false;

 private:
  // Ends early once the key has changed, so that a member that stops waits no longer than needed.
  rpc::Task<void> await_move(Call& call) {
    pb::RangeRequest own;
    own.set_key(key);
    own.set_keys_only(true);
    own.set_serializable(true);
    const Backoff backoff(milliseconds(50), milliseconds(800));
    for (Retry retry(call.shared, backoff, call.shared.now() + kMoveTime); !retry.expired();) {
      co_await retry.pause();
      pb::RangeResponse found;
      const CallStatus status = co_await read_range(call, own, found);
      if (!status.ok() || found.header().revision() < header.revision()) continue;
      if (found.kvs().empty() || found.kvs(0).mod_revision() != header.revision()) co_return;
    }
  }

  // Unlike etcd, this also puts a key that exists. A client that lost its connection calls again,
  // and the new mod revision keeps the old call's withdraw() from deleting a lock that it now
  // holds.
  void fill_entering(const Contender& contender, std::int64_t lease,
                     schema::Txn::Builder txn) const {
    const auto fill_put = [&](schema::Operation::Builder operation) {
      auto put = operation.initPut();
      put.setKey(to_data(key));
      if (contender.value) put.setValue(to_data(*contender.value));
      put.setLease(static_cast<std::uint64_t>(lease));
      return put;
    };
    txn.setComparesFirst(true);
    auto is_new = txn.initCompares(1)[0];
    is_new.setKey(to_data(key));
    is_new.setCreateRevision(0);
    fill_put(txn.initElse(1)[0]).setKeepValue(!contender.value);
    auto then = txn.initThen(peeks_ ? 2 : 1);
    fill_put(then[then.size() - 1]);
    if (!peeks_) return;
    // Any one key: finding the oldest would make every member scan the whole queue.
    auto get = then[0].initGet();
    get.setLimit(1);
    get.setKeysOnly(true);
    auto queue = get.initRange();
    queue.setBegin(to_data(std::string_view(key).substr(0, contender.name.size() + 1)));
    queue.setPrefix();
  }

  // Repeats a put whose outcome is unknown, so that no orphaned key blocks the queue.
  rpc::Task<CallStatus> enter(Contender contender, std::int64_t lease) {
    const std::size_t value_bytes = contender.value ? contender.value->size() : 0;
    const Weight weight{.request_bytes = 4 * (kOperationBytes + key.size()) + 2 * value_bytes,
                        .values_returned = 1};
    const auto fill = [&](schema::Write::Builder out) {
      fill_entering(contender, lease, out.initTxn());
    };
    for (int attempt = 1;;) {
      const auto answer = co_await login_->batcher().write(weight, std::nullopt, std::cref(fill));
      if (!answer.error) {
        convert(answer, header);
        const auto txn = answer.result.getTxn();
        created = txn.getSucceeded() ? header.revision()
                                     : static_cast<std::int64_t>(txn.getMet().getCreateRevision());
        alone = peeks_ && txn.getSucceeded() && txn.getResults()[0].getGet().getItems().size() == 0;
        co_return CallStatus();
      }
      // Tombstones from before feature level 4 can exceed what a transaction may scan.
      if (answer.error->code == ErrorCode::kTooManyOperations && std::exchange(peeks_, false))
        continue;
      const CallStatus status = status_of_write(*answer.error, weight, shared_.options.limits);
      if (attempt > 1 && is_temporary(status) && status != CallStatus(kTimedOut))
        co_return kTimedOut;
      if (status != CallStatus(kTimedOut) || abandoned_ || attempt == kEnterAttemptsMax) {
        co_return status;
      }
      ++attempt;
    }
  }

  Shared& shared_;
  const LoginPtr login_;
  bool peeks_ = true;  // the put also reads whether the queue is empty
  bool abandoned_ = false;
  kj::ForkedPromise<CallStatus> entering_;
};

// A lease with very many keys ends before the last of them is deleted.
rpc::Task<CallStatus> check_lease_alive(Call& call, std::int64_t lease, KnownError lost) {
  auto get = call.services().getLease().getRequest();
  get.setId(static_cast<std::uint64_t>(lease));
  get.setWithoutKeys(true);
  const auto reply = co_await get.send();
  if (!reply.hasFailure()) co_return CallStatus();
  const CallStatus status = to_status(reply.getFailure());
  if (status == CallStatus(kLeaseNotFound)) co_return lost;
  co_return status;
}

// Reads the key before the entry's, if the entry's still exists.
pb::TxnRequest predecessor_txn(const std::string& name, const QueueEntry& entry) {
  pb::TxnRequest txn;
  require_created(entry.key, entry.created, txn);
  pb::RangeRequest& range = *txn.add_success()->mutable_request_range();
  range = first_in_queue(name);
  range.set_sort_order(pb::RangeRequest::DESCEND);
  range.set_max_create_revision(entry.created - 1);
  range.set_keys_only(true);
  return txn;
}

// Each waiter watches only its own key and the one before it, so a release wakes one waiter.
// `header` is that of the last read.
rpc::Task<CallStatus> wait_until_first(Call& call, const Contender& contender, QueueEntry& entry,
                                       pb::Header& header) {
  const pb::TxnRequest txn = predecessor_txn(contender.name, entry);
  for (;;) {
    pb::TxnResponse response;
    CallStatus status = co_await run_txn(call, txn, response);
    if (!status.ok()) co_return status;
    if (!response.succeeded()) co_return contender.lost;
    header = response.header();
    const auto& older = response.responses(0).response_range().kvs();
    // For a key of revision 1 the bound is 0, which means none.
    if (older.empty() || older[0].create_revision() >= entry.created) co_return CallStatus();
    entry.waited = true;
    const std::array keys = {Keys{older[0].key(), {}}, Keys{entry.key, {}}};
    KeyEvents deletes(call, keys, header.revision() + 1, KeyEvents::Kinds::kDeletes);
    pb::Event event;
    status = co_await deletes.next(event);
    if (!status.ok() && status != CallStatus(kCompacted)) co_return status;
  }
}

}  // namespace

rpc::Task<CallStatus> contend(Call& call, const Contender& contender, pb::CampaignResponse& won) {
  if (contender.name.size() >= call.shared.options.limits.key_bytes_max) co_return kRequestTooLarge;
  std::int64_t lease = contender.lease;
  if (lease == 0) {
    pb::GrantRequest terms;
    terms.set_ttl(kImplicitLeaseSeconds);
    pb::LeaseResponse granted;
    const CallStatus status = co_await grant_lease(call, terms, granted);
    if (!status.ok()) co_return status;
    lease = granted.id();
  }
  const auto entry = std::make_shared<QueueEntry>(call, contender, lease);
  bool holds = false;
  const auto withdrawal = kj::defer([&holds, &entry, &shared = call.shared] {
    if (!holds) shared.detach(QueueEntry::withdraw(entry));
  });
  CallStatus status = co_await entry->entered();
  if (!status.ok()) co_return status;
  *won.mutable_header() = entry->header;
  for (Retry retry(call.shared, kQueueBackoff); !entry->alone;) {
    status = co_await wait_until_first(call, contender, *entry, *won.mutable_header());
    if (status.ok() && entry->waited) {
      status = co_await check_lease_alive(call, lease, contender.lost);
    }
    if (status.ok()) break;
    entry->moves = status == CallStatus(kStopped) && contender.lease != 0;
    if (!wait_continues(call, status)) co_return status;
    co_await retry.pause();
  }
  holds = true;
  if (!entry->waited) won.mutable_header()->set_revision(entry->header.revision());
  pb::Candidacy& candidacy = *won.mutable_leader();
  candidacy.set_name(contender.name);
  candidacy.set_key(entry->key);
  candidacy.set_rev(entry->created);
  candidacy.set_lease(lease);
  co_return CallStatus();
}

rpc::Task<void> finish_withdrawals(Shared& shared) {
  Retry retry(shared, milliseconds(10), shared.now() + kMoveTime + seconds(1));
  while (shared.withdrawals > 0 && shared.endpoint.has_leader() && !retry.expired()) {
    co_await retry.pause();
  }
}

pb::RangeRequest first_in_queue(const std::string& name) {
  pb::RangeRequest range;
  range.set_key(name + '/');
  range.set_range_end(name + static_cast<char>('/' + 1));
  range.set_sort_target(pb::RangeRequest::CREATE);
  range.set_sort_order(pb::RangeRequest::ASCEND);
  range.set_limit(1);
  return range;
}

void require_created(const std::string& key, std::int64_t revision, pb::TxnRequest& txn) {
  pb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(pb::Compare::CREATE);
  compare.set_create_revision(revision);
}

bool wait_continues(const Call& call, const CallStatus& status) {
  return is_temporary(status) && !(call.requires_leader && status == CallStatus(kNoLeader));
}

}  // namespace coord::service::etcd
