#include "service/http/response.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <utility>

#include "schema/codec.h"

namespace coord::service::http {

namespace {

constexpr std::string_view kCommonHeaders =
    "X-Content-Type-Options: nosniff\r\n"
    "Cross-Origin-Resource-Policy: same-origin\r\n";
constexpr std::string_view kDataHeaders =
    "Cache-Control: no-store\r\n"
    "Content-Security-Policy: default-src 'none'; frame-ancestors 'none'; sandbox\r\n";
constexpr std::string_view kConsoleHeaders =
    "Cache-Control: no-cache\r\n"
    "Referrer-Policy: same-origin\r\n"
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; "
    "frame-ancestors 'none'; require-trusted-types-for 'script'\r\n";

bool invites_retry(unsigned status) {
  return status == 429 || status == 503;
}

// Empty for the causes that a client has no use for.
std::string_view cause_name(ErrorCause cause) {
  if (cause == ErrorCause::kWouldGainRight) return "would_gain_right";
  if (cause == ErrorCause::kSettingChanged) return "setting_changed";
  if (cause == ErrorCause::kPartialDelete) return "partial_delete";
  return overload_name(cause);
}

void write_error(JsonWriter& json, unsigned status, const Error& error) {
  write_problem(json, status, to_string(error.code), error.message, error.outcome);
  if (!error.leader_hint.empty()) json.text("leader", error.leader_hint);
  if (const auto cause = cause_name(error.cause); !cause.empty()) json.text("cause", cause);
  if (error.retry_after.count() > 0) {
    json.number("retry_after_ms", static_cast<std::uint64_t>(error.retry_after.count()));
  }
  if (!error.revision.is_zero()) json.number("revision", error.revision.value());
}

}  // namespace

Response::Response(std::string_view type, std::string content, unsigned code)
    : status(code), content_type(type), body(std::move(content)) {}

Response::Response(JsonWriter& json, unsigned code)
    : status(code), content_type(code >= 400 ? kProblemType : kJsonType) {
  body = json.end_object().take();
  body += '\n';
}

Response::Response(const Error& error, Repetition repetition) {
  unsigned code = status_of(error.code);
  if (invites_retry(code) && error.outcome != Outcome::kNotApplied &&
      repetition == Repetition::kUnsafe) {
    code = 504;
  }
  JsonWriter json;
  write_error(json.object(), code, error);
  *this = Response(json, code);
  // Not Basic, for which a browser would open its password dialog over the console.
  if (status == 401) add_header("WWW-Authenticate", "Bearer realm=\"coord\"");
  if (invites_retry(status)) {
    const auto wait = std::chrono::ceil<std::chrono::seconds>(error.retry_after).count();
    add_header("Retry-After", std::max<std::uint64_t>(static_cast<std::uint64_t>(wait), 1));
  }
}

Response::Response(schema::Failure::Reader failure, Repetition repetition)
    : Response(decode(failure), repetition) {}

void Response::add_header(std::string_view name, std::string_view value) {
  constexpr std::size_t kUsualBytes = 127;
  headers.reserve(kUsualBytes);
  headers.append(name).append(": ").append(value).append("\r\n");
}

void Response::add_header(std::string_view name, std::uint64_t value) {
  add_header(name, fmt::format_int(value).c_str());
}

void Response::add_etag(std::uint64_t mod_revision) {
  headers.append("ETag: \"").append(fmt::format_int(mod_revision).c_str()).append("\"\r\n");
}

Response problem(unsigned status, std::string_view code, std::string_view message) {
  JsonWriter json;
  write_problem(json.object(), status, code, message);
  return {json, status};
}

Response bad_request(std::string_view message, unsigned status) {
  const ErrorCode code = status == 413 || status == 431 ? ErrorCode::kRequestTooLarge
                         : status >= 500                ? ErrorCode::kUnsupported
                                                        : ErrorCode::kInvalidArgument;
  return problem(status, to_string(code), message);
}

void write_problem(JsonWriter& json, unsigned status, std::string_view code,
                   std::string_view message, Outcome outcome) {
  json.number("status", status).text("title", title_of(status)).text("code", code);
  json.text("message", message).text("outcome", to_string(outcome));
}

void write_problem(JsonWriter& json, const Error& error) {
  write_error(json, status_of(error.code), error);
}

unsigned status_of(ErrorCode code) {
  using enum ErrorCode;
  switch (code) {
    case kInvalidArgument:
    case kEmptyKey:
    case kReversedRange:
    case kZeroTtl:
    case kKeyTooLarge:
    case kTooManyOperations:
    case kReservedKey:
    case kFutureRevision:
      return 400;
    case kUnauthenticated:
      return 401;
    case kPermissionDenied:
      return 403;
    case kLeaseNotFound:
    case kLockNotFound:
    case kNoLeaderElected:
    case kMemberNotFound:
    case kUserNotFound:
    case kRoleNotFound:
    case kKeyNotFound:
      return 404;
    case kLeaseExists:
    case kReplyDiscarded:
    case kLockNotHeld:
    case kLockBusy:
    case kLockCancelled:
    case kStaleToken:
    case kLockModeMismatch:
    case kNotANumber:
    case kNumberOverflow:
    case kRunFailed:
    case kMemberExists:
    case kUserExists:
    case kRoleExists:
    case kChangeInFlight:
    case kNotCaughtUp:
    case kWouldLoseQuorum:
    case kWrongCluster:
    case kWrongMember:
    case kWrongIncarnation:
    case kTls:
    case kInUse:
      return 409;
    case kCompacted:
    case kSessionExpired:
      return 410;
    case kValueTooLarge:
    case kRequestTooLarge:
      return 413;
    case kOverloaded:
      return 429;
    case kUnsupported:
      return 501;
    case kNotLeader:
    case kNoQuorum:
    case kDeadlineExceeded:
    case kShuttingDown:
    case kUnreachable:
    case kConnectionLost:
    case kCancelled:
    case kMemberRemoved:
      return 503;
    case kStorageFull:
    case kQuotaExceeded:
      return 507;
    case kInternal:
    case kIo:
    case kCorrupt:
      break;
  }
  return 500;
}

std::string_view title_of(unsigned status) {
  using Title = std::pair<unsigned, std::string_view>;
  static constexpr auto kTitles = std::to_array<Title>({
      {200, "OK"},
      {101, "Switching Protocols"},
      {201, "Created"},
      {202, "Accepted"},
      {204, "No Content"},
      {301, "Moved Permanently"},
      {304, "Not Modified"},
      {400, "Bad Request"},
      {401, "Unauthorized"},
      {403, "Forbidden"},
      {404, "Not Found"},
      {405, "Method Not Allowed"},
      {408, "Request Timeout"},
      {409, "Conflict"},
      {410, "Gone"},
      {412, "Precondition Failed"},
      {413, "Content Too Large"},
      {415, "Unsupported Media Type"},
      {417, "Expectation Failed"},
      {422, "Unprocessable Content"},
      {426, "Upgrade Required"},
      {429, "Too Many Requests"},
      {431, "Request Header Fields Too Large"},
      {501, "Not Implemented"},
      {503, "Service Unavailable"},
      {504, "Gateway Timeout"},
      {505, "HTTP Version Not Supported"},
      {507, "Insufficient Storage"},
  });
  const auto found = std::ranges::find(kTitles, status, &Title::first);
  return found == kTitles.end() ? "Internal Server Error" : found->second;
}

std::string format_head(const Response& response) {
  constexpr std::size_t kUsualBytes = 640;
  std::string head;
  head.reserve(kUsualBytes);
  head.append("HTTP/1.1 ").append(fmt::format_int(response.status).c_str()).append(" ");
  head.append(title_of(response.status)).append("\r\n");
  if (!response.content_type.empty()) {
    head.append("Content-Type: ").append(response.content_type).append("\r\n");
  }
  head.append(response.headers).append(kCommonHeaders);
  head.append(response.is_console ? kConsoleHeaders : kDataHeaders);
  return head;
}

}  // namespace coord::service::http
