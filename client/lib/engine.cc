#include "client/lib/engine.h"

#include <pthread.h>
#include <time.h>
#include <unistd.h>

#include <random>

#include "client/lib/signals_blocked.h"
#include "schema/rpc/net/network.h"

namespace coord::internal {
namespace {

// Incremented in the child after each fork().
std::atomic<unsigned> forks{0};

unsigned current_generation() {
  static const int watching = pthread_atfork(nullptr, nullptr, [] { ++forks; });
  (void)watching;
  return forks.load(std::memory_order_relaxed);
}

std::uint64_t random_number() {
  struct Seeded {
    unsigned generation = 0;
    std::optional<std::mt19937_64> generator;
  };
  thread_local Seeded own;
  // Reseed after fork(), or the child would generate the same lease ids as its parent.
  if (!own.generator.has_value() || own.generation != current_generation()) {
    std::random_device device;
    std::seed_seq seed{device(), device(), device(), device()};
    own = {current_generation(), std::mt19937_64(seed)};
  }
  return (*own.generator)();
}

std::string host_name() {
  char name[256] = {};
  return ::gethostname(name, sizeof(name) - 1) == 0 ? name : "";
}

std::string program_name() {
  char path[4096] = {};
  const ssize_t size = ::readlink("/proc/self/exe", path, sizeof(path) - 1);
  if (size <= 0) return "client";
  const std::string_view whole(path, static_cast<std::size_t>(size));
  return std::string(whole.substr(whole.rfind('/') + 1));
}

}  // namespace

EnginePtr Engine::start(ClientOptions options) {
  if (options.name.empty()) options.name = program_name();
  auto engine = std::make_shared<Engine>();
  engine->generation_ = current_generation();
  engine->clock_ = rpc::Loop::boot_clock;
  engine->random_ = random_number;
  engine->rereads_credentials_ =
      !options.password_file.empty() || !options.token_updates_file.empty() ||
      (!options.tls.cert_file.empty() && options.password.empty() && options.token.empty());
  SignalsBlocked blocked;
  // The thread keeps the engine alive until it exits.
  engine->thread_ = std::thread([engine, options = std::move(options)]() mutable {
    engine->io_thread_ = std::this_thread::get_id();
    engine->run(std::move(options));
  });
  return engine;
}

EnginePtr Engine::attach(Environment environment, ClientOptions options) {
  auto engine = std::make_shared<Engine>();
  engine->generation_ = current_generation();
  engine->clock_ = environment.clock;
  engine->random_ = environment.random;
  engine->attached_ = true;
  engine->core_.emplace(std::move(environment), std::move(options), std::weak_ptr<Engine>(engine));
  return engine;
}

void Engine::detach() {
  stop();
  attached_ = false;
  stopped_ = true;
  core_.reset();
}

Engine::~Engine() {
  // If the thread is still joinable, it dropped the last reference itself and cannot be joined.
  if (thread_.joinable()) thread_.detach();
}

void Engine::run(ClientOptions options) {
  rpc::Loop loop;
  const bool administrative = options.administrative;
  kj::Own<kj::Network> rotating = rpc::rotating_network(loop, random_());
  kj::Network& network = options.stay ? *rotating : loop.network();
  core_.emplace(Environment{.network = network,
                            .timer = loop.timer(),
                            .clock = clock_,
                            .random = random_,
                            .host = host_name(),
                            .pid = static_cast<std::uint32_t>(::getpid()),
                            .administrative = administrative},
                std::move(options), weak_from_this());
  bool woken = false;
  {
    std::lock_guard lock(mutex_);
    loop_ = &loop;
    woken = woken_;
  }
  if (woken) wake(&loop);
  loop.run();
  {
    std::lock_guard lock(mutex_);
    loop_ = nullptr;
  }
  core_.reset();
  watchdog_.stop();
}

void Engine::enforce_deadline(const std::shared_ptr<LiveLock>& hold) {
  if (io_thread_.load() == std::thread::id() || forked() || hold->is_watched.load()) return;
  if (!hold->is_watched.exchange(true)) watchdog_.watch(hold);
}

bool Engine::forked() const {
  return generation_ != forks.load(std::memory_order_relaxed);
}

void Engine::submit(std::unique_ptr<Job> job) {
  if (forked()) {
    return job->abandon(make_error(ErrorCode::kInvalidArgument,
                                   "this Client was created before fork() and works only in the "
                                   "parent process: create a new one in the child"));
  }
  // Submitted from a handler: skip the inbox, so that the job is sent in this turn.
  if (attached_ || (on_io_thread() && loop_ != nullptr)) return core_->submit(std::move(job));
  rpc::Loop* sleeping = nullptr;
  {
    std::lock_guard lock(mutex_);
    if (!stopped_) {
      inbox_.push(std::exchange(job, nullptr));
      sleeping = note_work();
    }
  }
  if (job) return job->abandon(client_closed());
  wake(sleeping);
}

rpc::Loop* Engine::note_work() {
  return std::exchange(woken_, true) ? nullptr : loop_;
}

void Engine::wake(rpc::Loop* loop) {
  if (loop != nullptr) loop->post([this] { fetch(); });
}

void Engine::fetch() {
  std::unique_lock lock(mutex_);
  JobList jobs = std::move(inbox_);
  woken_ = false;
  const bool stopping = stopped_;
  lock.unlock();
  core_->submit(std::move(jobs));
  // No lock needed: loop_ does not change until the loop has stopped.
  if (stopping) core_->close([this] { loop_->stop(); });
}

bool Engine::on_io_thread() const {
  return std::this_thread::get_id() == io_thread_.load();
}

bool Engine::may_pass(ErrorCode code, bool accepted) {
  using enum ErrorCode;
  if (code == kTls || code == kUnsupported || code == kInternal) return accepted;
  if (code == kUnauthenticated) return accepted && rereads_credentials_;
  if (code == kCancelled) {
    const std::lock_guard lock(mutex_);
    return !stopped_;
  }
  return is_transient(code) || code == kSessionExpired || code == kLeaseNotFound ||
         code == kLockCancelled || code == kStorageFull || code == kReplyDiscarded ||
         code == kCompacted;
}

void Engine::stop() {
  if (forked()) return;
  if (attached_) return core_->close([] {});
  // State that the watch callbacks use may be destroyed together with the client.
  if (on_io_thread() && loop_ != nullptr) core_->watches().disable_callbacks();
  rpc::Loop* sleeping = nullptr;
  {
    std::lock_guard lock(mutex_);
    if (stopped_) return;
    stopped_ = true;
    sleeping = note_work();
  }
  wake(sleeping);
  if (!thread_.joinable()) return;
  if (on_io_thread()) {
    thread_.detach();
  } else {
    thread_.join();
  }
}

}  // namespace coord::internal
