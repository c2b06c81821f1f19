// Coord.login: authenticates the client by a password, a signed token, a token or a certificate.
#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/printable.h"
#include "schema/identity.h"
#include "schema/login_certificate.h"
#include "schema/rpc/net/socket_address.h"
#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/connection.h"
#include "service/api/tree/hub.h"
#include "service/api/users/certificate_logins.h"
#include "service/auth/issuers.h"
#include "service/state/access/access_control.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

constexpr std::string_view kByCertificate = "certificate";
constexpr milliseconds kTokenCommitTimeout{2000};
// In the write window. The rest of a login costs the loop as much as a few small writes.
constexpr std::size_t kTokenCommitBytes = 2 * limits::kKiB;

// The result of a login. The first four are as in Caller.
struct LoginIdentity {
  std::string user = {};
  std::string token_hash = {};
  std::string password_hash = {};
  bool knows_password = false;
  Secret new_token = Secret();
  bool awaits_user = false;  // `user` is a certificate's name, and does not exist yet
  Index password_set_at = {};
  bool by_default = false;  // as in Caller
  bool needs_token = false;
  IdentityProof proof = {};  // these two as in Caller
  std::string certificate = {};
};

struct LoginCredentials {
  schema::Credentials::Which kind = schema::Credentials::NONE;
  std::string user = {};
  Secret secret = Secret();
  TokenKind token_kind = TokenKind::kFull;  // to create for a password
};

std::string host_of(const ClientPeer& peer) {
  return std::string(rpc::split_port(peer.address).host);
}

// The client chooses the name, so it is shortened and kept to plain ASCII.
std::string program_of(capnp::Text::Reader name) {
  constexpr std::size_t kNameBytesMax = 40;
  std::string plain(name.cStr(), std::min(name.size(), kNameBytesMax));
  std::ranges::replace_if(
      plain, [](char c) { return c < ' ' || c > '~' || c == '(' || c == ')'; }, '?');
  return plain;
}

// "billing (10.0.0.7)"
std::string author_of(const std::string& program, const std::string& host) {
  return program.empty() ? fmt::format("({})", host) : fmt::format("{} ({})", program, host);
}

bool has_certificate_names(const ClientPeer& peer) {
  return !peer.certificate_name.empty() || !peer.certificate_uris.empty();
}

// Several URI names are ambiguous, and one with '#' could pose as a signed token's identity. Nor
// may one pose as a principal.
const UserRecord* user_of_uri(const State& state, const ClientPeer& peer) {
  const std::vector<std::string>& uris = peer.certificate_uris;
  if (uris.size() != 1 || uris[0].contains('#')) return nullptr;
  if (uris[0].starts_with(kSaslIdentityPrefix)) return nullptr;
  return state.access().user_with(uris[0]);
}

std::string why_no_uri_user(const Context& api, const ClientPeer& peer) {
  const std::vector<std::string>& uris = peer.certificate_uris;
  if (uris.empty() || user_of_uri(api.deps.state, peer) != nullptr) return {};
  if (uris.size() > 1) return "the client certificate has several URI names, and so no identity";
  return fmt::format("the client certificate's URI name {:?} is no user's identity", uris[0]);
}

CallerPtr make_caller(const ApiConnection& connection, const LoginIdentity& identity) {
  const bool anonymous = identity.user.empty();
  auto caller = std::make_shared<Caller>();
  caller->address = connection.peer.address;
  const bool known = !anonymous && !identity.awaits_user;
  caller->author = known ? identity.user : connection.anonymous_author;
  if (identity.by_default) caller->author = author_of(identity.user, host_of(connection.peer));
  caller->by_default = identity.by_default;
  caller->account = known ? "user " + identity.user : host_of(connection.peer);
  caller->user = identity.user;
  caller->token_hash = identity.token_hash;
  caller->password_hash = identity.password_hash;
  caller->knows_password = identity.knows_password;
  caller->member_certificate = connection.peer.member_certificate;
  caller->is_exposed = connection.peer.is_exposed;
  caller->program = connection.program;
  caller->pid = connection.pid;
  caller->link = std::static_pointer_cast<MeteredLink>(connection.peer.link);
  caller->holder = connection.peer.holder;
  caller->proof = identity.proof;
  caller->certificate = identity.certificate;
  if (anonymous) caller->why_anonymous = why_no_uri_user(connection.api, connection.peer);
  capnp::MallocMessageBuilder message(64);
  auto origin = message.initRoot<schema::Origin>();
  origin.setAuthor(to_text(caller->author));
  origin.setAddress(to_text(caller->address));
  origin.setEtcd(connection.peer.profile.etcd);
  if (const auto* feed = TreeConnection::of(connection.peer)) feed->encode_ids(origin);
  if (!anonymous) origin.setUser(to_text(caller->user));
  if (!caller->token_hash.empty()) {
    origin.setTokenHash(to_data(caller->token_hash));
  } else if (!identity.proof.added_at.is_zero()) {
    origin.setTokenHash(to_data(identity_reference(identity.proof.added_at)));
  }
  if (!identity.certificate.empty()) origin.setCertificate(to_data(identity.certificate));
  caller->origin = capnp::clone(origin.asReader());
  return caller;
}

