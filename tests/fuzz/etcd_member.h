// What the targets for etcd's gRPC share: a member that serves it in virtual time, and inputs that
// are lists of records.
#pragma once

#include <google/protobuf/text_format.h>
#include <kj/async-io.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "service/etcd/etcd.pb.h"
#include "service/etcd/grpc/server.h"
#include "tests/service/api/cluster.h"

namespace coord::fuzz {

namespace etcd = service::etcd;
namespace pb = service::etcd::pb;

// For etcd::Shared and etcd::Server.
etcd::Options etcd_options();

class EtcdMember final {
 public:
  EtcdMember();
  ~EtcdMember() noexcept {}

  // Returns the client's end.
  kj::Own<kj::AsyncIoStream> connect();
  service::TestCluster& cluster() { return cluster_; }
  // Runs the cluster for as long as a few writes take.
  void settle();
  // The paths of the methods that have succeeded at least once.
  std::vector<std::string_view> succeeded() const;
  // Call it after all clients have closed. Aborts unless their calls and buffers are released, and
  // another client is still answered.
  void check_health();

 private:
  service::TestCluster cluster_{1};
  frontend::MemoryBudget memory_{cluster_.clock().timer, 64 * limits::kMiB};
  etcd::Server server_;
  std::vector<kj::Promise<void>> connections_;
};

// Encoded as its two bytes, the length of the content in two bytes, and the content. Any input is a
// list of records, because a length is cut to what is left.
struct Record {
  std::uint8_t kind = 0;
  std::uint8_t detail = 0;
  std::string content = {};
};
std::vector<Record> to_records(std::string_view input);
std::string to_input(const std::vector<Record>& records);

// The wire format of a message that is given in protobuf's text format.
template <class Parsed>
std::string wire(const std::string& text) {
  Parsed message;
  CHECK(google::protobuf::TextFormat::ParseFromString(text, &message), "{}", text);
  return message.SerializeAsString();
}

// Adds gRPC's prefix to a message.
std::string framed(std::string_view message);

}  // namespace coord::fuzz
