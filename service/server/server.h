// Starts and stops a Member with real ports and a real data directory.
//
// Loop thread.
#pragma once

#include <functional>
#include <memory>

#include "raft/base/result.h"
#include "schema/rpc/loop.h"
#include "service/settings/config.h"

namespace coord::service {

class Server {
 public:
  // Binds the ports, reads the certificates, opens the data directory and recovers from the log. A
  // joining member first contacts its cluster, running the loop while it waits. An error's message
  // is one line with the cause and, where possible, the next step.
  // With a cluster file it may wait without end, and kCancelled calls for a restart (applicant.h).
  //
  // `ended` is called when the member must leave its cluster (see LocalMembership::Handlers). The
  // caller must then shut the server down.
  static Result<std::unique_ptr<Server>> start(rpc::Loop& loop, const ServerConfig& given,
                                               std::function<void(const Error&)> ended);
  // Closes all connections and runs the loop until the applied state is on disk. Let the loop run a
  // few turns after shut_down() first, so that the responses are sent.
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Hands over leadership, sends the clients elsewhere and finishes their calls, within 2 s.
  // Waiters in etcd's locks may add 3 s. shut_down() must follow.
  kj::Promise<void> drain();
  // Stops accepting requests and answers the pending ones.
  void shut_down();
  // Runs the loop until the I/O threads have taken the last responses, for at most a second. The
  // destructor needs no such call, but a restart skips it.
  void flush_threads();

 private:
  class Impl;
  explicit Server(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
