#include "client/coordctl/context.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <string>

#include "client/coordctl/text.h"

namespace coord::ctl {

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
  const std::string message = one_line(bytes);
  if (json_) {
    const Json line =
        Json::object({{"error", name}, {"message", message}, {"outcome", to_string(outcome)}});
    to_standard_error(line.text());
    return;
  }
  std::string line = "coordctl: " + message;
  if (outcome != Outcome::kNotApplied) line += fmt::format(" (outcome: {})", to_string(outcome));
  to_standard_error(line);
}

namespace {

// Hints that name command-line flags, which messages from servers and the library do not.
struct NextStep {
  ErrorCode code;
  std::string_view text;
};
constexpr auto kNextSteps = std::to_array<NextStep>({
    {ErrorCode::kKeyTooLarge, "coordd --max-key-bytes sets the limit"},
    {ErrorCode::kValueTooLarge, "coordd --max-value-bytes sets the limit"},
    {ErrorCode::kRequestTooLarge, "coordd --max-request-bytes sets the limit"},
    {ErrorCode::kTooManyOperations, "coordd --max-txn-operations sets the limit"},
    {ErrorCode::kUnreachable, "check --endpoints or COORDCTL_ENDPOINTS"},
});

}  // namespace

ExitCode Printer::fail(const Error& error) const {
  const auto next = std::find_if(kNextSteps.begin(), kNextSteps.end(),
                                 [&](const NextStep& each) { return each.code == error.code; });
  error_line(
      to_string(error.code),
      next == kNextSteps.end() ? error.message : fmt::format("{}; {}", error.message, next->text),
      error.outcome);
  return exit_code_of(error);
}

ExitCode Printer::fail(ExitCode code, std::string_view name, std::string_view message,
                       Outcome outcome) const {
  error_line(name, message, outcome);
  return code;
}

void Printer::note(std::string_view text) const {
  if (!json_) to_standard_error("coordctl: " + one_line(text));
}

bool Printer::finish() const {
  return std::fflush(stdout) == 0 && std::ferror(stdout) == 0;
}

Client& Context::client(milliseconds session_ttl) {
  if (!client_) {
    client_.emplace(ClientOptions{.endpoints = globals_.endpoints,
                                  .timeout = globals_.timeout,
                                  .name = "coordctl",
                                  .session_ttl = session_ttl});
  }
  return *client_;
}

std::pair<std::string, std::string> Context::endpoints_variable() const {
  return {"COORDCTL_ENDPOINTS", fmt::format("{}", fmt::join(globals_.endpoints, ","))};
}

Json::Object json_of(const KeyValue& record) {
  return {{"key", Json::bytes(record.key)},
          {"value", Json::bytes(record.value)},
          {"create_revision", Json::number(record.create_revision)},
          {"mod_revision", Json::number(record.mod_revision)},
          {"version", Json::number(record.version)},
          {"lease", Json::number(record.lease)}};
}

}  // namespace coord::ctl
