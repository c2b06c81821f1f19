#include "service/frontend/logins.h"

#include <capnp/message.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <utility>

#include "schema/codec.h"

namespace coord::frontend {

namespace {

constexpr milliseconds kRenewalRetryMax{5000};
// For renewing and revoking an own token. Without a quorum, it is left to expire.
constexpr std::uint32_t kOwnTokenDeadlineMs = 1000;

bool is_anonymous(schema::Login::Reader login) {
  return login.getEnabled() && login.getUser().size() == 0;
}

}  // namespace

Status set_token(std::string_view token, schema::Credentials::Builder out) {
  token.copy(out.initToken(list_size(token.size())).begin(), token.size());
  return Status::success();
}

// --- Login ---------------------------------------------------------------------------------------

Login::Login(Context& context, const LoginPolicy& policy, schema::Coord::LoginResults::Reader reply,
             std::string_view own_token, const service::ClientPeer& peer,
             std::shared_ptr<service::DirectCalls> direct)
    : context_(context),
      own_token_(own_token),
      renews_by_use_(has_own_token() || policy.renews_client_tokens),
      has_user_(reply.getLogin().getUser().size() > 0),
      needs_user_(is_anonymous(reply.getLogin())),
      services_(capnp::clone(reply.getServices())),
      direct_(std::move(direct)),
      batcher_(context, direct_.get(), reply, peer.address) {
  schedule_renewal(reply.getLogin());
}

Login::~Login() noexcept {}

rpc::Task<void> Login::keep_alive() {
  while (expires()) {
    renew_if_due();
    co_await context_.timer().afterDelay(to_kj(*renew_at_ - context_.now()));
  }
}

void Login::renew_if_due() {
  const Instant now = context_.now();
  if (!renew_at_ || now < *renew_at_) return;
  renew_at_ = now + renewal_retry_;
  // Detached, because a client may make every request on a connection of its own.
  context_.detach(renew(shared_from_this()));
}

rpc::Task<void> Login::renew(std::shared_ptr<Login> login) {
  auto request = login->services().getAuth().renewRequest();
  if (login->has_own_token()) request.setDeadlineMs(kOwnTokenDeadlineMs);
  const auto reply = co_await request.send();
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
  renew_at_ = context_.now() + left - full / 2;
  renewal_retry_ = std::clamp(full / 8, milliseconds(1), kRenewalRetryMax);
  // A new request has the password, so it need not depend on a renewal.
  if (has_own_token() && stale_at_ != Instant::min()) stale_at_ = renew_at_;
}

// --- Logins --------------------------------------------------------------------------------------

std::size_t Logins::ByCredentials::operator()(std::string_view text) const {
  return std::hash<std::string_view>()(text);
}

bool Logins::ByCredentials::operator()(std::string_view a, std::string_view b) const {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

Logins::Logins(Context& context, const LoginPolicy& policy, service::ClientPeer peer)
    : context_(context), policy_(policy), peer_(std::move(peer)) {
  peer_.profile = policy.profile;
  if (policy.concurrent) peer_.shared_slot = std::make_shared<service::ClientPeer::WeakSlot>();
}

Logins::~Logins() noexcept {}

LoginPtr Logins::find(std::string_view credentials, std::string_view client_name) {
  Kept* kept = look_up(credentials);
  if (kept == nullptr || kept->client_name != client_name || kept->login->is_stale())
    return nullptr;
  kept->last_use = ++uses_;
  return kept->login;
}

kj::Promise<Result<LoginPtr>> Logins::log_in(std::string_view credentials, LoginFor purpose,
                                             std::string_view client_name) {
  // A renewal must not share the refusal of another call, nor that call its admission.
  std::string key = purpose == LoginFor::kHolder ? "r" : "-";
  key.append(credentials);
  KJ_DEFER(service::wipe(key.data(), key.size()));
  auto found = attempts_.find(std::string_view(key));
  if (found == attempts_.end()) {
    drop_unused();
    if (logins_.size() + attempts_.size() >= kMax) {
      return Result<LoginPtr>(
          make_overload(ErrorCause::kLogins, {}, "this connection uses {} tokens at once", kMax));
    }
    auto started = attempt(service::Secret(key), purpose, std::string(client_name)).promise();
    found = attempts_.emplace(Key{service::Secret(key)}, started.fork()).first;
  }
  return found->second.addBranch();
}

rpc::Task<LoginReply> Logins::create_token(std::string_view user, std::string_view password,
                                           LoginFor purpose, std::string_view client_name) {
  auto request = login_request(purpose, client_name, /*with_certificate=*/false);
  auto account = request.initCredentials().initPassword();
  account.setUser(to_text(std::string(user)));
  account.setPassword(to_data(password));
  if (!policy_.concurrent) co_await release();
  auto reply = co_await request.send();
  if (policy_.concurrent && !reply.hasFailure()) slot_ = peer_.shared_slot->lock();
  co_return kj::mv(reply);
}

rpc::Task<void> Logins::release() {
  while (!logins_.empty()) {
    const LoginPtr login = logins_.extract(logins_.begin()).mapped().login;
    if (!login->has_own_token()) continue;
    auto request = login->services().getAuth().logoutRequest();
    request.setDeadlineMs(kOwnTokenDeadlineMs);
    co_await request.send();
  }
}

Logins::Kept* Logins::look_up(std::string_view credentials) {
  // A single entry may hold a password, so not even its hash may affect the time taken.
  if (logins_.size() == 1) {
    auto& [key, kept] = *logins_.begin();
    return ByCredentials()(key, credentials) ? &kept : nullptr;
  }
  const auto found = logins_.find(credentials);
  return found == logins_.end() ? nullptr : &found->second;
}

Logins::LoginRequest Logins::login_request(LoginFor purpose, std::string_view client_name,
                                           bool with_certificate,
                                           std::shared_ptr<service::DirectCalls>* direct) {
  if (policy_.concurrent || !connection_) {
    service::ClientPeer peer = peer_;
    peer.direct = &direct_;
    if (policy_.concurrent && !with_certificate) {
      peer.certificate_name.clear();
      peer.certificate_uris.clear();
      peer.member_certificate = false;
    }
    connection_ = context_.endpoint.connect(std::move(peer));
  }
  auto request = connection_->loginRequest(capnp::MessageSize{64, 0});
  if (direct != nullptr) *direct = direct_;
  if (policy_.concurrent) {
    connection_.reset();
    direct_.reset();
  }
  const std::string name(client_name.empty() ? policy_.client_name : client_name);
  request.initClient().setName(to_text(name));
  request.getClient().setRenewing(purpose == LoginFor::kHolder);
  return request;
}

// Runs to its end even if the requests that wait for it are cancelled. `credentials` is its key in
// `attempts_`.
rpc::Task<Result<LoginPtr>> Logins::attempt(service::Secret credentials, LoginFor purpose,
                                            std::string client_name) {
  Result<LoginPtr> login = service::shutting_down();
  try {
    login = co_await send_login(credentials.view().substr(1), purpose, client_name).promise();
  } catch (const kj::Exception&) {
    // The services cancel their calls only when the member stops.
  }
  attempts_.erase(attempts_.find(credentials.view()));
  co_return login;
}

rpc::Task<Result<LoginPtr>> Logins::send_login(std::string_view credentials, LoginFor purpose,
                                               std::string_view client_name) {
  std::shared_ptr<service::DirectCalls> direct;
  auto request = login_request(purpose, client_name, credentials != kNoCredentials, &direct);
  service::Secret own_token;
  Status readable;
  if (const Kept* kept = look_up(credentials);
      kept != nullptr && kept->login->has_own_token() && !kept->login->is_stale()) {
    // Only the client's name has changed, so the password need not be hashed again.
    kept->login->invalidate();
    own_token = service::Secret(kept->login->own_token_.view());
    readable = set_token(own_token.view(), request.initCredentials());
  } else {
    // A failed login leaves the services with the previous user, who must not serve this request.
    if (!policy_.concurrent) co_await release();
    if (!credentials.empty() && credentials != kNoCredentials) {
      readable = policy_.parse(credentials, request.initCredentials());
      if (!readable.ok()) request.initCredentials().setToken("");
    }
  }
  const auto reply = co_await request.send();
  if (reply.hasFailure()) {
    const Error error = decode(reply.getFailure());
    co_return error.code == ErrorCode::kUnauthenticated && !readable.ok() ? readable.error()
                                                                          : error;
  }

  const std::string_view created = view(reply.getLogin().getToken());
  auto login = std::make_shared<Login>(context_, policy_, reply,
                                       created.empty() ? own_token.view() : created, peer_,
                                       std::move(direct));
  if (policy_.concurrent) {
    // An anonymous client logs in for each request, so that its connection is admitted and counted
    // as soon as access control is disabled.
    if (is_anonymous(reply.getLogin())) co_return login;
    slot_ = peer_.shared_slot->lock();
    if (slot_ == nullptr) co_return login;  // likewise, as soon as the quotas have room
  }
  logins_[Key{service::Secret(credentials)}] = {login, std::string(client_name), ++uses_};
  co_return login;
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

}  // namespace coord::frontend
