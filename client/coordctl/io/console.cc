#include "client/coordctl/io/console.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>

#include "client/coordctl/io/text.h"
#include "schema/limits.h"
#include "schema/rpc/secret_text.h"

namespace coord::ctl {

const char* const kExitCodeHelp =
    "Exit codes:\n"
    "  0  success                      5  lock or leadership not acquired, or lost\n"
    "  1  any other failure            6  outcome unknown: it may have been applied\n"
    "  2  usage error                  7  no quorum, or no member reachable\n"
    "  3  not found                    8  refused: a limit, a permission, or a membership\n"
    "  4  compare failed                  change that is not possible now";

ExitCode exit_code_of(const Error& error) {
  if (error.outcome == Outcome::kUnknown) return ExitCode::kOutcomeUnknown;
  switch (error.code) {
    case ErrorCode::kLeaseNotFound:
    case ErrorCode::kLockNotFound:
    case ErrorCode::kNoLeaderElected:
    case ErrorCode::kMemberNotFound:
    case ErrorCode::kUserNotFound:
    case ErrorCode::kRoleNotFound:
    case ErrorCode::kKeyNotFound:
      return ExitCode::kNotFound;

    case ErrorCode::kLockNotHeld:
    case ErrorCode::kLockBusy:
    case ErrorCode::kLockCancelled:
    case ErrorCode::kLockModeMismatch:
    case ErrorCode::kStaleToken:
    case ErrorCode::kRunFailed:
    case ErrorCode::kSessionExpired:
      return ExitCode::kNotHeld;

    case ErrorCode::kNotLeader:
    case ErrorCode::kNoQuorum:
    case ErrorCode::kDeadlineExceeded:
    case ErrorCode::kShuttingDown:
    case ErrorCode::kUnreachable:
    case ErrorCode::kConnectionLost:
      return ExitCode::kUnavailable;

    case ErrorCode::kKeyTooLarge:
    case ErrorCode::kValueTooLarge:
    case ErrorCode::kRequestTooLarge:
    case ErrorCode::kTooManyOperations:
    case ErrorCode::kReservedKey:
    case ErrorCode::kOverloaded:
    case ErrorCode::kChangeInFlight:
    case ErrorCode::kNotCaughtUp:
    case ErrorCode::kWouldLoseQuorum:
    case ErrorCode::kStorageFull:
    case ErrorCode::kQuotaExceeded:
    case ErrorCode::kPermissionDenied:
    case ErrorCode::kUnauthenticated:
      return ExitCode::kRefused;

    case ErrorCode::kInternal:
    case ErrorCode::kInvalidArgument:
    case ErrorCode::kEmptyKey:
    case ErrorCode::kReversedRange:
    case ErrorCode::kZeroTtl:
    case ErrorCode::kFutureRevision:
    case ErrorCode::kCompacted:
    case ErrorCode::kUnsupported:
    case ErrorCode::kLeaseExists:
    case ErrorCode::kMemberExists:
    case ErrorCode::kUserExists:
    case ErrorCode::kRoleExists:
    case ErrorCode::kMemberRemoved:
    case ErrorCode::kWrongIncarnation:
    case ErrorCode::kReplyDiscarded:
    case ErrorCode::kNotANumber:
    case ErrorCode::kNumberOverflow:
    case ErrorCode::kCancelled:
    case ErrorCode::kWrongCluster:
    case ErrorCode::kWrongMember:
    case ErrorCode::kTls:
    case ErrorCode::kIo:
    case ErrorCode::kCorrupt:
    case ErrorCode::kInUse:
      return ExitCode::kOther;
  }
  return ExitCode::kOther;
}

void Printer::line(std::string_view text) const {
  std::fwrite(text.data(), 1, text.size(), stdout);
  std::fputc('\n', stdout);
  std::fflush(stdout);
}

void Printer::raw(std::string_view bytes) const {
  std::fwrite(bytes.data(), 1, bytes.size(), stdout);
  std::fflush(stdout);
}

namespace {

// Escapes control characters from servers, keys or file names, so that the message stays on one
// line. Backslashes are kept, since parts of the message are already escaped.
std::string one_line(std::string_view message) {
  std::string line;
  while (!message.empty()) {
    const std::size_t backslash = std::min(message.find('\\'), message.size());
    line += escape(message.substr(0, backslash));
    message.remove_prefix(backslash);
    if (!message.empty()) line += '\\';
    message.remove_prefix(std::min<std::size_t>(1, message.size()));
  }
  return line;
}

// Not fmt::print(), which throws if the write fails, as it does after a terminal hangup.
void to_standard_error(const std::string& line) {
  std::fputs((line + '\n').c_str(), stderr);
}

}  // namespace

void Printer::error_line(std::string_view name, std::string_view bytes, Outcome outcome) const {
  const std::string message = one_line(rpc::hide_secrets(bytes));
  if (json_) {
    JsonWriter json = json_object().text("error", name).text("message", message);
    to_standard_error(json.text("outcome", to_string(outcome)).end_object().take());
    return;
  }
  std::string line = "coordctl: " + message;
  if (outcome != Outcome::kNotApplied) line += fmt::format(" (outcome: {})", to_string(outcome));
  to_standard_error(line);
}

namespace {

// Hints that name command-line flags, which messages from servers and the library do not. The first
// that applies is shown.
struct NextStep {
  ErrorCode code;
  std::string_view text;
  ErrorCause cause = ErrorCause::kUnstated;  // unstated: any
  std::string_view wording = {};             // that the message must contain