LoginCredentials take_credentials(schema::Credentials::Reader given) {
  LoginCredentials credentials{.kind = given.which()};
  if (given.isToken()) credentials.secret = take_secret(view(given.getToken()));
  if (given.isPassword()) {
    // Too long a name stays too long, and so matches no user.
    credentials.user =
        view(given.getPassword().getUser()).substr(0, limits::kAccountNameBytesMax + 1);
    credentials.secret = take_secret(view(given.getPassword().getPassword()));
    if (given.getLimited()) credentials.token_kind = TokenKind::kLimited;
  }
  return credentials;
}

Status end_with_certificate(const ApiConnection& connection, const LoginIdentity& identity) {
  MeteredLink& link = *connection.caller->link;
  // A name that awaits its user becomes a login without another call.
  link.ends_with_certificate = [&state = connection.api.deps.state, user = identity.user,
                                exists = !identity.awaits_user] {
    return exists || state.access().user(user) != nullptr;
  };
  if (!link.certificate_expired || identity.awaits_user) return Status::success();
  if (link.is_listed()) link.close->fulfill();
  return make_error(ErrorCode::kUnauthenticated, "the client certificate has expired");
}

rpc::Task<Status> by_certificate(Context& api, const ApiConnection& connection,
                                 LoginIdentity& identity) {
  const ClientPeer& peer = connection.peer;
  const std::string& name = peer.certificate_name;
  const std::string reference =
      peer.certificate == nullptr
          ? std::string()
          : certificate_reference(peer.certificate->fingerprint, peer.certificate->issued_ms);
  const auto exists = [&] { return api.deps.state.access().user(name) != nullptr; };
  const auto by_name = [&] {
    return api.deps.state.access().authenticate({.user = name, .certificate = reference});
  };
  if (user_of_uri(api.deps.state, peer) == nullptr && !by_name().ok() &&
      !api.gate.is_certainly_off()) {
    const Status current = co_await api.gate.catch_up();
    if (!current.ok() && api.gate.enabled() && !peer.member_certificate) co_return current;
  }
  if (const UserRecord* user = user_of_uri(api.deps.state, peer)) {
    identity.user = user->name;
    identity.proof.added_at = user->identities.at(peer.certificate_uris[0]);
    co_return end_with_certificate(connection, identity);
  }
  // Such a certificate may only secure the connection, for health checks or for a password.
  if (name.empty()) co_return Status::success();
  identity.awaits_user = !exists() && peer.profile.keeps_certificate_name && !api.gate.enabled() &&
                         name.size() <= limits::kAccountNameBytesMax;
  const Status named = by_name();
  if (named.ok() || identity.awaits_user) {
    identity.user = name;
    identity.certificate = reference;
    co_return end_with_certificate(connection, identity);
  }
  if (!api.gate.enabled() || peer.member_certificate) co_return Status::success();
  if (exists()) co_return named;
  co_return make_error(ErrorCode::kUnauthenticated,
                       "the client certificate is for {}, but there is no such user{}{}",
                       printable(name), peer.certificate_uris.empty() ? "" : "; ",
                       why_no_uri_user(api, peer))
      .because(ErrorCause::kCertificateOfNoUser);
}

// A new file reaches the members at different times. Clients try another after this error.
std::optional<Error> key_is_elsewhere(const Context& api, std::uint64_t key) {
  if (api.issuers->has_trusted(key)) return std::nullopt;  // it was removed on purpose
  for (const auto& [member, report] : api.peer_table.members()) {
    if (!std::ranges::contains(report.signing_keys, key)) continue;
    return make_error(ErrorCode::kNoQuorum,
                      "this member's jwt-issuers lack the key of the signed token, but {} has it",
                      api.name_of(member));
  }
  return std::nullopt;
}

