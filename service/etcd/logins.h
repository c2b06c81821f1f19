// The logins of one connection. Loop thread.
//
// The services know one user for each of their connections, while etcd's clients send a token with
// each call. So a client's connection has one connection to the services for each token in use.
#pragma once

#include <capnp/capability.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/etcd/batcher.h"
#include "service/etcd/shared.h"

namespace coord::service::etcd {

// The services as one user. Calls share it, and it may outlive the client's connection.
class Login final {
 public:
  Login(Shared& shared, std::string token, schema::Services::Reader services);
  ~Login() noexcept;

  const std::string& token() const { return token_; }
  schema::Services::Reader services() const { return *services_; }
  Batcher& batcher() { return batcher_; }

 private:
  const std::string token_;
  kj::Own<schema::Services::Reader> services_;  // a copy: the reply's message has 8 KiB
  Batcher batcher_;
};
using LoginPtr = std::shared_ptr<Login>;

class Logins final {
 public:
  Logins(Shared& shared, ClientPeer peer);

  // Null if log_in() is needed.
  LoginPtr find(std::string_view token) const;
  // Without a token, the client certificate counts.
  rpc::Task<Result<LoginPtr>> log_in(std::string token);

 private:
  Shared& shared_;
  ClientPeer peer_;
  std::vector<LoginPtr> logins_;  // the oldest first
};

}  // namespace coord::service::etcd
