#include "client/lib/routing/logins.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <utility>

#include "client/lib/routing/calls.h"
#include "client/lib/routing/convert.h"
#include "schema/identity.h"
#include "schema/rpc/line_reader.h"
#include "schema/rpc/secret_text.h"

namespace coord::internal {
namespace {

// How long a connection waits for another one's password login, whose member may have hung.
constexpr Duration kPasswordWait = seconds(2);
// A token is renewed when 1/kRenewDivisor of its remaining time has passed.
constexpr int kRenewDivisor = 3;
constexpr Duration kTokenRenewTimeout = seconds(5);
constexpr Duration kTokenRenewPauseMin = milliseconds(100);
// Timers do not count time in system suspend, so this bounds how late a renewal is after a resume.
constexpr Duration kTokenRenewPauseMax = seconds(10);
// While the password is refused, how often requests make the client look for a new one in its file.
constexpr Duration kPasswordFileInterval = milliseconds(250);
// How long before a signed token's end its successor logs in, so that a lent token has no gap.
constexpr Duration kSuccessorLead = seconds(10);

bool is_unauthenticated(const Status& status) {
  return !status.ok() && status.error().code == ErrorCode::kUnauthenticated;
}

bool requires_tls(const Status& status) {
  return !status.ok() && status.error().code == ErrorCode::kTls;
}

// Refuses a pipe or a terminal, which would block the I/O thread.
Result<Secret> read_secret_file(const std::string& path) {
  const Status is_path = rpc::check_is_path("the password file (COORDCTL_PASSWORD_FILE)", path);
  if (!is_path.ok()) return is_path.error();
  struct stat status {};
  if (::stat(path.c_str(), &status) == 0 && !S_ISREG(status.st_mode)) {
    return make_error(ErrorCode::kInvalidArgument, "{} is not a regular file", path);
  }
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) {
    return make_error(ErrorCode::kInvalidArgument, "cannot open {}: {}", path,
                      std::generic_category().message(errno));
  }
  KJ_DEFER(::close(file));
  return rpc::read_password_line<Secret>(file, path);
}

}  // namespace

Status check_for_misplaced_secrets(const TlsOptions& tls, std::string_view user) {
  constexpr std::size_t kUserBytesMax = 128, kTokenBytes = 70;
  if (user.size() > kUserBytesMax || user.contains("-----") ||
      (user.starts_with("coord_") && user.size() >= kTokenBytes)) {
    return make_error(ErrorCode::kInvalidArgument, "the user's name looks like a key or a token");
  }
  for (const auto& [setting, file] :
       {std::pair("the CA (COORDCTL_TLS_CA)", &tls.ca_file),
        std::pair("the certificate (COORDCTL_TLS_CERT)", &tls.cert_file),
        std::pair("the key (COORDCTL_TLS_KEY)", &tls.key_file)}) {
    if (Status status = rpc::check_is_path(setting, *file); !status.ok()) return status;
  }
  return {};
}

Logins::Logins(Environment& environment, ClientOptions& options)
    : environment_(environment),
      client_name_(options.name),
      has_certificate_(!options.tls.cert_file.empty()),
      has_tls_(options.tls.enabled()),
      limited_token_(options.limited_token),
      password_file_(options.password_file),
      token_updates_file_(options.token_updates_file),
      on_token_(options.on_token),
      user_(rpc::trimmed_line(options.user)),
      password_(rpc::trimmed_line(options.password.reveal())),
      token_(rpc::trimmed_line(options.token.reveal())),
      token_is_shared_(!token_.empty()) {
  // A password that was set through the library or HTTP may really end in a line end.
  if (password_.reveal() != options.password.reveal()) next_password_ = options.password;
  options.password = {};
  options.token = {};
  if (const Status placed = check_for_misplaced_secrets(options.tls, user_); !placed.ok()) {
    options_error_ = placed.error();
  } else if (!user_.empty() && password_.empty() && !password_file_.empty()) {
    Result<Secret> read = read_secret_file(password_file_);
    if (read.ok()) password_ = *read;
    if (!read.ok() && token_.empty() && !has_certificate_) options_error_ = read.error();
  } else if (user_.empty() && !password_.empty()) {
    options_error_ = make_error(ErrorCode::kInvalidArgument, "a password is given, but no user");
  } else if (!user_.empty() && password_.empty() && token_.empty() && !has_certificate_) {
    options_error_ = make_error(ErrorCode::kInvalidArgument,
                                "the user needs a password, a token or a certificate");
  }
}

