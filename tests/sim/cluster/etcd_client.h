// A simulated etcd client: gRPC over the simulated network, and the workloads that use it.
//
// It knows only what etcd's users know. Whether a failed write was applied follows from the code
// and the text of its status alone, and no write is sent twice.
#pragma once

#include <kj/async.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "service/etcd/etcd.pb.h"
#include "tests/service/etcd/grpc_client.h"
#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace pb = service::etcd::pb;

inline constexpr std::string_view kRangeMethod = "/etcdserverpb.KV/Range";
inline constexpr std::string_view kPutMethod = "/etcdserverpb.KV/Put";
inline constexpr std::string_view kDeleteMethod = "/etcdserverpb.KV/DeleteRange";
inline constexpr std::string_view kTxnMethod = "/etcdserverpb.KV/Txn";
inline constexpr std::string_view kWatchMethod = "/etcdserverpb.Watch/Watch";

// Uses one member until a call fails, and sometimes moves to the next without a reason.
class EtcdClient {
 public:
  using Message = google::protobuf::Message;
  using Connection = std::shared_ptr<service::etcd::GrpcClient>;

  // A streaming call. It asks to be ended when its member has no leader.
  struct Stream {
    Host member = 0;
    Connection connection = {};
    std::unique_ptr<service::etcd::GrpcClient::Stream> call = {};
  };

  // `members` returns how many there are, including removed ones.
  EtcdClient(ClientHost& client_host, std::function<Host()> members);

  // A unary call. Fails the run on an error that no fault explains. The arguments must outlive it.
  rpc::Task<Status> call(std::string_view method, const Message& request, Message& response);
  // Returns nothing if the member cannot be reached.
  rpc::Task<std::optional<Stream>> open(std::string_view method);
  // False if the stream has ended, or was silent for that long. It must not be read again then.
  rpc::Task<bool> read(Stream& stream, Message& response, Duration patience);
  // Logs in if that is what the error asks for, and returns whether it does.
  rpc::Task<bool> log_in_after(std::string error);

  ClientHost& host;

 private:
  rpc::Task<Connection> connect(Host member);
  rpc::Task<service::etcd::GrpcEnd> attempt(std::string_view method, const Message& request,
                                            Message& response);
  service::etcd::GrpcHeaders headers(bool requires_leader) const;
  Status interpret(std::string_view method, const service::etcd::GrpcEnd& end);
  void leave(Host member);

  const std::function<Host()> members_;
  Host current_;
  std::map<Host, Connection> connections_;
  std::string token_;
};
using EtcdClientPtr = std::shared_ptr<EtcdClient>;

// The end of the range of the keys with that prefix.
std::string range_end_of(std::string_view prefix);
Revision revision_of(const pb::Header& header);
KeyValue record_of(const pb::KeyValue& record);
std::vector<KeyValue> records_of(const google::protobuf::RepeatedPtrField<pb::KeyValue>& records);
// The result of a read of one key.
std::optional<KeyValue> record_of(const pb::RangeResponse& response);

// Adds to a transaction the condition that the key was created, or last modified, at that revision.
void expect_created(pb::TxnRequest& txn, const std::string& key, Revision revision);
void expect_modified(pb::TxnRequest& txn, const std::string& key, Revision revision);
// Adds a put to the branch that is taken if all conditions hold.
pb::PutRequest& then_put(pb::TxnRequest& txn, const std::string& key, const std::string& value);
// What a transaction did with the puts of that branch, for Checker::wrote().
Result<Revision> outcome_of(const Status& status, const pb::TxnResponse& response);

// --- Workloads ---

// As use_registers(), on the same keys.
rpc::Task<void> use_etcd_registers(EtcdClientPtr client, std::shared_ptr<std::uint64_t> uses);
// Transfers between the accounts of use_accounts(), deletes, and lists in pages.
rpc::Task<void> use_etcd_ranges(EtcdClientPtr client);
// One stream of watches that come and go, and are resumed at another member.
rpc::Task<void> use_etcd_watches(EtcdClientPtr client);
// Leases with keep-alive, a lock by etcd's recipe, and writes that its create revision fences.
rpc::Task<void> use_etcd_lock(EtcdClientPtr client);

}  // namespace coord::sim::cluster
