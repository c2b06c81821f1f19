#include "tests/fuzz/etcd_member.h"

#include <kj/debug.h>

#include <utility>

#include "service/api/validate.h"
#include "tests/service/etcd/grpc_client.h"

namespace coord::fuzz {

namespace {

constexpr std::size_t kRecordHeadBytes = 4;
// Longer inputs would be slow, and find nothing more.
constexpr std::size_t kRecordsMax = 48;

}  // namespace

etcd::Options etcd_options() {
  return {.limits = service::etcd_limits({})};
}

EtcdMember::EtcdMember() : server_(etcd_options(), cluster_.leader().api().endpoint, memory_) {
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  // MemberList would wait for it.
  const service::MemberRecord record{.id = cluster_.leader().id(),
                                     .name = "n1",
                                     .peer_address = "n1:1",
                                     .client_address = "n1:2",
                                     .client_url = "http://n1:2"};
  CHECK(cluster_.wait(cluster_.leader().api().publish_self(record)).ok());
}

kj::Own<kj::AsyncIoStream> EtcdMember::connect() {
  auto pipe = kj::newTwoWayPipe();
  connections_.push_back(server_.serve(kj::mv(pipe.ends[0]), {.address = "client:2"})
                             .eagerlyEvaluate([](kj::Exception&& error) {
                               CHECK(false, "{}", error.getDescription().cStr());
                             }));
  return kj::mv(pipe.ends[1]);
}

void EtcdMember::settle() {
  cluster_.run(milliseconds(12));
}

std::vector<std::string_view> EtcdMember::succeeded() const {
  std::vector<std::string_view> paths;
  for (const auto& [ending, count] : server_.stats().ended) {
    if (ending.second == etcd::Code::kOk && count > 0) paths.push_back(ending.first);
  }
  return paths;
}

void EtcdMember::check_health() {
  settle();
  const etcd::Server::Stats stats = server_.stats();
  CHECK_EQ(stats.calls, 0u);
  CHECK_EQ(memory_.bytes(), 0u);
  CHECK_EQ(stats.request_bytes, 0u);
  CHECK_EQ(stats.response_bytes, 0u);

  etcd::GrpcClient client(connect());
  pb::StatusResponse status;
  const etcd::GrpcEnd end =
      cluster_.wait(client.call("/etcdserverpb.Maintenance/Status", pb::Empty(), status).promise());
  // The input may have turned access control on.
  CHECK(end.ok() || end.status == etcd::CallStatus(etcd::kNoUser), "{}", end.status.message);
}

std::vector<Record> to_records(std::string_view input) {
  std::vector<Record> records;
  while (input.size() >= kRecordHeadBytes && records.size() < kRecordsMax) {
    const auto byte = [&input](std::size_t at) { return static_cast<std::uint8_t>(input[at]); };
    const std::size_t length = byte(2) + 256u * byte(3);
    records.push_back({byte(0), byte(1), std::string(input.substr(kRecordHeadBytes, length))});
    input.remove_prefix(kRecordHeadBytes + records.back().content.size());
  }
  return records;
}

std::string to_input(const std::vector<Record>& records) {
  CHECK_LE(records.size(), kRecordsMax);
  std::string input;
  for (const Record& record : records) {
    const std::size_t length = record.content.size();
    input += {static_cast<char>(record.kind), static_cast<char>(record.detail),
              static_cast<char>(length), static_cast<char>(length >> 8)};
    input += record.content;
  }
  return input;
}

std::string framed(std::string_view message) {
  std::string bytes(1, '\0');
  for (const int shift : {24, 16, 8, 0}) bytes += static_cast<char>(message.size() >> shift);
  return bytes.append(message);
}

}  // namespace coord::fuzz
