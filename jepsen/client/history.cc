#include "jepsen/client/history.h"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>

namespace coord::jepsen {

namespace {

std::string quoted(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') {
      out += '\\';
      out += c;
    } else if (static_cast<unsigned char>(c) < 0x20) {
      out += fmt::format("\\u{:04x}", static_cast<unsigned char>(c));
    } else {
      out += c;
    }
  }
  return out + '"';
}

}  // namespace

std::string& Json::field(std::string_view name) {
  if (!fields_.empty()) fields_ += ',';
  return fields_ += quoted(name) + ':';
}

Json& Json::text(std::string_view name, std::string_view value) {
  field(name) += quoted(value);
  return *this;
}
Json& Json::number(std::string_view name, std::uint64_t value) {
  field(name) += std::to_string(value);
  return *this;
}
Json& Json::flag(std::string_view name, bool value) {
  field(name) += value ? "true" : "false";
  return *this;
}
Json& Json::object(std::string_view name, const Json& value) {
  field(name) += value.str();
  return *this;
}
Json& Json::list(std::string_view name, const std::vector<Json>& values) {
  std::string& out = field(name);
  out += '[';
  for (const Json& value : values) {
    if (&value != &values.front()) out += ',';
    out += value.str();
  }
  out += ']';
  return *this;
}
Json& Json::nothing(std::string_view name) {
  field(name) += "null";
  return *this;
}
Json& Json::record(std::string_view key, const std::optional<KeyValue>& record) {
  if (!record) return nothing(key);
  return object(key, Json()
                         .text("value", record->value)
                         .number("revision", record->mod_revision.value())
                         .number("created", record->create_revision.value())
                         .number("version", record->version));
}

std::uint64_t now_ns() {
  const auto now = std::chrono::steady_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(std::chrono::nanoseconds(now).count());
}

std::uint64_t History::begin(std::string_view operation, const Json& arguments) {
  std::uint64_t number = 0;
  {
    const std::scoped_lock lock(mutex_);
    number = ++last_;
  }
  write(number, "op", operation, arguments);
  return number;
}

void History::succeed(std::uint64_t operation, const Json& answer) {
  write(operation, "outcome", "ok", answer);
}

void History::fail(std::uint64_t operation, const Error& error) {
  write(operation, "outcome", to_string(error.outcome),
        Json().text("error", to_string(error.code)).text("message", error.message));
}

void History::observe(std::uint64_t operation, std::string_view what, const Json& details) {
  write(operation, "observed", what, details);
}

void History::write(std::uint64_t operation, std::string_view name, std::string_view value,
                    const Json& rest) {
  const std::uint64_t at = now_ns();
  std::string line = Json()
                         .text("id", fmt::format("{}.{}", client_, operation))
                         .number("at", at)
                         .text(name, value)
                         .str();
  const std::string more = rest.str();
  if (more != "{}") {
    line.back() = ',';
    line += more.substr(1);
  }
  line += '\n';
  const std::scoped_lock lock(mutex_);
  for (std::string_view left = line; !left.empty();) {
    const ssize_t written = ::write(STDOUT_FILENO, left.data(), left.size());
    if (written <= 0) {
      // An incomplete history would be judged as if it were complete.
      std::perror("jepsen-client: the history cannot be written");
      std::_Exit(1);
    }
    left.remove_prefix(static_cast<std::size_t>(written));
  }
}

}  // namespace coord::jepsen
