// The bytes of one connection of ZooKeeper's protocol, through the front end to a member's tree.
#include <kj/async-io.h>
#include <kj/debug.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "service/state/tree/nodes.h"
#include "service/zookeeper/requests.h"
#include "service/zookeeper/server.h"
#include "tests/fuzz/targets.h"
#include "tests/service/api/cluster.h"

namespace coord::fuzz {

namespace {

namespace zk = service::zookeeper;

// Aborts unless each record agrees with the node's data and children.
std::uint64_t count_whole_nodes(const service::Nodes& nodes, const std::string& path) {
  const auto node = nodes.find(path);
  CHECK(node && service::is_valid_path(path), "{}", path);
  CHECK_EQ(nodes.data(path, *node).size(), node->data_bytes);
  std::vector<std::string> children;
  nodes.visit_children(path, "", [&](std::string_view name) {
    children.push_back(service::descendants_prefix(path).append(name));
    return true;
  });
  CHECK_EQ(children.size(), node->children);
  std::uint64_t count = 1;
  for (const std::string& child : children) count += count_whole_nodes(nodes, child);
  return count;
}

// Returns the number of requests that were answered.
std::uint64_t send_packets(std::string_view input) {
  if (input.empty()) return 0;
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  service::TestCluster cluster(1);
  service::TestMember& member = cluster.leader();
  frontend::MemoryBudget memory(cluster.timer(), 64 * limits::kMiB);
  zk::Server server({}, {.endpoint = member.api().endpoint, .random = [] { return 14; }}, memory);
  auto pipe = kj::newTwoWayPipe();
  kj::AsyncIoStream& stream = *pipe.ends[1];
  auto serving =
      server.serve(kj::mv(pipe.ends[0]), {.address = "127.0.0.1:2"}).eagerlyEvaluate(nullptr);
  const auto writing = stream.write(input.data(), input.size())
                           .then([&stream] { stream.shutdownWrite(); })
                           .eagerlyEvaluate([](kj::Exception&&) {});
  const auto output = cluster.wait(stream.readAllBytes());
  cluster.wait(kj::mv(serving));

  zk::JuteReader packets({output.asChars().begin(), output.size()});
  while (!packets.rest().empty()) packets.buffer();
  CHECK(packets.ok(), "the output ends within a packet");
  CHECK_EQ(memory.bytes(), 0u);
  CHECK_EQ(count_whole_nodes(member.state().nodes(), "/"), member.state().nodes().count());
  return server.stats().traffic.answered;
}

std::string jute_int(std::int32_t number) {
  std::string bytes;
  zk::JuteWriter(bytes).int32(number);
  return bytes;
}

std::string jute_text(std::string_view text) {
  return jute_int(static_cast<std::int32_t>(text.size())).append(text);
}

struct Packet {
  zk::Op op;
  std::string body = {};
};

std::string multi_body(const std::vector<Packet>& operations) {
  std::string bytes;
  zk::JuteWriter out(bytes);
  for (const auto& [op, body] : operations) {
    out.int32(static_cast<std::int32_t>(op)).boolean(false).int32(-1).raw(body);
  }
  out.int32(-1).boolean(true).int32(-1);
  return bytes;
}

std::string session_with(const std::vector<Packet>& requests) {
  std::string handshake;
  zk::JuteWriter(handshake).int32(0).int64(0).int32(30'000).int64(0).string(std::string(16, '\0'));
  std::string input = jute_text(handshake);
  for (const auto& [op, body] : requests) {
    input += jute_text(jute_int(1) + jute_int(static_cast<std::int32_t>(op)) + body);
  }
  CHECK_EQ(send_packets(input), requests.size());
  return input;
}

std::vector<std::string> zookeeper_seeds() {
  using enum zk::Op;
  const auto acl = [](std::string_view scheme, std::string_view id) {
    return jute_int(1) + jute_int(31) + jute_text(scheme) + jute_text(id);
  };
  const std::string a = jute_text("/a");
  const std::string child = jute_text("/a/\xc3\xa9");
  const std::string content = jute_text("data") + acl("world", "anyone");
  const std::string any = jute_int(-1);
  const std::string zero = jute_int(0);
  const std::string paths = jute_int(2) + a + child;
  const Packet create{kCreate, a + content + zero};
  const Packet set{kSetData, a + jute_text("new") + any};
  const Packet remove{kDelete, a + any};
  const Packet get{kGetData, a + '\1'};
  const Packet list{kGetChildren, a + '\1'};
  return {session_with({{kExists, a + '\1'}, create, get, set, list, remove, {kSync, a}}),
          session_with({create,
                        {kCreate2, child + content + jute_int(3)},
                        {kGetEphemerals, a},
                        {kGetChildren2, a + '\1'},
                        {kGetAllChildrenNumber, a},
                        {kCloseSession}}),
          session_with({{kMulti, multi_body({create, {kCheck, a + zero}, remove, create, set})},
                        {kMultiRead, multi_body({get, list})}}),
          session_with({{kAuth, zero + jute_text("digest") + jute_text("user")},
                        create,
                        {kSetAcl, a + acl("auth", "") + any},
                        {kGetAcl, a},
                        {kSetAcl, a + acl("ip", "127.0.0.0/8") + any},
                        get,
                        {kWhoAmI}}),
          session_with({{kAddWatch, a + jute_int(1)},
                        {kCreateContainer, a + content + jute_int(4)},
                        {kCreateTtl, child + content + jute_int(5) + zero + jute_int(1)},
                        {kSetWatches2, zero + zero + paths + paths + paths + paths + paths},
                        {kCheckWatches, a + jute_int(3)},
                        {kRemoveWatches, a + jute_int(5)}})};
}

}  // namespace

const Target zookeeper_target{[](std::string_view input) { send_packets(input); }, zookeeper_seeds};

}  // namespace coord::fuzz
