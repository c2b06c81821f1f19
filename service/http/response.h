// A response, and the translation of errors into problem documents (RFC 9457).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/json_writer.h"
#include "schema/coord.capnp.h"

namespace coord::service::http {

// Whether a request may be sent again although it may have been applied.
enum class Repetition { kUnsafe, kSafe };

struct Response {
  // No content.
  Response() = default;
  // `type` must outlive the response.
  Response(std::string_view type, std::string content, unsigned code = 200);
  // Ends the writer's outermost object.
  Response(JsonWriter& json, unsigned code = 200);
  Response(JsonWriter&& json) : Response(json) {}
  // HTTP libraries repeat any request after 429 and 503, without reading the body. So if that is
  // unsafe, and the request may have been applied, the status is 504 instead.
  Response(const Error& error, Repetition repetition = Repetition::kUnsafe);
  Response(schema::Failure::Reader failure, Repetition repetition = Repetition::kUnsafe);

  // `value` must not come from a client.
  void add_header(std::string_view name, std::string_view value);
  void add_header(std::string_view name, std::uint64_t value);
  void add_etag(std::uint64_t mod_revision);
  void add_revision(std::uint64_t revision) { add_header("Coord-Revision", revision); }

  unsigned status = 204;
  std::string_view content_type;
  std::string headers;  // whole lines
  std::string body;
  // Only the console may be rendered and cached. Anything else is sandboxed, whatever it contains.
  bool is_console = false;
};

inline constexpr std::string_view kJsonType = "application/json";
inline constexpr std::string_view kTextType = "text/plain; charset=utf-8";
inline constexpr std::string_view kBytesType = "application/octet-stream";
inline constexpr std::string_view kProblemType = "application/problem+json";

// For errors that have no ErrorCode, or that HTTP has a more specific status for.
Response problem(unsigned status, std::string_view code, std::string_view message);
// A violation of HTTP itself.
Response bad_request(std::string_view message, unsigned status = 400);
// Writes the fields that every problem has.
void write_problem(JsonWriter& json, unsigned status, std::string_view code,
                   std::string_view message, Outcome outcome = Outcome::kNotApplied);
void write_problem(JsonWriter& json, const Error& error);

unsigned status_of(ErrorCode code);
// "Not Found" for 404.
std::string_view title_of(unsigned status);

// The status line and the headers, except those about the connection and the body's length.
std::string format_head(const Response& response);

}  // namespace coord::service::http