// ------------------------------------------------------------------------------------------------
// Logging a connection in

rpc::Task<Status> Logins::log_in(Connection& connection) {
  if (options_error_.has_value()) co_return *options_error_;
  const bool has_secret = !token_.empty() || !password_.empty();
  if (has_secret && !has_tls_ && !serves_plain_text_.contains(connection.address())) {
    const Status answer = co_await connection.greet(environment_, client_name_);
    if (requires_tls(answer)) co_return answer;
    serves_plain_text_.insert(connection.address());
  }
  while (true) {
    std::optional<Status> status;
    if (!token_.empty()) {
      status = co_await try_token(connection);
    } else if (!password_.empty()) {
      status = co_await try_password(connection);
    } else {
      status = co_await try_without_secret(connection);
    }
    if (!status.has_value()) continue;
    if (requires_tls(*status)) serves_plain_text_.erase(connection.address());
    if (is_unauthenticated(*status)) note_refusal();
    if (status->ok()) refusal_backoff_.reset();
    co_return *status;
  }
}

rpc::Task<std::optional<Status>> Logins::try_token(Connection& connection) {
  const std::uint64_t number = token_number_;
  const Connection::LoginReply reply =
      co_await connection.log_in(environment_, client_name_, {.token = token_.reveal()});
  if (number != token_number_) co_return std::nullopt;
  Status status = reply.status;
  if (status.ok() && !user_.empty() && !reply.user.empty() && reply.user != user_) {
    status = other_user(reply.user);
  }
  if (status.ok() && reply.ttl.count() > 0) {
    user_ = reply.user;
    token_cluster_ = reply.cluster;
    connection.token_number = number;
    renew_at_ = std::min(renew_at_, environment_.clock() + reply.ttl / kRenewDivisor);
    changes_.notify();
  }
  if (!is_unauthenticated(status)) co_return status;
  if (!token_cluster_.is_zero() && !reply.cluster.is_zero() && reply.cluster != token_cluster_) {
    // Another cluster cannot know the token. Keep it, and do not send the password there.
    co_return Status(make_error(ErrorCode::kWrongCluster,
                                "{} belongs to another cluster than the one this client logged in "
                                "to: was --initial-cluster forgotten?",
                                connection.address()));
  }
  if (take_updated_token()) co_return std::nullopt;
  if (password_.empty()) co_return status;
  forget_token();
  co_return std::nullopt;
}

rpc::Task<std::optional<Status>> Logins::try_password(Connection& connection) {
  // A member that does not respond must not make the other connections wait.
  co_await connection.ping();
  const Instant until = environment_.clock() + kPasswordWait;
  while (password_logins_ > 0 && needs_password() && environment_.clock() < until) {
    co_await changed_within(until - environment_.clock());
    // The password was accepted, and each connection must send it.
    if (got_no_token_) break;
  }
  if (!needs_password()) co_return std::nullopt;
  reread_password();
  if (password_refused() && environment_.clock() < retry_at_) co_return Status(*password_refusal_);
  co_return co_await send_password(connection);
}

rpc::Task<Status> Logins::send_password(Connection& connection) {
  ++password_logins_;
  got_no_token_ = false;
  password_refusal_.reset();
  KJ_DEFER({
    --password_logins_;
    changes_.notify();
  });
  const auto send = [&](const Secret& password) {
    return connection.log_in(
        environment_, client_name_,
        {.user = user_, .password = password.reveal(), .limited_token = limited_token_});
  };
  const Secret next = next_password_;
  Connection::LoginReply reply = co_await send(password_);
  if (is_unauthenticated(reply.status) && !next.empty()) {
    reply = co_await send(next);
    if (reply.status.ok() && !closed_) password_ = next;
  }
  if (is_unauthenticated(reply.status)) {
    password_refusal_ = reply.status.error();
    note_refusal();
  }
  if (!reply.status.ok()) co_return reply.status;
  got_no_token_ = reply.token.empty();
  // Of two simultaneous logins, the first wins. The other's token expires unused.
  if (!got_no_token_ && token_.empty()) {
    token_ = std::move(reply.token);
    token_cluster_ = reply.cluster;
    connection.token_number = token_number_;
    renew_at_ = environment_.clock() + reply.ttl / kRenewDivisor;
    if (on_token_) on_token_(token_);
  }
  co_return Status();
}

