#include "service/etcd/grpc/grpc_load.h"

#include <algorithm>

#include "raft/base/limits.h"

namespace coord::service::etcd {

namespace {

constexpr std::size_t kBacklogBytesMax = 4 * limits::kMiB;
// A response counts for no more than this, so that a huge one does not hold up small reads.
constexpr std::size_t kBacklogBytesPerCallMax = 1 * limits::kMiB;

}  // namespace

ServerLoad::ServerLoad(Capacity given)
    : capacity(given), large_requests(given.request_bytes / 4), ended(all_methods().size() + 1) {}

void ServerLoad::count_end(const Method* method, Code code) {
  auto& row = method == nullptr ? ended.back()
                                : ended[static_cast<std::size_t>(method - all_methods().data())];
  ++row[static_cast<std::size_t>(code)];
}

ConnectionLoad::ConnectionLoad(ServerLoad& all)
    : server(all), large_requests(all.capacity.request_bytes / 16) {}

bool ConnectionLoad::has_room_for_call() const {
  constexpr std::size_t kModestCallsMax = 256;
  const bool modest = logged_in && calls <= kModestCallsMax;
  return server.calls <= server.capacity.calls / (modest ? 1 : 2);
}

bool ConnectionLoad::has_room_for_request() const {
  const std::size_t capacity = server.capacity.request_bytes;
  const bool modest = logged_in && request_bytes_ <= capacity / 16;
  return server.request_bytes <= capacity / (modest ? 1 : 2);
}

bool ConnectionLoad::requests_crowded() const {
  return server.request_bytes > server.capacity.request_bytes / 2 || large_requests.contended() ||
         server.large_requests.contended();
}

void ConnectionLoad::update(Share& share, Holding now) {
  const Share next{
      .request_bytes = now.request_bytes,
      .response_bytes = now.response_bytes,
      .backlog_bytes = now.unary ? std::min(now.response_bytes, kBacklogBytesPerCallMax) : 0};
  if (next.response_bytes > share.response_bytes &&
      server.response_bytes > server.response_bytes_ceiling()) {
    server.above_ceiling.notify();
  }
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
