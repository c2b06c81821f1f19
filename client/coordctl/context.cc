#include "client/coordctl/context.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <iomanip>
#include <sstream>
#include <string>
#include <system_error>

#include "client/coordctl/io/password.h"
#include "client/coordctl/io/text.h"
#include "client/lib/holds/implied_guards.h"
#include "client/lib/routing/login_file.h"
#include "client/lib/routing/logins.h"
#include "raft/base/encoding.h"

namespace coord::ctl {

namespace {

// Never with arguments, which may hold secrets: not even if wrong quotes have put them, or an
// assignment, into the first word.
std::string holder_name(std::string_view program) {
  constexpr std::size_t kBytesMax = 40;
  program = program.substr(0, program.find_first_of(" \t\n="));
  program = program.substr(program.rfind('/') + 1, kBytesMax);
  while (!is_utf8(program)) program.remove_suffix(1);
  return fmt::format("coordctl: {}", program);
}

// If this fails, the command only keeps its first token.
void write_token_update(int file, std::size_t offset, std::string_view text) {
  [[maybe_unused]] const auto size =
      ::pwrite(file, text.data(), text.size(), static_cast<off_t>(offset));
}

}  // namespace

Status Context::load_login_file() {
  Globals& given = globals_;
  if (given.login.empty()) return {};
  const bool has_certificate = !given.tls.cert_file.empty() || !given.tls.key_file.empty();
  if (has_certificate && (given.login_is_flag || !given.certificate_is_flag)) {
    return make_error(ErrorCode::kInvalidArgument, "{}",
                      given.login_is_flag
                          ? "--login has a certificate already: omit --tls-cert and --tls-key"
                          : "COORDCTL_LOGIN has a certificate already: unset it, or "
                            "COORDCTL_TLS_CERT and COORDCTL_TLS_KEY");
  }
  const Result<std::string> line = internal::read_login_file(given.login);
  if (!line) return line.error();
  given.login_endpoints = *line;
  const char* const variable = std::getenv("COORDCTL_ENDPOINTS");
  if (!given.endpoints_is_flag && (variable == nullptr || *variable == '\0')) {
    const Result<std::vector<std::string>> endpoints = parse_endpoints(*line);
    if (!endpoints) {
      return make_error(ErrorCode::kInvalidArgument,
                        "the login file {:?} needs a line endpoints = HOST:PORT,... unless "
                        "--endpoints is given: {}",
                        given.login, endpoints.error().message);
    }
    given.endpoints = *endpoints;
    std::error_code ignored;
    login_endpoints_ = {std::filesystem::absolute(given.login, ignored), *endpoints};
    uses_login_endpoints_ = !has_certificate;
  }
  if (given.tls.ca_file.empty()) given.tls.ca_file = given.login;
  if (!has_certificate) given.tls.cert_file = given.tls.key_file = given.login;
  if (has_certificate) given.login.clear();
  return {};
}

Status Context::load_credentials(Credentials wanted) {
  Globals& given = globals_;
  if (Status placed = internal::check_for_misplaced_secrets(given.tls, given.user); !placed)
    return placed;
  if (Status loaded = load_login_file(); !loaded) return loaded;
  if (given.tls.cert_file.empty() != given.tls.key_file.empty()) {
    return make_error(ErrorCode::kInvalidArgument, "--tls-cert and --tls-key go together");
  }
  // A nested coordctl gets only what child_environment() returns.
  for (const char* name : {"COORDCTL_LOGIN", "COORDCTL_USER", "COORDCTL_PASSWORD_FILE"})
    ::unsetenv(name);
  const bool password_given = !given.password.empty() || !given.password_file.empty();
  if (wanted == Credentials::kToken) given.user.clear();
  if (given.user.empty()) {
    given.password = {};
    if (!password_given || !given.token.empty() || wanted == Credentials::kToken) return {};
    return make_error(ErrorCode::kInvalidArgument,
                      "there is a password but no user: pass --user, or set COORDCTL_USER");
  }
  // The token may be another user's, left over in the shell.
  if (given.user_is_flag || password_given || wanted == Credentials::kPassword) given.token = {};
  if (!given.token.empty()) {
    given.user.clear();
    return {};
  }
  if (given.password_file.empty() && !given.password.empty()) return {};
  if (given.password_file.empty() && !can_prompt()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "there is no terminal to ask for the password: pass --password-file, or set "
                      "COORDCTL_PASSWORD");
  }
  Result<Secret> password =
      given.password_file.empty()
          ? prompt_for_password(fmt::format("Password of {}: ", escape(given.user)))
          : read_password_file(out_, given.password_file);
  if (!password) return password.error();
  given.password = *std::move(password);
  return {};
}

