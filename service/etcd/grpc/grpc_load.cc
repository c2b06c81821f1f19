#include "service/etcd/grpc/grpc_load.h"

#include <algorithm>
#include <utility>

#include "raft/base/limits.h"
#include "service/etcd/grpc/http2_session.h"

namespace coord::service::etcd {

namespace {

constexpr std::size_t kBacklogBytesMax = 4 * limits::kMiB;
// A response counts for no more than this, so that a huge one does not hold up small reads.
constexpr std::size_t kBacklogBytesPerCallMax = 1 * limits::kMiB;

// One connection must not take all turns.
std::size_t large_request_bytes_max(const frontend::MemoryBudget& memory) {
  return std::min(8 * limits::kMiB, memory.bytes_max() / 16);
}

}  // namespace

ServerLoad::ServerLoad(const frontend::MemoryBudget& budget, std::size_t calls_limit)
    : memory(budget), calls_max(calls_limit), ended(all_methods().size() + 1) {
  traffic.methods.resize(all_methods().size());
}

GrpcTraffic::OfMethod& ServerLoad::traffic_of(const Method& method) {
  return traffic.methods[static_cast<std::size_t>(&method - all_methods().data())];
}

void ServerLoad::count_end(const Method* method, Code code) {
  auto& row = method == nullptr ? ended.back()
                                : ended[static_cast<std::size_t>(method - all_methods().data())];
  ++row[static_cast<std::size_t>(code)];
}

ConnectionLoad::ConnectionLoad(ServerLoad& all, PoolHolderPtr client)
    : server(all), holder(std::move(client)), large_requests(large_request_bytes_max(all.memory)) {}

bool ConnectionLoad::make_room_for_call(const Method& method) const {
  // At the limit of streams, a client queues its calls without an error. So long-lived calls stop
  // short of it, and leave room for those that end soon.
  constexpr std::size_t kLongLivedCallsMax = 30'000;
  static_assert(kLongLivedCallsMax < Http2Session::kStreamsMax);
  if (calls > kLongLivedCallsMax && method.is_long_lived()) return false;
  return server.calls < server.calls_max || holder->total(Pool::kCalls) < server.calls_max ||
         holder->make_room(Pool::kCalls);
}

bool ConnectionLoad::has_room_for_request() const {
  return server.memory.has_room() || request_bytes_ <= server.memory.bytes_max() / 32;
}

bool ConnectionLoad::holds_one_window() const {
  return request_bytes_ <= Http2Session::kInitialWindowBytes * 3 / 2;
}

void ConnectionLoad::update(Share& share, Holding now) {
  const Share next{
      .request_bytes = now.request_bytes,
      .response_bytes = now.response_bytes,
      .backlog_bytes = now.unary ? std::min(now.response_bytes, kBacklogBytesPerCallMax) : 0};
  server.request_bytes += next.request_bytes - share.request_bytes;
  server.response_bytes += next.response_bytes - share.response_bytes;
  request_bytes_ += next.request_bytes - share.request_bytes;
  backlog_bytes_ += next.backlog_bytes - share.backlog_bytes;
  share = next;
  if (backlog_bytes_ <= kBacklogBytesMax) backlog_taken_.notify();
}

kj::Maybe<kj::Promise<void>> ConnectionLoad::backlog() {
  if (backlog_bytes_ <= kBacklogBytesMax) return nullptr;
  return backlog_taken_.wait();
}

}  // namespace coord::service::etcd
