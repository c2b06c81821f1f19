// The HTTP side of a member: the JSON API, health, metrics and the console. It translates requests
// into calls of the Cap'n Proto services, in-process, so both have the same limits and outcomes.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/task.h"
#include "service/api/endpoint.h"
#include "service/frontend/memory_budget.h"

namespace coord::service::http {

inline constexpr ProtocolProfile kProfile{.ignores_invalid_token = true, .direct_watches = true};

struct Options {
  // Names that a Host header may have, in lower case, besides localhost and IP addresses. "*."
  // at the start stands for one label.
  std::vector<std::string> hosts;
  RequestLimits limits;
  // Whether a request that no browser can have sent may have any other name too.
  bool programs_use_any_host = false;
  // Unless empty, the only names and addresses for requests without TLS, on every path.
  std::vector<std::string> plain_hosts = {};
  bool serves_api = true;  // otherwise only health and metrics
};

// One line of /readyz.
struct Check {
  std::string name;
  Status status;
};

class Exchange;
struct Response;

// Another API on the same connections, with its own routes, credentials and errors. Each connection
// has its own instance.
class Extension {
 public:
  virtual ~Extension() noexcept {}

  // Whether a request, whose head has been read, is for this API.
  virtual bool claims(const Exchange& exchange) const = 0;
  // As a route's handler, but it logs in and reads the body itself.
  virtual rpc::Task<Response> serve(Exchange& exchange) = 0;
};

// Whether the reader of the metrics may see the prefix of a quota.
using PrefixFilter = std::function<bool(std::string_view prefix)>;

struct Dependencies {
  Endpoint& endpoint;
  // The body of /metrics.
  std::function<std::string(const PrefixFilter&)> metrics;
  std::function<kj::Promise<std::vector<Check>>()> readiness;
  // What must follow a snapshot of that cluster, taken now, to make it a backup.
  std::function<std::string(ClusterId)> backup_label = [](ClusterId) { return std::string(); };
  // Optional. Called once for each connection.
  std::function<std::unique_ptr<Extension>(const ClientPeer&)> extension = {};
  // Optional. Like Options::hosts, but a renewal may change them.
  std::function<std::vector<std::string>()> certificate_hosts = {};
  // Zero until this member has joined one.
  std::function<ClusterId()> cluster = [] { return ClusterId(); };
  std::function<Index()> members_version = [] { return Index(); };  // as in schema::Header
};

enum class Routes { kAll, kMonitoring };

class Server final {
 public:
  Server(Options options, Dependencies dependencies, frontend::MemoryBudget& memory);
  ~Server();

  // Serves one connection until it closes. The promise must be dropped before the server.
  kj::Promise<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer, Routes routes);
  void set_limits(const RequestLimits& limits);
  // Whether a request is in progress or expected, other than for monitoring.
  bool is_in_use() const;

  struct Stats {
    std::uint64_t connections = 0;
    std::map<unsigned, std::uint64_t> responses;  // by status code
  };
  Stats stats() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service::http