ClientOptions Context::anonymous_options() const {
  return {.endpoints = globals_.endpoints,
          .timeout = globals_.timeout,
          .name = "coordctl",
          .tls = globals_.tls,
          .administrative = globals_.administrative,
          .stay = globals_.stay,
          .login_endpoints = login_endpoints_};
}

Client& Context::client(milliseconds session_ttl) {
  if (!client_) {
    ClientOptions options = anonymous_options();
    options.session_ttl = session_ttl;
    if (!globals_.program.empty()) options.session_name = holder_name(globals_.program.front());
    options.user = globals_.user;
    options.password = globals_.password;
    options.token = globals_.token;
    options.limited_token = !globals_.program.empty();  // child_environment() lends it
    // `watch` replaces standard input.
    if (globals_.password_file != "/dev/stdin") options.password_file = globals_.password_file;
    if (const char* file = std::getenv("COORDCTL_TOKEN_UPDATES")) options.token_updates_file = file;
    if (options.limited_token && has_password()) {
      token_updates_ = ::memfd_create("coord-token", MFD_CLOEXEC);
      options.on_token = [file = token_updates_](const Secret& token) {
        write_token_update(file, 0, token.reveal());
      };
    }
    client_.emplace(std::move(options));
  }
  return *client_;
}

void Context::close_client() {
  client_.reset();
  if (lent_token_.empty()) return;
  // With a second client, because the first needed the token to close its session.
  ClientOptions options = anonymous_options();
  options.token = std::exchange(lent_token_, {});
  constexpr milliseconds kTimeout{1000};  // after that, the token is left to expire
  (void)Client(std::move(options)).logout(kTimeout);
}

Context::Variables Context::child_environment(Variables variables) {
  // What the login file says gets no variable, so that the command can choose another login file.
  if (!uses_login_endpoints_) {
    variables.emplace_back("COORDCTL_ENDPOINTS",
                           fmt::format("{}", fmt::join(globals_.endpoints, ",")));
  }
  const auto add_file = [&](const char* name, const std::string& file) {
    std::error_code ignored;
    if (!file.empty()) variables.emplace_back(name, std::filesystem::absolute(file, ignored));
  };
  if (globals_.stay || std::getenv("COORDCTL_STAY") != nullptr)
    variables.emplace_back("COORDCTL_STAY", globals_.stay ? "true" : "false");
  if (globals_.tls.enable) variables.emplace_back("COORDCTL_TLS", "true");
  add_file("COORDCTL_LOGIN", globals_.login);
  if (globals_.tls.ca_file != globals_.login || std::getenv("COORDCTL_TLS_CA") != nullptr)
    add_file("COORDCTL_TLS_CA", globals_.tls.ca_file);
  if (globals_.login.empty()) {
    add_file("COORDCTL_TLS_CERT", globals_.tls.cert_file);
    add_file("COORDCTL_TLS_KEY", globals_.tls.key_file);
  }
  if (has_password()) {
    Result<LoginResult> login = client().login();
    if (login) lent_token_ = std::move(login->token);
    if (!login) out_.note("cannot get a token for the command: " + login.error().message);
  }
  if (const std::string_view lent = lent_token_.reveal(); !lent.empty()) {
    // The client writes the first word. All tokens have the same length.
    write_token_update(token_updates_, lent.size(), " ");
    write_token_update(token_updates_, lent.size() + 1, lent);
    variables.emplace_back("COORDCTL_TOKEN_UPDATES",
                           fmt::format("/proc/{}/fd/{}", ::getpid(), token_updates_));
  }
  const Secret& token = has_password() ? lent_token_ : globals_.token;
  if (!token.empty()) variables.emplace_back("COORDCTL_TOKEN", token.reveal());
  return variables;
}

