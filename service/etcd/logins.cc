#include "service/etcd/logins.h"

#include <capnp/message.h>

#include <algorithm>
#include <utility>

#include "schema/codec.h"

namespace coord::service::etcd {

namespace {

constexpr milliseconds kRenewalRetryMax{5000};

bool is_stranger(schema::Login::Reader login) {
  return login.getEnabled() && login.getUser().size() == 0;
}

}  // namespace

// --- Login ---------------------------------------------------------------------------------------

Login::Login(Shared& shared, schema::Coord::LoginResults::Reader reply)
    : shared_(shared), services_(capnp::clone(reply.getServices())), batcher_(shared, reply) {
  schedule_renewal(reply.getLogin());
}

Login::~Login() noexcept {}

rpc::Task<void> Login::keep_alive() {
  while (renew_at_) {
    const Instant now = shared_.now();
    if (now >= *renew_at_) {
      renew_at_ = now + renewal_retry_;
      // Detached, because a client may make every call on a connection of its own.
      shared_.detach(renew(shared_from_this()));
    }
    co_await shared_.timer().afterDelay(to_kj(*renew_at_ - now));
  }
}

rpc::Task<void> Login::renew(std::shared_ptr<Login> login) {
  const auto reply = co_await login->services().getAuth().renewRequest().send();
  if (!reply.hasFailure()) {
    login->schedule_renewal(reply.getLogin());
  } else if (decode(reply.getFailure()).code == ErrorCode::kUnauthenticated) {
    login->renew_at_.reset();
  }
}

void Login::schedule_renewal(schema::Login::Reader login) {
  if (login.getTtlMs() == 0) return renew_at_.reset();
  const milliseconds left(login.getTtlMs());
  const milliseconds full(login.getFullTtlMs());
  renew_at_ = shared_.now() + left - full / 2;
  renewal_retry_ = std::clamp(full / 8, milliseconds(1), kRenewalRetryMax);
}

// --- Logins --------------------------------------------------------------------------------------

Logins::Logins(Shared& shared, ClientPeer peer) : shared_(shared), peer_(std::move(peer)) {
  peer_.profile = kProfile;
  peer_.shared_slot = std::make_shared<ClientPeer::WeakSlot>();
}

Logins::~Logins() noexcept {}

LoginPtr Logins::find(const std::string& token) {
  const auto found = logins_.find(token);
  if (found == logins_.end()) return nullptr;
  found->second.last_use = ++uses_;
  return found->second.login;
}

kj::Promise<Result<LoginPtr>> Logins::log_in(const std::string& token) {
  auto found = attempts_.find(token);
  if (found == attempts_.end()) {
    drop_unused();
    if (logins_.size() + attempts_.size() >= kMax) {
      return Result<LoginPtr>(
          make_error(ErrorCode::kOverloaded, "this connection uses {} tokens at once", kMax));
    }
    found = attempts_.emplace(token, attempt(token).promise().fork()).first;
  }
  return found->second.addBranch();
}

rpc::Task<LoginReply> Logins::create_token(std::string_view user, std::string_view password) {
  auto request = login_request(/*with_certificate=*/false);
  auto account = request.initCredentials().initPassword();
  account.setUser(to_text(std::string(user)));
  account.setPassword(to_data(password));
  auto reply = co_await request.send();
  if (!reply.hasFailure()) slot_ = peer_.shared_slot->lock();
  co_return kj::mv(reply);
}

Logins::LoginRequest Logins::login_request(bool with_certificate) {
  ClientPeer peer = peer_;
  if (!with_certificate) {
    peer.certificate_name.clear();
    peer.member_certificate = false;
  }
  auto request = shared_.endpoint.connect(std::move(peer)).loginRequest(capnp::MessageSize{64, 0});
  request.initClient().setName("etcd");
  return request;
}

// Runs to its end even if the calls that wait for it are cancelled.
rpc::Task<Result<LoginPtr>> Logins::attempt(std::string token) {
  auto request = login_request(token != kNoCredentials);
  if (!token.empty() && token != kNoCredentials) request.initCredentials().setToken(to_text(token));
  Result<LoginPtr> login = shutting_down();
  try {
    const auto reply = co_await request.send();
    login = accept(token, reply);
  } catch (const kj::Exception&) {
    // The services cancel their calls only when the member stops.
  }
  attempts_.erase(token);
  co_return login;
}

Result<LoginPtr> Logins::accept(const std::string& token,
                                schema::Coord::LoginResults::Reader reply) {
  if (reply.hasFailure()) return decode(reply.getFailure());
  auto login = std::make_shared<Login>(shared_, reply);
  // A stranger logs in for each call, so that the connection is admitted and counted as soon as
  // access control is disabled.
  if (is_stranger(reply.getLogin())) return login;
  slot_ = peer_.shared_slot->lock();
  logins_[token] = {.login = login, .last_use = ++uses_};
  return login;
}

// Drops the least recently used. Two for each new login, so that the table shrinks after a peak.
void Logins::drop_unused() {
  const auto rank = [](const auto& entry) {
    return std::pair(entry.second.login.use_count() > 1, entry.second.last_use);
  };
  for (int dropped = 0; dropped < 2 && logins_.size() >= kKept; ++dropped) {
    const auto oldest = std::ranges::min_element(logins_, {}, rank);
    if (oldest->second.login.use_count() > 1) return;
    logins_.erase(oldest);
  }
}

}  // namespace coord::service::etcd
