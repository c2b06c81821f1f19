// gRPC's framing: valid HTTP/2 with arbitrary headers and DATA, on a few streams at once.
//
// Each record of the input is a step of the client. Its detail selects the stream.
#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/fuzz/etcd_member.h"
#include "tests/fuzz/targets.h"
#include "tests/service/etcd/grpc_client.h"

namespace coord::fuzz {

namespace {

enum GrpcStep : std::uint8_t {
  kAddHeader,  // NAME=VALUE, for the next stream
  kOpen,       // the content is the path
  kWrite,
  kHalfClose,
  kCancel,
  kAdvanceTime,
  kGrpcSteps
};

// Returns the number of methods that succeeded.
std::size_t run_grpc_steps(std::string_view input) {
  EtcdMember member;
  {
    etcd::GrpcClient client(member.connect());
    std::array<std::unique_ptr<etcd::GrpcClient::Stream>, 4> streams;
    etcd::GrpcHeaders headers;
    for (const Record& record : to_records(input)) {
      auto& stream = streams[record.detail % streams.size()];
      switch (record.kind % kGrpcSteps) {
        case kAddHeader:
          if (const std::size_t at = record.content.find('='); at != std::string::npos) {
            headers.emplace_back(record.content.substr(0, at), record.content.substr(at + 1));
          }
          break;
        case kOpen:
          stream = client.open(record.content, std::exchange(headers, {}));
          break;
        case kWrite:
          if (stream) stream->write_bytes(record.content);
          break;
        case kHalfClose:
          if (stream) stream->half_close();
          break;
        case kCancel:
          stream.reset();
          break;
        case kAdvanceTime:
          member.settle();
          break;
      }
      member.cluster().scope().poll();
    }
    member.settle();
  }
  const std::size_t succeeded = member.succeeded().size();
  member.check_health();
  return succeeded;
}

std::vector<std::string> grpc_seeds() {
  const std::string put = framed(wire<pb::PutRequest>("key: 'a' value: 'b'"));
  const std::string watch = framed(wire<pb::WatchRequest>("create_request { key: 'a' }"));
  const std::string renewal = framed(wire<pb::LeaseRef>("ID: 7"));
  const std::vector<std::string> seeds = {
      to_input({{kAddHeader, 0, "grpc-timeout=500m"},
                {kAddHeader, 0, "content-type=application/grpc+proto"},
                {kAddHeader, 0, "grpc-encoding=identity"},
                {kOpen, 0, "/etcdserverpb.KV/Put"},
                {kWrite, 0, put.substr(0, 2)},
                {kWrite, 0, put.substr(2)},
                {kHalfClose, 0},
                {kAddHeader, 0, "token=coord_00"},
                {kAddHeader, 0, "authorization=Bearer x"},
                {kOpen, 1, "/etcdserverpb.KV/Range"},
                {kWrite, 1, framed(wire<pb::RangeRequest>("key: 'a'"))},
                {kHalfClose, 1},
                {kAdvanceTime, 0}}),
      to_input({{kAddHeader, 0, "hasleader=true"},
                {kOpen, 0, "/etcdserverpb.Watch/Watch"},
                {kWrite, 0, watch + watch + framed(wire<pb::WatchRequest>("progress_request {}"))},
                {kOpen, 1, "/etcdserverpb.Lease/LeaseKeepAlive"},
                {kWrite, 1, renewal + renewal.substr(0, 6)},
                {kAdvanceTime, 0},
                {kWrite, 1, renewal.substr(6)},
                {kHalfClose, 1},
                {kOpen, 2, "/etcdserverpb.KV/Put"},
                {kWrite, 2, put},
                {kHalfClose, 2},
                {kAdvanceTime, 0},
                {kCancel, 0}}),
  };
  for (const std::string& seed : seeds) CHECK_GT(run_grpc_steps(seed), 0u);
  return seeds;
}

}  // namespace

const Target grpc_target{[](std::string_view input) { run_grpc_steps(input); }, grpc_seeds};

}  // namespace coord::fuzz
