// The translations that several handlers share: keys and ranges, cursors, calls and writes.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

#include "raft/base/json_writer.h"
#include "schema/coord.capnp.h"
#include "schema/records_codec.h"
#include "schema/records_json.h"
#include "service/api/endpoint.h"
#include "service/http/exchange.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

// --- Arguments ---

// The key or name at the end of the path or, if the path has none, in the argument `name`.
std::string read_subject(Exchange& exchange, std::string_view name);

struct Range {
  enum class Kind { kSingle, kPrefix, kBounded, kToEnd };

  Kind kind = Kind::kSingle;
  std::string begin = {};
  std::string end = {};  // if kBounded

  bool is_everything() const {
    return begin.empty() && (kind == Kind::kPrefix || kind == Kind::kToEnd);
  }
  void write_to(schema::KeyRange::Builder out) const;
};
// The range that the arguments `prefix`, `from` and `end` make of `key`.
Range read_range(Arguments& arguments, std::string key);
// The same for a deletion, which needs the argument `all` for every key: an empty shell variable
// must not delete everything.
Range read_deleted_range(Arguments& arguments, std::string key);

// The arguments `lease`, `ttl` and `keep_lease` of a put or an increment.
struct Lifetime {
  std::uint64_t lease = 0;
  std::optional<milliseconds> ttl = {};
  bool keep = false;

  // Makes `out` an Expiring, and returns the operation within.
  schema::Operation::Builder wrap(schema::Operation::Builder out) const;
};
Lifetime read_lifetime(Arguments& arguments);

// The headers If-Match and If-None-Match.
struct Preconditions {
  std::optional<EntityTags> match = {};
  std::optional<EntityTags> none_match = {};

  bool any() const { return match || none_match; }
};
Preconditions read_preconditions(Exchange& exchange);

std::uint32_t read_limit(Arguments& arguments);
// Cursors are the services' own, in hexadecimal. Empty: the first page.
std::string read_cursor(Arguments& arguments);

// All but `wait`. In jobs.cc.
void read_job_call(Arguments& arguments, schema::JobWrite::Call::Builder call);

// --- Results ---

// Writes the fields `more` and `cursor`. An empty cursor marks the last page.
void write_cursor(JsonWriter& json, std::string_view cursor);

// Writes the field `missing`: the members that a result for the whole cluster does not cover.
void write_missing(JsonWriter& json, capnp::List<schema::MissingMember>::Reader members);

enum class Values { kIncluded, kOmitted };
// Writes the fields of a key-value into the open object.
void write_fields(JsonWriter& json, schema::KeyValue::Reader item,
                  Values values = Values::kIncluded);
// Writes null for a key-value that is absent from its message.
void write_item(JsonWriter& json, std::string_view name, schema::KeyValue::Reader item,
                Values values = Values::kIncluded);
void write_items(JsonWriter& json, std::string_view name,
                 capnp::List<schema::KeyValue>::Reader items, Values values = Values::kIncluded);

// Ends the writer's object, and adds the header Coord-Revision.
Response at_revision(JsonWriter& json, std::uint64_t revision, unsigned status = 200);

// Status 412, with the key's current state. `found` is empty if the key does not exist.
Response precondition_failed(schema::KeyValue::Reader found, std::uint64_t revision);

// --- Plain calls ---

// The part of plain_call() that does not depend on the call's types, and so is compiled once.
rpc::Task<Response> send_untyped(
    Exchange& exchange, kj::Own<capnp::RequestHook> call,
    std::function<Response(capnp::AnyPointer::Reader, JsonWriter&)> render);

// Finishes the arguments, and sends the call with the request's deadline, if it has such a field.
// Unless either fails, `render(reply, json)` writes the fields of the response's object, or returns
// the response. It runs after the handler has returned, so it must not refer to its locals.
template <class Params, class Results, class Render>
rpc::Task<Response> plain_call(Exchange& exchange, capnp::Request<Params, Results>& call,
                               Render render) {
  if constexpr (requires { call.setDeadlineMs(0); }) call.setDeadlineMs(exchange.deadline_ms);
  const auto typed = [render](capnp::AnyPointer::Reader untyped, JsonWriter& json) -> Response {
    const auto reply = untyped.getAs<Results>();
    if (reply.hasFailure()) return reply.getFailure();
    if constexpr (std::is_void_v<
                      std::invoke_result_t<Render, typename Results::Reader, JsonWriter&>>) {
      render(reply, json);
      return json;
    } else {
      return render(reply, json);
    }
  };
  return send_untyped(exchange, capnp::RequestHook::from(kj::mv(call)), typed);
}

// --- Writes ---

// A call of Kv.write with one write.
class SingleWrite final {
 public:
  // `bytes`: about how large the keys and values are.
  explicit SingleWrite(Exchange& exchange, std::size_t bytes = 0);
  ~SingleWrite() noexcept {}

  // Reads the Idempotency-Key header and the argument `guard`. Errors go to the arguments.
  void read_options();
  schema::Write::Builder write() { return write_; }

  // Sets a numbered write's fingerprint, unless it has one. send() calls it.
  void take_fingerprint();
  // Returns the response if the write failed. Otherwise, result() is of the expected kind.
  rpc::Task<std::optional<Response>> send(schema::WriteResult::Which expected);
  // After send(). Empty if the call failed as a whole.
  schema::WriteResult::Reader result() const {
    const auto reply = call_.results();
    return reply.hasFailure() ? schema::WriteResult::Reader() : reply.getResults()[0];
  }

 private:
  Exchange& exchange_;
  DirectWrite call_;
  schema::Write::Builder write_;
};

// Finishes the arguments, and sends a write whose only result is its revision.
rpc::Task<Response> send_for_revision(Exchange& exchange, SingleWrite& call,
                                      schema::WriteResult::Which expected);

// For a remembered result that does not fit the request.
Response reused_idempotency_key();

// About what a call's parameters take besides their keys and values.
inline constexpr std::size_t kCallStructBytes = 256;
// Without a size, each message of a call allocates and clears 8 KiB.
capnp::MessageSize message_size(std::size_t bytes);

}  // namespace coord::service::http
