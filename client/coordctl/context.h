// Context: what every command gets, namely the global flags, the client and the output.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/coordctl/console.h"
#include "client/coordctl/json.h"
#include "coord/client.h"
#include "raft/base/error.h"

namespace coord::ctl {

struct Globals {
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  milliseconds timeout{5000};
  bool json = false;
  // The program that the command runs and its arguments, verbatim. Empty: none.
  std::vector<std::string> program;
};

class Context final {
 public:
  explicit Context(Globals globals) : globals_(std::move(globals)), out_(globals_.json) {}

  const Globals& globals() const { return globals_; }
  const Printer& out() const { return out_; }
  // Creates the client on first use; later calls ignore `session_ttl`.
  Client& client(milliseconds session_ttl = milliseconds(10'000));
  // Cancels outstanding operations; no client callback runs after this returns.
  void close_client() { client_.reset(); }
  // COORDCTL_ENDPOINTS for a child process, so that a nested coordctl uses the same cluster.
  std::pair<std::string, std::string> endpoints_variable() const;

 private:
  Globals globals_;
  Printer out_;
  std::optional<Client> client_;
};

// The fields that `get` and `watch` print.
Json::Object json_of(const KeyValue& record);

}  // namespace coord::ctl