// A descendant may be denied the token, so the description has only its hash.
std::string Context::describe_hold(const Guard& guard) const {
  const Secret& token = has_password() ? lent_token_ : globals_.token;
  std::error_code ignored;
  const std::string certificate = std::filesystem::absolute(globals_.tls.cert_file, ignored);
  std::ostringstream text;
  text << std::quoted(guard.lock.name) << ' ' << guard.lock.election << ' ' << guard.token << ' '
       << (guard.shard ? std::int64_t{*guard.shard} : -1) << ' ' << std::quoted(certificate)
       << std::quoted(globals_.user) << std::hash<std::string_view>()(token.reveal());
  for (const std::string& endpoint : globals_.endpoints) text << std::quoted(endpoint);
  // The file may name other addresses by the time that a descendant reads it.
  if (uses_login_endpoints_) text << std::quoted(login_endpoints_.file);
  return text.str();
}

// Nothing if the hold has been released, or belongs to another login or cluster.
std::optional<Guard> Context::guard_in(const EnclosingHold& hold) const {
  if (!hold.lasts()) return std::nullopt;
  std::istringstream text(hold.description);
  Guard guard;
  std::uint64_t fencing_token = 0;
  std::int64_t shard = 0;
  std::string certificate;
  std::string user;
  std::size_t token_hash = 0;
  text >> std::quoted(guard.lock.name) >> guard.lock.election >> fencing_token >> shard >>
      std::quoted(certificate) >> std::quoted(user) >> token_hash;
  guard.token = LockToken(fencing_token);
  if (shard >= 0) guard.shard = static_cast<std::uint32_t>(shard);
  const bool same_user = has_password()
                             ? user == globals_.user
                             : token_hash == std::hash<std::string_view>()(globals_.token.reveal());
  std::error_code ignored;
  const bool same_certificate =
      certificate == globals_.tls.cert_file ||
      std::filesystem::equivalent(certificate, globals_.tls.cert_file, ignored);
  if (!same_user || !same_certificate) return std::nullopt;
  for (std::string endpoint; text >> std::quoted(endpoint);) {
    if (std::ranges::contains(globals_.endpoints, endpoint) || endpoint == login_endpoints_.file)
      return guard;
  }
  return std::nullopt;
}

Status Context::with_guard(const Guard& given, const std::function<Status(const Guard&)>& write) {
  if (!given.is_none()) return write(given);
  const std::vector<EnclosingHold> inherited = EnclosingHold::inherited();
  while (true) {
    std::vector<std::pair<const EnclosingHold*, Guard>> holds;  // innermost first
    for (const EnclosingHold& hold : inherited) {
      if (auto guard = guard_in(hold)) holds.emplace_back(&hold, *std::move(guard));
    }
    if (holds.empty()) return write(given);
    // A write carries only one guard, so the outer holds are checked before it.
    Status status;
    for (; holds.size() > 1; holds.pop_back()) {
      const Result<TxnResult> checked = client().txn(Txn(), {.guard = holds.back().second});
      if (checked) continue;
      Error error = checked.error();
      error.outcome = Outcome::kNotApplied;
      status = std::move(error);
      break;
    }
    if (status) status = write(holds.front().second);
    if (status || status.error().code != ErrorCode::kStaleToken) return status;
    if (!holds.back().first->lasts()) continue;
    Error error = status.error();
    error.message += "; the enclosing hold is lost, and only --unguarded writes without it";
    return error;
  }
}

Result<TxnResult> Context::guarded_txn(const Guard& given, const Txn& txn) {
  const auto write = [&](const Guard& guard) { return client().txn(txn, {.guard = guard}); };
  return internal::changes_keys(txn) ? guarded<TxnResult>(given, write) : write(given);
}

void write_key_value(JsonWriter& json, const KeyValue& record) {
  write_metadata(json.bytes("key", record.key).bytes("value", record.value), record);
}

void write_metadata(JsonWriter& json, const KeyValue& record) {
  json.number("create_revision", record.create_revision);
  json.number("mod_revision", record.mod_revision);
  json.number("version", record.version).number("lease", record.lease);
  if (record.remaining.count() != 0) json.integer("remaining_ms", record.remaining.count());
}

void write_item(JsonWriter& json, std::string_view name, const std::optional<KeyValue>& record) {
  if (record) write_key_value(json.object(name), *record);
  record ? json.end_object() : json.null(name);
}

void note_missing(const Printer& out, const std::vector<MissingMember>& missing) {
  for (const MissingMember& member : missing) {
    out.note("not shown: " + member.error.message);
  }
}

}  // namespace coord::ctl