rpc::Task<Status> Logins::try_without_secret(Connection& connection) {
  const Connection::LoginReply reply = co_await connection.log_in(environment_, client_name_, {});
  if (reply.status.ok() && !user_.empty() && !reply.user.empty() && reply.user != user_) {
    co_return other_user(reply.user);
  }
  co_return reply.status;
}

// The file may change before or after the password does, so the old password stays until the new
// one is accepted. A signed token is valid as soon as it is written.
bool Logins::reread_password() {
  if (password_file_.empty()) return false;
  const Result<Secret> read = read_secret_file(password_file_);
  if (!read.ok() || read->reveal() == password_in_file_.reveal()) return false;
  password_in_file_ = *read;
  if (read->reveal() == password_.reveal()) return false;
  const bool replaces = looks_like_jwt(password_.reveal()) && looks_like_jwt(read->reveal());
  if (replaces) password_ = *read;
  next_password_ = replaces ? Secret() : *read;
  retry_at_ = {};
  refusal_backoff_.reset();
  return replaces;
}

bool Logins::take_updated_token() {
  if (token_updates_file_.empty()) return false;
  const Result<Secret> read = read_secret_file(token_updates_file_);
  if (!read.ok()) return false;
  const std::string_view line = read->reveal();
  const std::size_t space = line.find(' ');
  // A program that was given another token must not become the lender's user.
  if (space == line.npos || line.substr(space + 1) != configured_token_.reveal()) return false;
  if (!token_is_shared_ || line.substr(0, space) == token_.reveal()) return false;
  token_ = line.substr(0, space);
  ++token_number_;
  return true;
}

Instant Logins::retry_at() const {
  if (password_file_.empty() || !password_refused()) return retry_at_;
  // Such an attempt sends no password unless the file has changed.
  return std::min(retry_at_, environment_.clock() + kPasswordFileInterval);
}

Error Logins::other_user(const std::string& actual) const {
  return make_error(ErrorCode::kUnauthenticated,
                    "the {} belongs to the user {:?}, not to the given one",
                    token_.empty() ? "certificate" : "token", actual);
}

bool Logins::may_help(const Connection& connection) const {
  if (!password_.empty()) return true;
  // The last login may have been before access control was on, or before the user existed.
  return (has_certificate_ || !token_.empty()) && !connection.login_info().locked_out;
}

void Logins::note_refusal() {
  const Instant now = environment_.clock();
  if (now >= retry_at_) retry_at_ = now + refusal_backoff_.next();
}

void Logins::forget_token() {
  token_ = {};
  ++token_number_;
  token_is_shared_ = false;
  renew_at_ = Instant::max();
}

void Logins::begin_password_change(const std::string& user, const Secret& password) {
  if (user == user_ && !password_.empty()) next_password_ = password;
}

void Logins::end_password_change(const std::string& user, const Secret& password, Outcome outcome) {
  if (user != user_ || outcome == Outcome::kUnknown) return;
  next_password_ = {};
  if (outcome == Outcome::kNotApplied || closed_ || (password_.empty() && token_.empty())) return;
  password_ = password;
  password_refusal_.reset();
}

// ------------------------------------------------------------------------------------------------
// The token

rpc::Task<Status> Logins::present_token(Connection& connection) {
  if (connection.token_number == token_number_) co_return Status();
  co_return co_await log_in(connection);
}

rpc::Task<void> Logins::keep_alive(Calls& calls) {
  if (password_.empty() && token_.empty()) co_return;
  Backoff backoff(kTokenRenewPauseMin, kTokenRenewPauseMax);
  while (!closed_) {
    const Instant now = environment_.clock();
    if (now < renew_at_) {
      co_await changed_within(std::min(renew_at_, now + kTokenRenewPauseMax) - now);
      continue;
    }
    const Call call{
        .deadline = now + kTokenRenewTimeout, .attempt_timeout = kPasswordWait, .urgent = true};
    milliseconds ttl{0};
    const Send send = [&](Attempt attempt) {
      return renew_at(attempt.connection, call.deadline, ttl).promise();
    };
    const Status renewed = co_await calls.retry(call, send);
    if (renewed.ok() && ttl.count() > 0) backoff.reset();
    if (renewed.ok() && ttl < kSuccessorLead && looks_like_jwt(password_.reveal()) &&
        reread_password()) {
      forget_token();
      renew_at_ = now;
    }
    // Do not repeat a refused login in the background: the next request does that.
    if (!renewed.ok() && renewed.error().code == ErrorCode::kUnauthenticated)
      renew_at_ = Instant::max();
    co_await environment_.timer.afterDelay(to_kj(backoff.next()));
  }
}