Status find_token(const Context& api, const std::string& hash, LoginIdentity& identity) {
  const AccessControl& access = api.deps.state.access();
  const TokenRecord* token = access.token(hash);
  if (token == nullptr || token->expires_ms <= api.deps.clock.wall_ms()) {
    return make_error(ErrorCode::kUnauthenticated,
                      "the token is unknown or has expired: log in again")
        .because(ErrorCause::kInvalidToken);
  }
  if (token->ends_ms != 0) {
    if (auto elsewhere = key_is_elsewhere(api, token->signer)) return *std::move(elsewhere);
    identity.proof = {token->password_set_at, token->signer, token->ends_ms};
    const Status proven = api.gate.check_login({.user = token->user, .proof = identity.proof});
    if (!proven.ok()) return Error(proven.error()).because(ErrorCause::kInvalidToken);
  }
  identity.user = token->user;
  identity.token_hash = hash;
  return Status::success();
}

// Not throttled: tokens cannot be guessed, and a whole fleet's may expire at once.
rpc::Task<Status> by_token(Context& api, const Secret& token, LoginIdentity& identity) {
  const Result<std::string> hash = hash_token(token.view());
  if (!hash) co_return hash.error();
  identity.knows_password = kind_of_token(token.view()) == TokenKind::kFull;
  if (find_token(api, *hash, identity).ok()) co_return Status::success();
  const Status current = co_await api.gate.catch_up();
  const Status found = find_token(api, *hash, identity);
  co_return found.ok() || current.ok() ? found : current;
}

// See ProtocolProfile::ignores_invalid_token.
rpc::Task<Status> by_optional_token(Context& api, const Secret& token, LoginIdentity& identity) {
  const Status status = co_await by_token(api, token, identity);
  if (status.ok() || !is_refusal(status.error()) || api.gate.enabled()) co_return status;
  identity = {};
  co_return Status::success();
}

// If the token cannot be committed, the login goes on without one.
rpc::Task<Status> add_token(Context& api, const ApiConnection& connection, TokenKind kind,
                            LoginIdentity& identity) {
  const Instant deadline = api.deps.clock.now() + kTokenCommitTimeout;
  WriteWindow::Permit permit(api.scheduler.window(),
                             {.bytes = kTokenCommitBytes, .sender = identity.user});
  const Status granted = co_await api.scheduler.await_grant(permit, deadline);
  if (!granted.ok()) co_return Status::success();
  LoginIdentity next{.user = identity.user,
                     .knows_password = identity.knows_password,
                     .new_token = make_token(api.deps.random, kind),
                     .proof = identity.proof};
  next.token_hash = *hash_token(next.new_token.view());
  const CallerPtr caller = make_caller(connection, next);
  capnp::MallocMessageBuilder message(64);
  auto command = message.initRoot<schema::AuthCommand>();
  command.initAddToken().setTtlMs(token_ttl_ms(api));
  command.getAddToken().setPasswordHash(to_data(identity.password_hash));
  command.getAddToken().setIdentityAddedAt(identity.proof.added_at.value());
  command.getAddToken().setEndsMs(identity.proof.ends_ms);
  command.getAddToken().setSigner(identity.proof.signer);
  if (const std::string hash = api.passwords.replacement_of(identity.password_hash);
      !hash.empty()) {
    command.getAddToken().setNewPasswordHash(to_data(hash));
    command.getAddToken().setPasswordSetAt(identity.password_set_at.value());
  }
  const AuthCommitted committed =
      co_await commit_auth(api, command.asReader(), *caller->origin, deadline);
  permit.finish();
  if (committed.status.ok()) {
    permit.measure();
    identity = std::move(next);
  }
  if (!committed.status.ok() && is_refusal(committed.status.error())) co_return committed.status;
  co_return Status::success();
}

// Clients take a wrong password as final. A member that is cut off may have missed a new user or
// password, so it sends them to another.
Error mismatch(const Status& barrier, std::string_view of_jwt) {
  if (barrier.ok())
    return make_error(ErrorCode::kUnauthenticated, "wrong user name or password{}{}",
                      of_jwt.empty() ? "" : ": the signed token ", of_jwt)
        .because(ErrorCause::kWrongPassword);
  Error error = barrier.error();
  error.message =
      "the user name or password is wrong, or newer than this member's state: " + error.message;
  return error;
}

