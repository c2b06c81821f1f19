// The history of one client process: a JSON line when an operation begins and one when it ends.
//
//   {"id":"c1.7","at":1234,"op":"read","keys":["r/1"]}
//   {"id":"c1.7","at":1567,"outcome":"ok","revision":9,"records":{"r/1":null}}
//
// `at` is CLOCK_MONOTONIC in nanoseconds, which all processes of a machine share. The first line is
// written before the operation is submitted, so an operation that never ends is in the history too.
#pragma once

#include <coord/client.h>

#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace coord::jepsen {

// A JSON object, built field by field.
class Json {
 public:
  Json& text(std::string_view name, std::string_view value);
  Json& number(std::string_view name, std::uint64_t value);
  Json& flag(std::string_view name, bool value);
  Json& object(std::string_view name, const Json& value);
  Json& list(std::string_view name, const std::vector<Json>& values);
  Json& nothing(std::string_view name);
  // The record of a key, or null.
  Json& record(std::string_view key, const std::optional<KeyValue>& record);

  std::string str() const { return "{" + fields_ + "}"; }

 private:
  std::string& field(std::string_view name);
  std::string fields_;
};

std::uint64_t now_ns();

// Thread-safe.
class History {
 public:
  explicit History(std::string client) : client_(std::move(client)) {}

  // Returns the operation's number, for the calls below.
  std::uint64_t begin(std::string_view operation, const Json& arguments);
  void succeed(std::uint64_t operation, const Json& answer);
  void fail(std::uint64_t operation, const Error& error);
  // Something that was observed in the course of an operation, such as the events of a watch.
  void observe(std::uint64_t operation, std::string_view what, const Json& details);

 private:
  void write(std::uint64_t operation, std::string_view name, std::string_view value,
             const Json& rest);

  const std::string client_;
  std::mutex mutex_;
  std::uint64_t last_ = 0;
};

}  // namespace coord::jepsen