  bool applies_to(const Error& error) const {
    return error.code == code && (cause == ErrorCause::kUnstated || cause == error.cause) &&
           error.message.contains(wording);
  }
};
constexpr auto kNextSteps = std::to_array<NextStep>({
    {ErrorCode::kKeyTooLarge, "coordd --max-key-bytes or coordctl config sets the limit"},
    {ErrorCode::kValueTooLarge, "coordd --max-value-bytes or coordctl config sets the limit"},
    {ErrorCode::kRequestTooLarge, "coordd --max-request-bytes or coordctl config sets the limit"},
    {ErrorCode::kInvalidArgument, "if that is intended, add --allow-gain",
     ErrorCause::kWouldGainRight},
    {ErrorCode::kInvalidArgument, "--partial reads the keys that were left",
     ErrorCause::kPartialDelete},
    {ErrorCode::kTooManyOperations, "use fewer --and", ErrorCause::kTooManyNames},
    {ErrorCode::kTooManyOperations,
     "coordd --max-txn-operations or coordctl config sets the limit"},
    // A member's report about a peer, so the endpoints work.
    {ErrorCode::kUnreachable, "coordctl member list shows which members are down",
     ErrorCause::kPeerUnreachable},
    {ErrorCode::kUnreachable, "check --endpoints or COORDCTL_ENDPOINTS"},
    {ErrorCode::kUnauthenticated,
     "check the name and the password; an administrator can set another with coordctl user passwd",
     ErrorCause::kWrongPassword},
    {ErrorCode::kUnauthenticated,
     "an administrator can add the user, with a new file: coordctl user add NAME --login FILE",
     ErrorCause::kCertificateOfNoUser},
    {ErrorCode::kUnauthenticated,
     "use the user's current login file; if this one is new, a clock is wrong: issue it again "
     "with coordctl cert issue --after and the time of the revocation",
     ErrorCause::kCertificateRevoked},
    {ErrorCode::kUnauthenticated,
     "replace COORDCTL_TOKEN with one from coordctl login, or unset it", ErrorCause::kInvalidToken},
    {ErrorCode::kUnauthenticated,
     "set COORDCTL_LOGIN to a login file, or log in with --user, a token in COORDCTL_TOKEN, or "
     "--tls-cert and --tls-key"},
    {ErrorCode::kPermissionDenied,
     "a denial beats every allow: ask for less, or have it removed with coordctl role unset",
     ErrorCause::kDeniedByRule},
    {ErrorCode::kPermissionDenied,
     "an administrator can grant it with coordctl user grant NAME admin",
     ErrorCause::kLacksAdminRight},
    {ErrorCode::kPermissionDenied, "an administrator can grant rights with coordctl role allow",
     ErrorCause::kLacksRight},
    {ErrorCode::kTls, "coordctl cert issue --renew renews a certificate, without a login",
     ErrorCause::kUnstated, " expired on "},
    {ErrorCode::kTls, "check --tls-ca, --tls-cert and --tls-key, or the login file"},
});

}  // namespace

ExitCode Printer::fail(const Error& error) const {
  const auto next = std::find_if(kNextSteps.begin(), kNextSteps.end(),
                                 [&](const NextStep& each) { return each.applies_to(error); });
  const auto mentions = [&](const char* words) { return error.message.contains(words); };
  const bool has_hint = (error.code == ErrorCode::kTls && mentions("--tls")) ||
                        (error.code == ErrorCode::kUnauthenticated &&
                         (mentions("signed token") || mentions("URI name")));
  error_line(to_string(error.code),
             next == kNextSteps.end() || has_hint
                 ? error.message
                 : fmt::format("{}; {}", error.message, next->text),
             error.outcome);
  return exit_code_of(error);
}

ExitCode Printer::fail(ExitCode code, std::string_view name, std::string_view message,
                       Outcome outcome) const {
  error_line(name, message, outcome);
  return code;
}

void Printer::note(std::string_view text) const {
  if (!json_) to_standard_error("coordctl: " + one_line(rpc::hide_secrets(text)));
}

bool Printer::finish() const {
  return std::fflush(stdout) == 0 && std::ferror(stdout) == 0;
}

void print_table(const Printer& out, const std::vector<TableRow>& rows) {
  std::vector<std::size_t> widths(rows.front().size());
  for (const TableRow& row : rows) {
    for (std::size_t i = 0; i < widths.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  for (const TableRow& row : rows) {
    std::string line;
    for (std::size_t i = 0; i + 1 < widths.size(); ++i) {
      line += fmt::format("{:<{}}  ", row[i], widths[i]);
    }
    out.line(line + row.back());
  }
}

Result<std::string> read_value(int file, std::string_view name) {
  std::string bytes;
  std::array<char, 65536> buffer;
  while (const ssize_t size = ::read(file, buffer.data(), buffer.size())) {
    if (size < 0 && errno == EINTR) continue;
    if (size < 0)
      return make_error(ErrorCode::kIo, "cannot read {}: {}", name, std::strerror(errno));
    bytes.append(buffer.data(), static_cast<std::size_t>(size));
    if (bytes.size() > limits::kConfigurableRequestBytesMax) {
      return make_error(ErrorCode::kRequestTooLarge,
                        "{} has more than {} bytes, which no server accepts", name,
                        limits::kConfigurableRequestBytesMax);
    }
  }
  return bytes;
}

Result<std::string> read_standard_input() {
  return read_value(STDIN_FILENO, "standard input");
}

Result<std::string> value_of(const std::string& argument) {
  if (argument == "-") return read_standard_input();
  return argument;
}

bool is_interactive() {
  return ::isatty(STDIN_FILENO) != 0 && ::isatty(STDERR_FILENO) != 0;
}

bool confirmed(const Printer& out, const std::string& warning) {
  out.note(warning);
  if (!is_interactive()) return true;
  std::fputs("Continue? [y/N] ", stderr);
  std::array<char, 16> answer{};
  return std::fgets(answer.data(), answer.size(), stdin) != nullptr &&
         (answer[0] == 'y' || answer[0] == 'Y');
}

ExitCode not_confirmed(const Printer& out) {
  return out.fail(ExitCode::kOther, "cancelled", "nothing was changed");
}

}  // namespace coord::ctl
