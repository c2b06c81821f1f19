#include "service/etcd/logins.h"

#include <capnp/message.h>

#include <utility>

#include "service/api/codec.h"

namespace coord::service::etcd {

namespace {

constexpr std::size_t kLoginsKept = 8;

}  // namespace

Login::Login(Shared& shared, std::string token, schema::Services::Reader services)
    : token_(std::move(token)),
      services_(capnp::clone(services)),
      batcher_(shared, services.getKv()) {}

Login::~Login() noexcept {}

Logins::Logins(Shared& shared, ClientPeer peer) : shared_(shared), peer_(std::move(peer)) {
  peer_.etcd = true;
}

LoginPtr Logins::find(std::string_view token) const {
  for (const LoginPtr& login : logins_) {
    if (login->token() == token) return login;
  }
  return nullptr;
}

rpc::Task<Result<LoginPtr>> Logins::log_in(std::string token) {
  auto call = shared_.dependencies.connect(peer_).loginRequest(capnp::MessageSize{64, 0});
  call.initClient().setName("etcd");
  if (!token.empty()) call.initCredentials().setToken(to_text(token));
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  if (reply.getHeader().getRevision() > 0) shared_.begun = true;
  if (LoginPtr other = find(token)) co_return other;
  if (logins_.size() == kLoginsKept) logins_.erase(logins_.begin());
  logins_.push_back(std::make_shared<Login>(shared_, std::move(token), reply.getServices()));
  co_return logins_.back();
}

}  // namespace coord::service::etcd