// Stores the token's TTL; zero if there is no token.
rpc::Task<Status> Logins::renew_at(Connection& connection, Instant deadline, milliseconds& ttl) {
  const Status presented = co_await present_token(connection);
  if (!presented.ok()) co_return presented.error();
  const std::uint64_t number = connection.token_number;
  ttl = milliseconds(0);
  if (number != token_number_) co_return Status();
  connection.require_open();
  const Instant sent = environment_.clock();
  auto request = connection.auth().renewRequest();
  request.setDeadlineMs(server_deadline_ms(deadline, sent));
  const auto answer =
      co_await kj::Promise<capnp::Response<schema::Auth::RenewResults>>(request.send());
  if (answer.hasFailure()) co_return to_error(answer.getFailure());
  if (number != token_number_)
    co_return make_error(ErrorCode::kCancelled, "the token was replaced");
  ttl = token_ttl(answer.getLogin());
  renew_at_ = ttl.count() > 0 ? sent + ttl / kRenewDivisor : Instant::max();
  co_return Status();
}

rpc::Task<Status> Logins::share_token(Calls& calls, Instant deadline, LoginResult& result) {
  if (options_error_.has_value()) co_return *options_error_;
  if (password_.empty() && token_.empty()) {
    co_return make_error(ErrorCode::kInvalidArgument, "a token needs a user and a password");
  }
  milliseconds ttl{0};
  const Send send = [&](Attempt attempt) {
    Connection& connection = attempt.connection;
    return renew_at(connection, deadline, ttl).promise().then([&](Status status) -> Status {
      if (!status.ok() || ttl.count() > 0) return status;
      if (connection.login_info().user.empty()) return status;
      return make_error(ErrorCode::kNoQuorum, "{} cannot create a token without a quorum",
                        connection.address());
    });
  };
  const Call call{.deadline = deadline, .attempt_timeout = deadline - environment_.clock()};
  const Status renewed = co_await calls.retry(call, send);
  if (!renewed.ok()) co_return renewed;
  if (token_.empty() || ttl.count() == 0) {
    co_return make_error(ErrorCode::kUnauthenticated,
                         "there is no such user; while access control is off, the client is served "
                         "as anonymous");
  }
  token_is_shared_ = true;
  result = {.user = user_, .token = token_, .ttl = ttl};
  co_return Status();
}

rpc::Task<Status> Logins::log_out(Calls& calls, Instant deadline) {
  if (token_.empty()) co_return Status();
  const std::uint64_t number = token_number_;
  bool ended = false;
  const Send send = [&](Attempt attempt) {
    return log_out_at(attempt.connection, deadline, ended).promise();
  };
  const Call call{.deadline = deadline, .attempt_timeout = kPasswordWait, .changes = true};
  const auto done = co_await calls.retry(call, send);
  // A refused token is already invalid.
  if (!done.ok() && done.error().code != ErrorCode::kUnauthenticated) co_return done.error();
  if (number == token_number_ || (done.ok() && ended)) forget_token();
  co_return Status();
}

// Stores whether the current token was logged out by this attempt.
rpc::Task<Status> Logins::log_out_at(Connection& connection, Instant deadline, bool& ended) {
  const Status presented = co_await present_token(connection);
  if (!presented.ok()) co_return presented.error();
  if (connection.token_number != token_number_) co_return Status();
  connection.require_open();
  auto request = connection.auth().logoutRequest();
  request.setDeadlineMs(server_deadline_ms(deadline, environment_.clock()));
  const auto answer =
      co_await kj::Promise<capnp::Response<schema::Auth::LogoutResults>>(request.send());
  ended = !answer.hasFailure() && connection.token_number == token_number_;
  if (!answer.hasFailure()) co_return Status();
  Error error = to_error(answer.getFailure());
  if (error.code == ErrorCode::kUnauthenticated) co_return Status();
  co_return error;
}

rpc::Task<void> Logins::close(Calls& calls, Instant deadline) {
  closed_ = true;
  password_ = {};
  next_password_ = {};
  password_in_file_ = {};
  changes_.notify();
  if (!token_is_shared_ && calls.connected()) (void)co_await log_out(calls, deadline);
  forget_token();
}

kj::Promise<void> Logins::changed_within(Duration most) {
  return changes_.wait().exclusiveJoin(environment_.timer.afterDelay(to_kj(most)));
}

}  // namespace coord::internal
