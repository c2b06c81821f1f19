#include "schema/rpc/net/resolver.h"

#include <kj/exception.h>
#include <netdb.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <deque>
#include <map>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>

namespace coord::rpc {

namespace {

Resolver::Answer ask_system(const std::string& host) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const int error = ::getaddrinfo(host.c_str(), nullptr, &hints, &found);
  if (error == EAI_SYSTEM) return {{}, std::generic_category().message(errno)};
  if (error != 0) return {{}, ::gai_strerror(error)};
  Resolver::Answer answer;
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    answer.addresses.push_back(SocketAddress::from(each->ai_addr, each->ai_addrlen));
  }
  ::freeaddrinfo(found);
  return answer;
}

}  // namespace

// State shared between the resolver's threads and the waiters.
class Resolver::Shared : public std::enable_shared_from_this<Shared> {
 public:
  Shared(LookUp look_up, std::size_t threads_max)
      : look_up_(std::move(look_up)), threads_max_(threads_max) {}

  void ask(const std::string& host, Waiter& waiter);
  // When it returns, no thread refers to the waiter any more.
  void forget(const std::string& host, Waiter& waiter);

 private:
  // Thread body: resolves names until the queue is empty.
  void work();
  // Requires the mutex.
  void notify_waiters(const std::string& host, Answer answer);

  const LookUp look_up_;
  const std::size_t threads_max_;

  std::mutex mutex_;  // guards what follows
  // The waiters, possibly none, of each name that is queued or being resolved.
  std::map<std::string, std::vector<Waiter*>> asked_;
  std::deque<std::string> queue_;
  std::size_t threads_ = 0;
};

// A promise of resolve(). Loop thread only, except deliver().
class Resolver::Waiter {
 public:
  Waiter(kj::PromiseFulfiller<std::vector<SocketAddress>>& fulfiller,
         std::shared_ptr<Shared> shared, Loop::Impl& loop, const HostAndPort& where)
      : fulfiller_(fulfiller),
        shared_(std::move(shared)),
        loop_(loop),
        where_(where),
        self_(std::make_shared<Waiter*>(this)) {
    shared_->ask(where_.host, *this);
  }
  ~Waiter() {
    shared_->forget(where_.host, *this);
    *self_ = nullptr;
  }
  Waiter(const Waiter&) = delete;

  // Runs on a resolver thread with the mutex held, which keeps this waiter and the loop alive.
  void deliver(std::shared_ptr<const Answer> answer) {
    loop_.post([self = self_, answer = std::move(answer)] {
      if (*self != nullptr) (*self)->finish(*answer);
    });
  }

 private:
  void finish(const Answer& answer) {
    if (answer.addresses.empty()) {
      return fulfiller_.reject(kj::Exception(
          kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
          kj::str("cannot resolve '", where_.host.c_str(), "': ", answer.failure.c_str())));
    }
    std::vector<SocketAddress> addresses = answer.addresses;
    for (SocketAddress& address : addresses) address.set_port(where_.port);
    fulfiller_.fulfill(std::move(addresses));
  }

  kj::PromiseFulfiller<std::vector<SocketAddress>>& fulfiller_;
  const std::shared_ptr<Shared> shared_;
  Loop::Impl& loop_;
  const HostAndPort where_;
  const std::shared_ptr<Waiter*> self_;  // null once the waiter is destroyed
};

void Resolver::Shared::ask(const std::string& host, Waiter& waiter) {
  const std::lock_guard lock(mutex_);
  const auto [entry, is_new] = asked_.try_emplace(host);
  entry->second.push_back(&waiter);
  if (!is_new) return;
  queue_.push_back(host);
  if (threads_ == threads_max_) return;
  try {
    std::thread([self = shared_from_this()] { self->work(); }).detach();
    ++threads_;
  } catch (const std::system_error& error) {
    // If another thread is running, it will resolve the name. Otherwise fail now.
    if (threads_ > 0) return;
    queue_.clear();
    notify_waiters(host, {{}, std::string("cannot start a thread: ") + error.what()});
  }
}

void Resolver::Shared::forget(const std::string& host, Waiter& waiter) {
  const std::lock_guard lock(mutex_);
  const auto entry = asked_.find(host);
  if (entry != asked_.end()) std::erase(entry->second, &waiter);
}

void Resolver::Shared::work() {
  std::unique_lock lock(mutex_);
  while (!queue_.empty()) {
    const std::string host = std::move(queue_.front());
    queue_.pop_front();
    if (asked_[host].empty()) {
      asked_.erase(host);
      continue;
    }
    lock.unlock();
    Answer answer = look_up_(host);
    lock.lock();
    notify_waiters(host, std::move(answer));
  }
  --threads_;
}

void Resolver::Shared::notify_waiters(const std::string& host, Answer answer) {
  const auto shared = std::make_shared<const Answer>(std::move(answer));
  const auto entry = asked_.extract(host);
  for (Waiter* waiter : entry.mapped()) waiter->deliver(shared);
}

Resolver::Resolver(LookUp look_up, std::size_t threads_max)
    : shared_(std::make_shared<Shared>(std::move(look_up), threads_max)) {}

Resolver& Resolver::of_process() {
  struct Instance {
    pid_t process;
    Instance* parents;
    Resolver resolver;
  };
  // Never destroyed: loops in static objects may still need it. A forked child creates its own,
  // because it inherits the parent's pending names but not its threads.
  static std::atomic<Instance*> newest = nullptr;
  Instance* instance = newest.load();
  while (instance == nullptr || instance->process != ::getpid()) {
    auto* own = new Instance{::getpid(), instance, Resolver(ask_system)};
    if (newest.compare_exchange_strong(instance, own)) return own->resolver;
    delete own;
  }
  return instance->resolver;
}

kj::Promise<std::vector<SocketAddress>> Resolver::resolve(Loop::Impl& loop,
                                                          const HostAndPort& where) {
  return kj::newAdaptedPromise<std::vector<SocketAddress>, Waiter>(shared_, loop, where);
}

}  // namespace coord::rpc