// An unknown user, a user without a password and a wrong password all take the same steps.
rpc::Task<Status> match_password(Context& api, const ApiConnection& connection,
                                 LoginCredentials& credentials, Error if_wrong,
                                 LoginIdentity& identity) {
  const UserRecord* user = api.deps.state.access().user(credentials.user);
  const std::string hash = user == nullptr ? "" : user->password_hash;
  if (user != nullptr) identity.password_set_at = user->password_set_at;

  const std::string host = host_of(connection.peer);
  const auto attempt = api.throttle.admit({.user = credentials.user, .host = host});
  if (!attempt) co_return attempt.error();
  auto verification = api.passwords.verify(credentials.user, hash, std::move(credentials.secret));
  if (verification.is_new_guess) api.throttle.charge(*attempt);
  const Result<bool> matches = co_await kj::mv(verification.matches);
  if (!matches) co_return matches.error();
  if (!*matches) co_return if_wrong;
  if (verification.is_new_guess) api.throttle.refund(*attempt);

  identity.user = credentials.user;
  identity.password_hash = hash;
  identity.knows_password = credentials.token_kind == TokenKind::kFull;
  co_return Status::success();
}

// Not throttled: signatures cannot be guessed, and a whole fleet's tokens may expire at once. Text
// that is refused as a token may still be the user's password.
rpc::Task<Status> match_jwt(Context& api, const ApiConnection& connection,
                            LoginCredentials& credentials, Status barrier,
                            LoginIdentity& identity) {
  Result<JwtVerdict> verdict = co_await api.issuers->verify(Secret(credentials.secret.view()));
  if (!verdict) co_return verdict.error();
  const UserRecord* user = api.deps.state.access().user(credentials.user);
  const bool is_bound = user != nullptr && user->identities.contains(verdict->identity);
  if (verdict->refusal.empty() && is_bound) {
    identity.user = user->name;
    identity.proof = {user->identities.at(verdict->identity), verdict->signer, verdict->ends_ms};
    credentials.token_kind = TokenKind::kLimited;
    co_return Status::success();
  }
  if (verdict->refusal.empty()) {
    verdict->refusal =
        fmt::format("has the issuer and subject {:?}, which is no identity of this user",
                    verdict->identity.substr(0, kIdentityBytesMax));
  }
  const Error refusal =
      key_is_elsewhere(api, verdict->missing_key).value_or(mismatch(barrier, verdict->refusal));
  // Made-up tokens take the steps of a wrong password, so that they reveal no user.
  const bool is_token = is_bound || verdict->signer != 0;
  if (credentials.secret.view().size() > Passwords::kPasswordBytesMax ||
      (is_token && (user == nullptr || user->password_hash.empty()))) {
    co_return refusal;
  }
  co_return co_await match_password(api, connection, credentials, refusal, identity);
}

rpc::Task<Status> by_password(Context& api, const ApiConnection& connection,
                              LoginCredentials& credentials, LoginIdentity& identity) {
  if (api.gate.is_certainly_off()) co_return Status::success();
  const Status current = co_await api.gate.catch_up();
  if (!current.ok() && current.error().code != ErrorCode::kNoQuorum) co_return current;
  const bool can_issue_token = current.ok() && api.gate.enabled();
  if (connection.peer.profile.password_only_gets_token && !can_issue_token) co_return current;
  if (api.deps.state.access().user(credentials.user) == nullptr && !api.gate.enabled())
    co_return Status::success();
  identity.needs_token = current.ok();
  auto matching =
      looks_like_jwt(credentials.secret.view())
          ? match_jwt(api, connection, credentials, current, identity)
          : match_password(api, connection, credentials, mismatch(current, {}), identity);
  co_return co_await std::move(matching);
}

// For a client without a login. Returns `otherwise` if the port's default user cannot serve.
rpc::Task<Status> by_default(Context& api, const std::string& user, Status otherwise,
                             LoginIdentity& identity) {
  const auto is_usable = [&] {
    return api.gate.check_login({.user = user, .by_default = true}).ok();
  };
  if (!is_usable() && !api.gate.is_certainly_off()) {
    const Status current = co_await api.gate.catch_up();
    if (!current.ok() && api.gate.enabled()) co_return current;
  }
  if (!is_usable()) co_return otherwise;
  identity = {.user = user, .by_default = true};
  co_return Status::success();
}

// Returns false unless the client has proven a user's identity by SASL.
bool by_sasl(const ApiConnection& connection, LoginIdentity& identity) {
  const auto* feed = TreeConnection::of(connection.peer);
  if (feed == nullptr) return false;
  const UserRecord* user = connection.api.deps.state.access().user_with(feed->sasl_identity());
  if (user == nullptr) return false;
  identity.user = user->name;
  identity.proof.added_at = user->identities.at(feed->sasl_identity());
  return true;
}

