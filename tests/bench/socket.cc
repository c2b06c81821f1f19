#include "tests/bench/socket.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace coord::bench {

namespace {

// Long enough for the compaction of millions of keys.
constexpr std::chrono::minutes kSilenceMax{5};

bool bind_to(int socket, const std::string& source) {
  const int on = 1;
  ::setsockopt(socket, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  return ::inet_pton(AF_INET, source.c_str(), &address.sin_addr) == 1 &&
         ::bind(socket, reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0;
}

int connect_to(const Route& route) {
  const std::string& endpoint = route.endpoint;
  const std::size_t colon = endpoint.rfind(':');
  if (colon == std::string::npos) fail(endpoint + " is not HOST:PORT");
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (const int code = ::getaddrinfo(endpoint.substr(0, colon).c_str(),
                                     endpoint.substr(colon + 1).c_str(), &hints, &found);
      code != 0) {
    fail(endpoint + ": " + ::gai_strerror(code));
  }
  const int socket = ::socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (socket < 0 || (!route.source.empty() && !bind_to(socket, route.source)) ||
      (::connect(socket, found->ai_addr, found->ai_addrlen) != 0 && errno != EINPROGRESS)) {
    fail("cannot connect to " + endpoint + ": " + std::strerror(errno));
  }
  ::freeaddrinfo(found);
  const int on = 1;
  ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
  return socket;
}

}  // namespace

void fail(const std::string& message) {
  std::fprintf(stderr, "%s: %s\n", program_invocation_short_name, message.c_str());
  std::exit(1);
}

Loop::Loop() : epoll_(::epoll_create1(EPOLL_CLOEXEC)), buffer_(256 * 1024) {
  std::signal(SIGPIPE, SIG_IGN);  // OpenSSL sends with write()
  if (rlimit files{}; ::getrlimit(RLIMIT_NOFILE, &files) == 0) {
    files.rlim_cur = files.rlim_max;
    ::setrlimit(RLIMIT_NOFILE, &files);
  }
}

Loop::~Loop() {
  ::close(epoll_);
}

void Loop::turn(std::chrono::milliseconds wait) {
  using std::chrono::milliseconds;
  while (!flushes_.empty()) {
    for (Socket* socket : std::exchange(flushes_, {})) socket->flush();
  }
  if (!timers_.empty()) {
    const auto left = std::chrono::ceil<milliseconds>(timers_.begin()->first - Clock::now());
    wait = std::clamp(left, milliseconds(0), wait);
  }
  std::array<epoll_event, 256> events;  // NOLINT: epoll_wait fills it
  const int ready = ::epoll_wait(epoll_, events.data(), static_cast<int>(events.size()),
                                 static_cast<int>(wait.count()));
  if (ready < 0 && errno != EINTR) fail(std::string("epoll_wait: ") + std::strerror(errno));
  for (int i = 0; i < ready; ++i) {
    Socket& socket = *static_cast<Socket*>(events[i].data.ptr);
    socket.flush_due_ = true;
    if (events[i].events != EPOLLOUT) socket.receive();
    socket.flush();
  }
  const Clock::time_point now = Clock::now();
  if (ready > 0) received_at_ = now;
  if (now - received_at_ > kSilenceMax) fail("no answer for 5 minutes");
  while (!timers_.empty() && timers_.begin()->first <= now) {
    timers_.extract(timers_.begin()).mapped()();
  }
}

void Loop::run_until(Clock::time_point end) {
  at(end, [] {});
  while (Clock::now() < end) turn();
}

Socket::Socket(Loop& loop, const Route& route)
    : loop_(loop), descriptor_(connect_to(route)), endpoint_(route.endpoint) {
  if (route.tls != nullptr) tls_.emplace(*route.tls, descriptor_);
  watch(EPOLL_CTL_ADD);
}

Socket::~Socket() {
  std::erase(loop_.flushes_, this);
  tls_.reset();
  if (descriptor_ >= 0) ::close(descriptor_);
}

void Socket::flush_soon() {
  if (!std::exchange(flush_due_, true)) loop_.flushes_.push_back(this);
}

void Socket::receive() {
  std::vector<char>& buffer = loop_.buffer_;
  do {
    const ssize_t size =
        tls_ ? tls_->receive(buffer) : ::recv(descriptor_, buffer.data(), buffer.size(), 0);
    if (size < 0 && errno == EAGAIN) return;
    if (size == 0) return lose("the server closed the connection");
    if (size < 0) return lose(std::strerror(errno));
    deliver({buffer.data(), static_cast<std::size_t>(size)});
  } while (tls_ && tls_->has_input());
}

void Socket::deliver(std::string_view input) {
  if (!partial_.empty()) input = partial_.append(input);
  for (std::size_t used = 0; !input.empty() && (used = consume(input)) != 0;) {
    input.remove_prefix(used);
  }
  partial_ = std::string(input);
}

void Socket::flush() {
  produce();
  flush_due_ = false;
  if (unsent_.empty() || descriptor_ < 0) return;
  const ssize_t sent =
      tls_ ? tls_->send(unsent_) : ::send(descriptor_, unsent_.data(), unsent_.size(), 0);
  if (sent < 0 && errno != EAGAIN) return lose(std::strerror(errno));
  if (sent > 0) unsent_.erase(0, static_cast<std::size_t>(sent));
  const bool blocked = !unsent_.empty() && !(tls_ && tls_->awaits_input());
  if (std::exchange(blocked_, blocked) != blocked) watch(EPOLL_CTL_MOD);
}

void Socket::watch(int operation) {
  epoll_event event{.events = EPOLLIN, .data = {.ptr = this}};
  if (blocked_) event.events |= EPOLLOUT;
  if (::epoll_ctl(loop_.epoll_, operation, descriptor_, &event) != 0) {
    fail(std::string("epoll_ctl: ") + std::strerror(errno));
  }
}

void Socket::lose(const char* reason) {
  if (!on_lost_) fail(endpoint_ + ": " + reason);
  tls_.reset();
  ::close(std::exchange(descriptor_, -1));
  on_lost_();
}

}  // namespace coord::bench
