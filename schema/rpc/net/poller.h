// The readiness of a loop's streams. They are in one edge-triggered epoll set, for which Asio waits
// as for one descriptor: Asio's own async_wait calls epoll_ctl for every wait. Loop thread only.
#pragma once

#include <asio/io_context.hpp>
#include <asio/posix/stream_descriptor.hpp>

namespace coord::rpc {

class Stream;

class Poller final {
 public:
  explicit Poller(asio::io_context& io);

  // Throws if the kernel refuses. Remove a descriptor before closing it: a forked child may have a
  // copy, which would keep it in the set.
  void add(int fd, Stream& stream);
  void remove(int fd);

  // Makes Asio run a handler when a stream has events.
  void arm();
  // If that handler has run, passes the events to Stream::on_events().
  void collect();

 private:
  asio::posix::stream_descriptor set_;
  bool armed_ = false;
};

}  // namespace coord::rpc
