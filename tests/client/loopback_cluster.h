// A Cluster (cluster.h) on loopback sockets and in real time, with its own thread, for clients in
// other threads or processes.
#pragma once

#include <deque>
#include <functional>
#include <future>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "schema/rpc/loop.h"
#include "schema/rpc/net/network.h"
#include "tests/client/cluster.h"

namespace coord::scripted {

class LoopbackCluster {
 public:
  explicit LoopbackCluster(const ClusterOptions& options = {})
      : thread_([this, options](const std::stop_token& stop) { run(options, stop); }) {
    with([](Cluster&) {});
  }

  // Of the initial voters.
  const std::vector<std::string>& endpoints() const { return endpoints_; }

  // Runs `work` on the cluster's thread and waits for it.
  void with(std::function<void(Cluster&)> work) {
    std::unique_lock lock(mutex_);
    std::future<void> done = jobs_.emplace_back(std::move(work)).get_future();
    lock.unlock();
    done.get();
  }

 private:
  using Jobs = std::deque<std::packaged_task<void(Cluster&)>>;

  void run(const ClusterOptions& options, const std::stop_token& stop) {
    kj::TimerImpl timer(kj::origin<kj::TimePoint>());
    rpc::Loop loop;
    std::vector<kj::Own<kj::ConnectionReceiver>> receivers;
    for (std::size_t i = 0; i < options.servers; ++i) {
      auto listener = rpc::listen(loop, "127.0.0.1:0");
      endpoints_.push_back("127.0.0.1:" + std::to_string(listener->port));
      receivers.push_back(kj::mv(listener->receiver));
    }
    Cluster cluster({timer, loop.wait_scope()}, loop.timer(), endpoints_, options);
    endpoints_.resize(options.voters);
    std::vector<kj::Promise<void>> accepting;
    for (std::size_t i = 0; i < options.servers; ++i) {
      accepting.push_back(accept(*receivers[i], cluster, i).eagerlyEvaluate(nullptr));
    }
    // Jobs run the loop themselves, so they cannot be posted to it.
    while (!stop.stop_requested()) {
      const Instant begin = rpc::Loop::clock();
      loop.timer().afterDelay(1 * kj::MILLISECONDS).wait(loop.wait_scope());
      cluster.run(rpc::Loop::clock() - begin);
      for (auto& job : take_jobs()) job(cluster);
    }
  }

  Jobs take_jobs() {
    const std::lock_guard lock(mutex_);
    return std::exchange(jobs_, {});
  }

  static kj::Promise<void> accept(kj::ConnectionReceiver& receiver, Cluster& cluster,
                                  std::size_t index) {
    return receiver.accept().then([&, index](kj::Own<kj::AsyncIoStream> stream) {
      cluster.connect(cluster.port(index).address, kj::mv(stream));
      return accept(receiver, cluster, index);
    });
  }

  std::vector<std::string> endpoints_;
  std::mutex mutex_;
  Jobs jobs_;
  std::jthread thread_;
};

}  // namespace coord::scripted