rpc::Task<Status> without_credentials(Status status) {
  co_return status;
}

// Sets `how` to the kind of credentials, for the audit log. SASL's exchange has its own record.
rpc::Task<Status> identify_client(ApiConnection& connection, LoginCredentials& credentials,
                                  LoginIdentity& identity, std::string_view& how) {
  Context& api = connection.api;
  switch (credentials.kind) {
    case schema::Credentials::NONE:
      if (by_sasl(connection, identity) || !has_certificate_names(connection.peer)) {
        return without_credentials(Status::success());
      }
      how = kByCertificate;
      credentials.user = connection.peer.certificate_name;
      return by_certificate(api, connection, identity);
    case schema::Credentials::PASSWORD:
      how = "password";
      return by_password(api, connection, credentials, identity);
    case schema::Credentials::TOKEN:
      how = "token";
      if (connection.peer.profile.ignores_invalid_token) {
        return by_optional_token(api, credentials.secret, identity);
      }
      return by_token(api, credentials.secret, identity);
  }
  return without_credentials(
      make_error(ErrorCode::kUnsupported, "this member does not know that kind of credentials"));
}

// The connection's place in the quotas. An administrative login evicts nobody: it needs no place.
Result<ClientQuotas::Slot> take_slot(const ApiConnection& connection, const std::string& user,
                                     schema::ClientInfo::Reader client) {
  const ClientPeer& peer = connection.peer;
  const std::string host = host_of(peer);
  if (peer.holder)
    peer.holder->identify({.user = user, .host = host, .program = connection.program});
  ClientQuotas::Slot slot = peer.shared_slot ? peer.shared_slot->lock() : connection.slot;
  if (slot != nullptr) return slot;
  const bool is_optional = client.getAdministrative();
  auto added =
      connection.api.client_quotas.add_connection(host, is_optional ? nullptr : peer.holder.get());
  if (!added && (is_optional || client.getRenewing())) return slot;
  if (!added) return added.error();
  struct Place {
    ClientQuotas::UniqueSlot counted;
    std::optional<PoolClaim> claim;
  };
  const auto place = std::make_shared<Place>();
  place->counted = std::move(*added);
  place->claim.emplace(peer.holder, Pool::kConnections, 1, [link = connection.caller->link] {
    if (link->is_listed()) link->close->fulfill();
  });
  if (peer.shared_slot) *peer.shared_slot = place;
  return ClientQuotas::Slot(place);
}

}  // namespace

// The message is the receiver's to change: it is either a receive buffer or a local request.
Secret take_secret(std::string_view in_request) {
  // A signed token may have its file's line end.
  const std::size_t bytes_max =
      looks_like_jwt(in_request) ? kJwtBytesMax + 2 : Passwords::kPasswordBytesMax;
  Secret secret(in_request.substr(0, bytes_max + 1));
  wipe(const_cast<char*>(in_request.data()), in_request.size());
  return secret;
}

CallerPtr anonymous_caller(const ApiConnection& connection) {
  return make_caller(connection, {});
}

CallerPtr remake_caller(const ApiConnection& connection) {
  const Caller& caller = *connection.caller;
  return make_caller(connection, {.user = caller.user,
                                  .token_hash = caller.token_hash,
                                  .password_hash = caller.password_hash,
                                  .knows_password = caller.knows_password,
                                  .awaits_user = !caller.by_default && caller.author != caller.user,
                                  .by_default = caller.by_default,
                                  .proof = caller.proof,
                                  .certificate = caller.certificate});
}

std::uint64_t token_ttl_ms(const Context& api) {
  return static_cast<std::uint64_t>(std::chrono::ceil<milliseconds>(api.options.token_ttl).count());
}

