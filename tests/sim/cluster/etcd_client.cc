#include "tests/sim/cluster/etcd_client.h"

#include <utility>

#include "raft/base/text.h"
#include "tests/sim/cluster/member.h"

namespace coord::sim::cluster {

namespace {

using service::etcd::GrpcEnd;
using GrpcCode = service::etcd::Code;

constexpr Duration kConnectTimeout = seconds(1);
// Longer than any deadline that a call sends.
constexpr Duration kCallTimeout = milliseconds(2500);

// The errors after which etcd's users take a write as not applied. The texts are repeated here so
// that a change of the server's is noticed.
struct Refusal {
  GrpcCode code;
  std::string_view text;
  ErrorCode meaning;
};
constexpr Refusal kRefusals[] = {
    {GrpcCode::kUnavailable, "etcdserver: no leader", ErrorCode::kNoQuorum},
    {GrpcCode::kResourceExhausted, "etcdserver: too many requests", ErrorCode::kOverloaded},
    {GrpcCode::kOutOfRange, "etcdserver: mvcc: required revision has been compacted",
     ErrorCode::kCompacted},
    {GrpcCode::kNotFound, "etcdserver: requested lease not found", ErrorCode::kLeaseNotFound},
    {GrpcCode::kUnknown, "mutex: session is expired", ErrorCode::kLeaseNotFound},
    {GrpcCode::kInvalidArgument, "etcdserver: user name is empty", ErrorCode::kUnauthenticated},
    {GrpcCode::kUnauthenticated, "etcdserver: invalid auth token", ErrorCode::kUnauthenticated}};

GrpcEnd unanswered(GrpcEnd::Cause cause, std::string why) {
  return {.cause = cause, .status = {GrpcCode::kUnavailable, std::move(why)}};
}

// Resolves to nothing if `work` takes longer than that.
template <class T>
kj::Promise<std::optional<T>> within(ClientHost& host, Duration limit, kj::Promise<T> work) {
  return work.then([](T result) { return std::optional<T>(std::move(result)); })
      .exclusiveJoin(host.timer().afterDelay(limit.count() * kj::NANOSECONDS).then([] {
        return std::optional<T>();
      }));
}

pb::Compare& expect_equal(pb::TxnRequest& txn, const std::string& key,
                          pb::Compare::Attribute what) {
  pb::Compare& compare = *txn.add_compare();
  compare.set_key(key);
  compare.set_target(what);
  compare.set_result(pb::Compare::EQUAL);
  return compare;
}

}  // namespace

EtcdClient::EtcdClient(ClientHost& client_host, std::function<Host()> members)
    : host(client_host),
      members_(std::move(members)),
      current_(1 + static_cast<Host>(host.rng().below(members_()))) {}

rpc::Task<Status> EtcdClient::call(std::string_view method, const Message& request,
                                   Message& response) {
  const GrpcEnd end = co_await attempt(method, request, response);
  (void)co_await log_in_after(end.status.message);
  co_return interpret(method, end);
}

rpc::Task<std::optional<EtcdClient::Stream>> EtcdClient::open(std::string_view method) {
  Stream stream;
  stream.member = current_;
  stream.connection = co_await connect(stream.member);
  if (!stream.connection) co_return std::nullopt;
  stream.call = stream.connection->open(method, headers(/*requires_leader=*/true));
  co_return std::move(stream);
}

rpc::Task<bool> EtcdClient::read(Stream& stream, Message& response, Duration patience) {
  const std::optional<bool> received =
      co_await within<bool>(host, patience, stream.call->read(response));
  if (received.value_or(false)) co_return true;
  leave(stream.member);
  if (!received) co_return false;
  const GrpcEnd end = co_await stream.call->finish();
  (void)co_await log_in_after(end.status.message);
  if (interpret("a stream", end).ok()) {
    host.simulation().fail("{} ended an etcd client's stream without an error",
                           Member::name(stream.member));
  }
  co_return false;
}

rpc::Task<bool> EtcdClient::log_in_after(std::string error) {
  // The reason for which a watch is canceled has a prefix.
  if (!error.ends_with("user name is empty") && !error.ends_with("invalid auth token")) {
    co_return false;
  }
  pb::PasswordRequest request;
  request.set_name(kAdministrator);
  request.set_password(kAdministrator);
  pb::TokenResponse response;
  // Each failure moves on to the next member.
  for (Host tries = members_(); tries > 0; --tries) {
    const GrpcEnd end = co_await attempt("/etcdserverpb.Auth/Authenticate", request, response);
    if (!end.ok()) continue;
    token_ = response.token();
    host.simulation().reached(Situation::kEtcdLoggedIn);
    break;
  }
  co_return true;
}

rpc::Task<EtcdClient::Connection> EtcdClient::connect(Host member) {
  if (const Connection known = connections_[member]; known && known->usable()) co_return known;
  auto dialling = host.dial(member).then(
      [](kj::Own<kj::AsyncIoStream> stream) {
        return std::make_shared<service::etcd::GrpcClient>(kj::mv(stream));
      },
      [](kj::Exception&&) { return Connection(); });
  const std::optional<Connection> connected =
      co_await within(host, kConnectTimeout, kj::mv(dialling));
  connections_[member] = connected.value_or(nullptr);
  if (!connections_[member]) leave(member);
  co_return connections_[member];
}

rpc::Task<GrpcEnd> EtcdClient::attempt(std::string_view method, const Message& request,
                                       Message& response) {
  if (host.rng().chance(1, 30)) leave(current_);
  const Host member = current_;
  const Connection connection = co_await connect(member);
  if (!connection) co_return unanswered(GrpcEnd::Cause::kRefused, "no connection");
  auto metadata = headers(host.rng().chance(1, 2));
  if (host.rng().chance(2, 3)) {
    metadata.emplace_back("grpc-timeout", fmt::format("{}m", 500 + host.rng().below(1500)));
  }
  const std::optional<GrpcEnd> end = co_await within<GrpcEnd>(
      host, kCallTimeout, connection->call(method, request, response, metadata));
  // As a failed ping would, a call without an answer makes later calls use a new connection.
  if (!end && connections_[member] == connection) connections_.erase(member);
  if (!end || !end->ok()) leave(member);
  co_return end.value_or(unanswered(GrpcEnd::Cause::kBroken, "no answer"));
}

service::etcd::GrpcHeaders EtcdClient::headers(bool requires_leader) const {
  service::etcd::GrpcHeaders all;
  if (!token_.empty()) all.emplace_back("token", token_);
  if (requires_leader) all.emplace_back("hasleader", "true");
  return all;
}

Status EtcdClient::interpret(std::string_view method, const GrpcEnd& end) {
  if (end.ok()) return Status::success();
  Simulation& simulation = host.simulation();
  const auto& [code, text] = end.status;
  simulation.log_event("client {}: {} fails: {}", host.host(), method, text);
  Error error{.code = ErrorCode::kUnreachable, .message = text};
  if (end.cause == GrpcEnd::Cause::kRefused) return error;
  for (const Refusal& refusal : kRefusals) {
    if (code != refusal.code || text != refusal.text) continue;
    if (refusal.meaning == ErrorCode::kNoQuorum) simulation.reached(Situation::kEtcdRefused);
    error.code = refusal.meaning;
    return error;
  }
  if (text == "etcdserver: request timed out") simulation.reached(Situation::kEtcdTimedOut);
  if (code != GrpcCode::kUnavailable && code != GrpcCode::kDeadlineExceeded) {
    simulation.fail("{} of an etcd client failed with code {}: {}", method, static_cast<int>(code),
                    text);
  }
  error.outcome = Outcome::kUnknown;
  return error;
}

void EtcdClient::leave(Host member) {
  if (current_ == member) current_ = member % members_() + 1;
}

// -------------------------------------------------------------------------------------------------
// Messages

std::string range_end_of(std::string_view prefix) {
  return prefix_end(prefix).value_or(std::string(1, '\0'));
}

Revision revision_of(const pb::Header& header) {
  return Revision(static_cast<std::uint64_t>(header.revision()));
}

KeyValue record_of(const pb::KeyValue& record) {
  return {.key = record.key(),
          .value = record.value(),
          .create_revision = Revision(static_cast<std::uint64_t>(record.create_revision())),
          .mod_revision = Revision(static_cast<std::uint64_t>(record.mod_revision())),
          .version = static_cast<std::uint64_t>(record.version()),
          .lease = LeaseId(static_cast<std::uint64_t>(record.lease()))};
}

std::vector<KeyValue> records_of(const google::protobuf::RepeatedPtrField<pb::KeyValue>& records) {
  std::vector<KeyValue> all;
  for (const pb::KeyValue& record : records) all.push_back(record_of(record));
  return all;
}

std::optional<KeyValue> record_of(const pb::RangeResponse& response) {
  if (response.kvs().empty()) return std::nullopt;
  return record_of(response.kvs(0));
}

void expect_created(pb::TxnRequest& txn, const std::string& key, Revision revision) {
  expect_equal(txn, key, pb::Compare::CREATE)
      .set_create_revision(static_cast<std::int64_t>(revision.value()));
}

void expect_modified(pb::TxnRequest& txn, const std::string& key, Revision revision) {
  expect_equal(txn, key, pb::Compare::MOD)
      .set_mod_revision(static_cast<std::int64_t>(revision.value()));
}

pb::PutRequest& then_put(pb::TxnRequest& txn, const std::string& key, const std::string& value) {
  pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
  return put;
}

Result<Revision> outcome_of(const Status& status, const pb::TxnResponse& response) {
  if (!status.ok()) return status.error();
  if (!response.succeeded()) return make_error(ErrorCode::kStaleToken, "a comparison failed");
  return revision_of(response.header());
}

}  // namespace coord::sim::cluster
