// The workloads of etcd clients on keys: registers, transfers, deletes and lists.
#include <algorithm>
#include <utility>

#include "tests/sim/cluster/etcd_client.h"

namespace coord::sim::cluster {

namespace {

constexpr std::uint64_t kItems = 12;

// Returns the key's previous record.
rpc::Task<Result<std::optional<KeyValue>>> put_key(EtcdClient& client, std::string key,
                                                   std::string value) {
  Checker& checker = client.host.checker();
  const Revision seen = checker.seen();
  pb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_prev_kv(true);
  pb::PutResponse response;
  const Status status = co_await client.call(kPutMethod, request, response);
  if (!status.ok()) {
    checker.wrote(value, seen, status.error());
    co_return status.error();
  }
  const Revision revision = revision_of(response.header());
  std::optional<KeyValue> previous;
  if (response.has_prev_kv()) previous = record_of(response.prev_kv());
  checker.wrote(value, seen, revision);
  checker.read_past(key, Revision(revision.value() - 1), previous);
  client.host.simulation().reached(Situation::kEtcdWrite);
  co_return previous;
}

rpc::Task<void> put_register(EtcdClient& client, std::string key) {
  Checker& checker = client.host.checker();
  const std::string value = checker.unique_value();
  HistoryEntry entry(checker, key, client.host.host(), {.op = Op::kPut, .value = number_of(value)});
  const auto previous = co_await put_key(client, key, value);
  if (previous.ok()) {
    ++client.host.acknowledged_puts;
    entry.answered({.done = true, .object = {object_of(*previous).version + 1, number_of(value)}});
  } else if (previous.error().outcome == Outcome::kNotApplied) {
    entry.failed();
  }
}

rpc::Task<void> get_register(EtcdClient& client, std::string key,
                             std::optional<KeyValue>& last_read) {
  Checker& checker = client.host.checker();
  const Revision seen = checker.seen();
  HistoryEntry entry(checker, key, client.host.host(), {.op = Op::kGet});
  pb::RangeRequest request;
  request.set_key(key);
  pb::RangeResponse response;
  const Status status = co_await client.call(kRangeMethod, request, response);
  if (!status.ok()) {
    entry.failed();
    co_return;
  }
  last_read = record_of(response);
  checker.read(key, seen, revision_of(response.header()), last_read);
  entry.answered({.done = true, .object = object_of(last_read)});
}

// A serializable read, or one of the past.
rpc::Task<void> get_register_relaxed(EtcdClient& client, std::string key) {
  Checker& checker = client.host.checker();
  const bool past = client.host.rng().chance(1, 2) && !checker.seen().is_zero();
  const Revision wanted(past ? 1 + client.host.rng().below(checker.seen().value()) : 0);
  pb::RangeRequest request;
  request.set_key(key);
  request.set_revision(static_cast<std::int64_t>(wanted.value()));
  request.set_serializable(!past);
  pb::RangeResponse response;
  const Status status = co_await client.call(kRangeMethod, request, response);
  if (!status.ok()) co_return;
  checker.read_past(key, past ? wanted : revision_of(response.header()), record_of(response));
}

// The transaction with which Kubernetes updates an object.
rpc::Task<void> swap_register(EtcdClient& client, std::string key,
                              std::optional<KeyValue> last_read) {
  Checker& checker = client.host.checker();
  const std::string value = checker.unique_value();
  const Revision seen = checker.seen();
  const Request swap{.op = Op::kCompareAndSwap,
                     .value = number_of(value),
                     .expected_version = object_of(last_read).version};
  HistoryEntry entry(checker, key, client.host.host(), swap);
  pb::TxnRequest request;
  expect_modified(request, key, last_read ? last_read->mod_revision : Revision());
  then_put(request, key, value);
  request.add_failure()->mutable_request_range()->set_key(key);
  pb::TxnResponse response;
  const Status status = co_await client.call(kTxnMethod, request, response);
  checker.wrote(value, seen, outcome_of(status, response));
  if (!status.ok()) {
    if (status.error().outcome == Outcome::kNotApplied) entry.failed();
  } else if (response.succeeded()) {
    entry.answered({.done = true, .object = {swap.expected_version + 1, swap.value}});
  } else {
    const auto current = record_of(response.responses(0).response_range());
    checker.read(key, seen, revision_of(response.header()), current);
    entry.answered({.done = false, .object = object_of(current)});
  }
}

// Reads the accounts in two halves, in a read-only transaction.
rpc::Task<std::optional<std::vector<KeyValue>>> read_accounts_in_txn(EtcdClient& client) {
  const Revision seen = client.host.checker().seen();
  pb::TxnRequest request;
  for (const auto& [key, end] : {std::pair("account/", "account/2"), {"account/2", "account0"}}) {
    pb::RangeRequest& half = *request.add_success()->mutable_request_range();
    half.set_key(key);
    half.set_range_end(end);
  }
  pb::TxnResponse response;
  const Status status = co_await client.call(kTxnMethod, request, response);
  if (!status.ok()) co_return std::nullopt;
  std::vector<KeyValue> found;
  for (const pb::OperationResult& half : response.responses()) {
    for (const pb::KeyValue& each : half.response_range().kvs()) found.push_back(record_of(each));
  }
  check_accounts(client.host, seen, revision_of(response.header()), found);
  co_return found;
}

rpc::Task<void> transfer_in_txn(EtcdClient& client) {
  const auto found = co_await read_accounts_in_txn(client);
  if (!found) co_return;
  const std::vector<KeyValue> changes = draw_transfer(client.host, *found);
  pb::TxnRequest request;
  for (const KeyValue& change : changes) expect_modified(request, change.key, change.mod_revision);
  then_put(request, changes[0].key, changes[0].value);
  const bool nested = client.host.rng().chance(1, 2);
  pb::TxnRequest& rest = nested ? *request.add_success()->mutable_request_txn() : request;
  // This holds only because nested comparisons see the state before the whole transaction.
  if (nested) expect_modified(rest, changes[0].key, changes[0].mod_revision);
  for (std::size_t i = 1; i < changes.size(); ++i) then_put(rest, changes[i].key, changes[i].value);

  Checker& checker = client.host.checker();
  const Revision seen = checker.seen();
  pb::TxnResponse response;
  const Status status = co_await client.call(kTxnMethod, request, response);
  const Result<Revision> outcome = outcome_of(status, response);
  for (const KeyValue& change : changes) checker.wrote(change.value, seen, outcome);
  if (nested && outcome.ok()) client.host.simulation().reached(Situation::kEtcdNested);
}

// Reads the later pages at the revision of the first, from any member. Each page counts the keys
// from its beginning to the end of the range.
rpc::Task<void> list_in_pages(EtcdClient& client, std::string prefix) {
  ClientHost& host = client.host;
  const Revision seen = host.checker().seen();
  pb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(range_end_of(prefix));
  std::vector<KeyValue> found;
  Revision revision;
  std::size_t total = 0;
  for (bool more = true; more;) {
    request.set_limit(static_cast<std::int64_t>(1 + total / 3 + host.rng().below(4)));
    pb::RangeResponse page;
    const Status status = co_await client.call(kRangeMethod, request, page);
    if (!status.ok()) co_return;
    if (revision.is_zero()) {
      revision = revision_of(page.header());
      total = host.truth().range(prefix, revision).size();
      request.set_revision(page.header().revision());
    } else {
      host.simulation().reached(Situation::kEtcdPaged);
    }
    const auto left = static_cast<std::int64_t>(total - found.size());
    more = page.more();
    if (page.count() != left || page.kvs_size() != std::min(left, request.limit()) ||
        more != (left > request.limit())) {
      host.simulation().fail(
          "a page of '{}' at revision {} has {} keys, count {} and more {}; {} keys were left, "
          "and the limit was {}",
          prefix, revision, page.kvs_size(), page.count(), more, left, request.limit());
      co_return;
    }
    for (const pb::KeyValue& each : page.kvs()) found.push_back(record_of(each));
    if (more) request.set_key(found.back().key + '\0');
  }
  host.checker().read_range(prefix, seen, revision, found);
}

rpc::Task<void> delete_items(EtcdClient& client, std::string prefix) {
  ClientHost& host = client.host;
  const Revision seen = host.checker().seen();
  pb::DeleteRequest request;
  request.set_key(prefix);
  request.set_range_end(range_end_of(prefix));
  request.set_prev_kv(true);
  pb::DeleteResponse response;
  const Status status = co_await client.call(kDeleteMethod, request, response);
  if (!status.ok()) co_return;
  const Revision revision = revision_of(response.header());
  host.checker().read_range(prefix, seen, revision, {});
  if (response.deleted() != response.prev_kvs_size()) {
    host.simulation().fail("a delete of '{}' reports {} keys, but returns {}", prefix,
                           response.deleted(), response.prev_kvs_size());
  }
  if (response.deleted() == 0) co_return;
  host.checker().read_range(prefix, seen, Revision(revision.value() - 1),
                            records_of(response.prev_kvs()));
  if (response.deleted() > 1) host.simulation().reached(Situation::kEtcdDeleted);
}

rpc::Task<void> change_items(EtcdClient& client) {
  const std::uint64_t item = client.host.rng().below(kItems);
  const std::string group = fmt::format("item/{}/", item % 2);
  if (client.host.rng().chance(1, 5)) {
    co_await delete_items(client, group);
  } else {
    (void)co_await put_key(client, fmt::format("{}{}", group, item),
                           client.host.checker().unique_value());
  }
}

}  // namespace

rpc::Task<void> use_etcd_registers(EtcdClientPtr client, std::shared_ptr<std::uint64_t> uses) {
  ClientHost& host = client->host;
  std::optional<KeyValue> last_read;
  while (true) {
    if (!co_await host.think(milliseconds(60))) break;
    const std::string key = register_key((*uses)++);
    if (last_read && last_read->key != key) last_read.reset();
    const std::uint64_t what = host.rng().below(7);
    if (!host.may_begin()) continue;
    auto doing = what < 2   ? put_register(*client, key)
                 : what < 4 ? get_register(*client, key, last_read)
                 : what < 6 ? swap_register(*client, key, last_read)
                            : get_register_relaxed(*client, key);
    co_await std::move(doing);
  }
}

rpc::Task<void> use_etcd_ranges(EtcdClientPtr client) {
  static constexpr const char* kListed[] = {"item/", "register/", "account/", "set/"};
  ClientHost& host = client->host;
  while (true) {
    if (!co_await host.think(milliseconds(150))) break;
    const std::uint64_t what = host.rng().below(4);
    const std::string prefix = kListed[host.rng().below(std::size(kListed))];
    if (!host.may_begin()) continue;
    auto doing = what == 0   ? transfer_in_txn(*client)
                 : what == 1 ? list_in_pages(*client, prefix)
                             : change_items(*client);
    co_await std::move(doing);
  }
}

}  // namespace coord::sim::cluster