rpc::Task<Status> log_in(ApiConnection& connection, LoginCall call) {
  Context& api = connection.api;
  const std::string host = host_of(connection.peer);
  connection.program = program_of(call.getParams().getClient().getName());
  connection.pid = call.getParams().getClient().getPid();
  connection.anonymous_author = author_of(connection.program, host);
  LoginCredentials credentials = take_credentials(call.getParams().getCredentials());
  // With access control still off, the credentials would be ignored. Health checks need none.
  if (credentials.kind != schema::Credentials::NONE || !connection.peer.certificate_name.empty()) {
    if (Status open = api.gate.check_open(); !open.ok()) co_return open;
  }
  const std::uint64_t number = ++connection.logins_begun;
  if (credentials.kind != schema::Credentials::NONE && api.gate.shuts_out(*connection.caller)) {
    // This member may only be behind. Otherwise the client stays anonymous, for health checks.
    const Status current = co_await api.gate.catch_up();
    if (!current.ok()) co_return current;
    if (!api.gate.enabled()) credentials = {};
  }
  LoginIdentity identity;
  std::string_view how;
  Status status = co_await identify_client(connection, credentials, identity, how);
  const bool lacks_login = status.ok() ? identity.user.empty()
                                       : status.error().cause == ErrorCause::kCertificateOfNoUser;
  // It gets no default user, because ZooKeeper's ACLs would still grant rights to its subject.
  const bool is_revoked = !status.ok() && status.error().cause == ErrorCause::kCertificateRevoked;
  if (lacks_login && !connection.peer.default_user.empty()) {
    status = co_await by_default(api, connection.peer.default_user, status, identity);
  }
  const auto certificate =
      how == kByCertificate && !identity.by_default ? connection.peer.certificate : nullptr;
  if (certificate != nullptr && is_revoked)
    api.certificate_logins->refuse_revoked(*connection.caller->link);
  if (certificate != nullptr && lacks_login && connection.is_stranger({}))
    api.certificate_logins->refuse(*connection.caller->link);
  // Only now is it known whose share the connection is. A refused one must not cost a token.
  ClientQuotas::Slot slot;
  if (status.ok() && !connection.is_stranger(identity.user)) {
    auto taken = take_slot(connection, identity.user, call.getParams().getClient());
    if (!taken) co_return taken.error();
    connection.slot = slot = std::move(*taken);
  }
  if (status.ok() && identity.needs_token) {
    status = co_await add_token(api, connection, credentials.token_kind, identity);
  }
  // A valid token continues a login that is already recorded.
  const bool is_new = !identity.user.empty() && !identity.awaits_user && !identity.by_default &&
                      credentials.kind != schema::Credentials::TOKEN && !how.empty();
  if (is_new || !status.ok()) {
    std::string what(how);
    const UserRecord* user = api.deps.state.access().user(identity.user);
    if (user != nullptr && !identity.proof.added_at.is_zero()) {
      credentials.user = user->name;
      what = fmt::format("identity {}", user->identity_of(identity.proof.added_at));
    }
    AuditRecord record{AuditRecord::Event::kLogin, credentials.user, connection.peer.address, what};
    if (certificate != nullptr) record.certificate = certificate->fingerprint;
    api.gate.record_login(record, status);
  }
  if (!status.ok()) co_return status;
  if (slot != nullptr) connection.slot = slot;  // a concurrent login may have released it
  const CallerPtr caller = make_caller(connection, identity);
  if (!identity.user.empty() && certificate != nullptr) {
    api.certificate_logins->add(*caller, certificate);
  } else if (!identity.user.empty()) {
    caller->link->has_other_login = true;
  }
  if (number > connection.login_in_effect) {
    connection.login_in_effect = number;
    connection.caller = caller;
    connection.flow.sender = caller->author;
    if (caller->holder && slot != nullptr) caller->holder->sender = caller->author;
  }
  auto out = call.getResults().initLogin();
  encode_login(api, *caller, out);
  if (const std::string_view token = identity.new_token.view(); !token.empty()) {
    std::ranges::copy(token, out.initToken(list_size(token.size())).begin());
    // Correct even if this member has not applied the token yet.
    out.setUser(to_text(caller->user));
    if (out.getTtlMs() == 0) out.setTtlMs(out.getFullTtlMs());
  }
  co_return Status::success();
}

void encode_login(const Context& api, const Caller& caller, schema::Login::Builder out) {
  const AccessControl& access = api.deps.state.access();
  out.setEnabled(access.enabled());
  const std::uint64_t now_ms = api.deps.clock.wall_ms();
  const std::uint64_t ends_ms = caller.proof.ends_ms == 0 ? UINT64_MAX : caller.proof.ends_ms;
  out.setFullTtlMs(std::min(token_ttl_ms(api), ends_ms > now_ms ? ends_ms - now_ms : 1));
  if (caller.user.empty() || !api.gate.check_login(caller).ok()) return;
  out.setUser(to_text(caller.user));
  out.setAdmin(access.is_admin(caller.user));
  if (const TokenRecord* token = access.token(caller.token_hash)) {
    out.setTtlMs(token->expires_ms - std::min(now_ms, token->expires_ms));
  }
}

}  // namespace coord::service
