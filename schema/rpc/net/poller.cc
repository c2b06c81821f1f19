#include "schema/rpc/net/poller.h"

#include <sys/epoll.h>

#include <array>
#include <cerrno>
#include <system_error>
#include <utility>

#include "schema/rpc/net/stream.h"

namespace coord::rpc {

namespace {

constexpr int kEventsPerCall = 1024;
// A turn takes all events, because a member's may be the last. The limit only ends a turn in which
// they arrive as fast as they are taken.
constexpr int kCallsPerTurnMax = 64;

int open_epoll_set() {
  const int set = ::epoll_create1(EPOLL_CLOEXEC);
  if (set < 0) throw std::system_error(errno, std::generic_category(), "epoll_create1");
  return set;
}

}  // namespace

Poller::Poller(asio::io_context& io) : set_(io, open_epoll_set()) {}

void Poller::add(int fd, Stream& stream) {
  epoll_event event{EPOLLIN | EPOLLOUT | EPOLLPRI | EPOLLRDHUP | EPOLLET, {.ptr = &stream}};
  require_success("epoll_ctl", ::epoll_ctl(set_.native_handle(), EPOLL_CTL_ADD, fd, &event));
}

void Poller::remove(int fd) {
  ::epoll_ctl(set_.native_handle(), EPOLL_CTL_DEL, fd, nullptr);
}

void Poller::arm() {
  if (std::exchange(armed_, true)) return;
  set_.async_wait(asio::posix::stream_descriptor::wait_read,
                  [this](const asio::error_code&) { armed_ = false; });
}

void Poller::collect() {
  if (armed_) return;
  std::array<epoll_event, kEventsPerCall> events;
  for (int calls = 0; calls < kCallsPerTurnMax; ++calls) {
    const int count = ::epoll_wait(set_.native_handle(), events.data(), kEventsPerCall, 0);
    for (int i = 0; i < count; ++i) {
      static_cast<Stream*>(events[i].data.ptr)->on_events(events[i].events);
    }
    if (count < kEventsPerCall) return;
  }
}

}  // namespace coord::rpc
