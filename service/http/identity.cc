#include "service/http/identity.h"

#include <capnp/message.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <utility>

#include "raft/base/ascii.h"
#include "schema/codec.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

// Without a quorum, a token is left to expire.
constexpr std::uint32_t kTokenCallDeadlineMs = 1000;

void wipe(std::string& secret) {
  OPENSSL_cleanse(secret.data(), secret.size());
  secret.clear();
}

Status read_credentials(std::string_view authorization, schema::Credentials::Builder out) {
  const std::string_view scheme = take_until(authorization, ' ');
  const std::string_view value = trim(authorization);
  if (equals_ignoring_case(scheme, "Bearer") && !value.empty()) {
    value.copy(out.initToken(static_cast<unsigned>(value.size())).begin(), value.size());
    return Status::success();
  }
  auto pair = equals_ignoring_case(scheme, "Basic") ? from_base64(value) : std::nullopt;
  if (!pair || pair->find(':') == std::string::npos) {
    return make_error(ErrorCode::kUnauthenticated,
                      "the Authorization header must be Bearer TOKEN, or Basic with USER:PASSWORD "
                      "in base64");
  }
  std::string_view password = *pair;
  auto account = out.initPassword();
  account.setUser(to_text(std::string(take_until(password, ':'))));
  account.setPassword(to_data(password));
  wipe(*pair);
  return Status::success();
}

}  // namespace

std::string_view client_name(const Request& request) {
  const std::string_view agent = request.header(Header::kUserAgent).value_or("");
  const std::string_view product = agent.substr(0, agent.find_first_of("/ "));
  // Pages of other origins have been refused by now.
  if (product == "Mozilla" &&
      (request.header(Header::kOrigin) || request.header(Header::kReferer) ||
       request.header(Header::kSecFetchSite) == "same-origin")) {
    return "console";
  }
  constexpr std::size_t kNameBytesMax = 64;
  return product.empty() ? "http" : product.substr(0, kNameBytesMax);
}

Identity::Identity(std::function<schema::Coord::Client()> connect, kj::Timer& timer)
    : connect_(std::move(connect)), timer_(timer) {}

Identity::~Identity() noexcept {
  if (authorization_) wipe(*authorization_);
  wipe(own_token_);
}

bool Identity::is_current(const Request& request) const {
  return current_ && has_authorization_of(request) && name_ == client_name(request) &&
         !renewal_due();
}

rpc::Task<Status> Identity::log_in(const Request& request) {
  const auto authorization = request.header(Header::kAuthorization);
  // If only the client's name has changed, the password need not be hashed again.
  const bool reuse_token =
      current_ && !own_token_.empty() && has_authorization_of(request) && !renewal_due();
  if (!reuse_token) co_await release();
  // A failed login leaves the services with the previous user, who must not serve this request.
  current_ = false;

  auto call = login_request(request);
  Status readable;
  if (reuse_token) {
    call.initCredentials().setToken(to_text(own_token_));
  } else if (authorization) {
    readable = read_credentials(*authorization, call.initCredentials());
    // Another scheme counts as an invalid token, which is ignored while access control is off.
    if (!readable.ok()) call.initCredentials().setToken("");
  }
  auto reply = co_await call.send();
  if (reply.hasFailure()) {
    const Error error = decode(reply.getFailure());
    if (!readable.ok() && error.code == ErrorCode::kUnauthenticated) co_return readable;
    co_return error;
  }

  if (reply.getLogin().getToken().size() != 0) {
    own_token_ = view(reply.getLogin().getToken());
    schedule_renewal(reply.getLogin().getTtlMs());
  }
  if (authorization_) wipe(*authorization_);
  authorization_ = authorization;
  name_ = client_name(request);
  services_ = capnp::clone(reply.getServices());
  current_ = true;
  co_return Status::success();
}

rpc::Task<Identity::LoginReply> Identity::create_token(const Request& request, std::string user,
                                                       std::string password) {
  co_await release();
  auto call = login_request(request);
  auto account = call.initCredentials().initPassword();
  account.setUser(to_text(user));
  account.setPassword(to_data(password));
  wipe(password);
  auto reply = co_await call.send();
  co_return kj::mv(reply);
}

rpc::Task<void> Identity::keep_alive() {
  if (!renewal_due()) co_return;
  auto call = services().getAuth().renewRequest();
  call.setDeadlineMs(kTokenCallDeadlineMs);
  const auto reply = co_await call.send();
  if (!reply.hasFailure()) schedule_renewal(reply.getLogin().getTtlMs());
}

rpc::Task<void> Identity::release() {
  current_ = false;
  if (own_token_.empty()) co_return;
  wipe(own_token_);
  auto call = services().getAuth().logoutRequest();
  call.setDeadlineMs(kTokenCallDeadlineMs);
  co_await call.send();
}

Identity::LoginRequest Identity::login_request(const Request& request) {
  if (!coord_) coord_.emplace(connect_());
  auto call = coord_->loginRequest(capnp::MessageSize{64, 0});
  call.initClient().setName(to_text(std::string(client_name(request))));
  return call;
}

// In constant time: behind a proxy, the previous header is another user's.
bool Identity::has_authorization_of(const Request& request) const {
  const auto header = request.header(Header::kAuthorization);
  if (!header || !authorization_) return !header && !authorization_;
  return header->size() == authorization_->size() &&
         CRYPTO_memcmp(header->data(), authorization_->data(), header->size()) == 0;
}

kj::Duration Identity::wait_allowed(kj::Duration limit) const {
  return own_token_.empty() ? limit : std::min(limit, renew_at_ - timer_.now());
}

bool Identity::renewal_due() const {
  return !own_token_.empty() && timer_.now() >= renew_at_;
}

void Identity::schedule_renewal(std::uint64_t ttl_ms) {
  renew_at_ = timer_.now() + static_cast<std::int64_t>(ttl_ms / 2) * kj::MILLISECONDS;
}

}  // namespace coord::service::http
