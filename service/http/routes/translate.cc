#include "service/http/routes/translate.h"

#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/hash.h"
#include "raft/base/text.h"
#include "schema/codec.h"
#include "schema/limits.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

// Removes ":NUMBER" from the end of `text`.
std::optional<std::uint64_t> take_last_number(std::string_view& text) {
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  return parse_number(std::exchange(text, text.substr(0, colon)).substr(colon + 1));
}

// "lock:NAME:TOKEN", "election:NAME:TOKEN" or "shard:NAME:NUMBER:TOKEN". The name may contain
// colons.
bool parse_guard(std::string_view text, schema::Guard::Builder out) {
  const std::string_view kind = take_until(text, ':');
  out.setToken(take_last_number(text).value_or(0));
  if (kind == "shard") {
    const auto number = take_last_number(text);
    if (!number || *number > std::numeric_limits<std::uint32_t>::max()) return false;
    out.initShard().setGroup(to_data(text));
    out.getShard().setNumber(static_cast<std::uint32_t>(*number));
  } else {
    if (kind != "lock" && kind != "election") return false;
    out.initLock().setName(to_data(text));
    out.getLock().setElection(kind == "election");
  }
  return out.getToken() != 0;
}

bool parse_idempotency_key(std::string_view text, schema::Write::Builder out) {
  text = unquote(text);
  out.setSession(parse_number(take_until(text, '/')).value_or(0));
  out.setSequence(parse_number(text).value_or(0));
  out.setFirstOutstanding(out.getSequence());
  return out.getSession() != 0 && out.getSequence() != 0;
}

// Cap'n Proto's canonical form is the same for any order of the arguments, and in any version.
std::uint32_t canonical_hash(schema::Write::Reader write) {
  const auto words = capnp::canonicalize(write);
  const auto bytes = words.asChars();
  return std::max(static_cast<std::uint32_t>(hash64({bytes.begin(), bytes.size()})), 1u);
}

// Leaves out what a retry may change: how it waits, and from which address it comes.
std::uint32_t fingerprint_of(schema::Write::Reader write) {
  const bool calls_job = write.isJob() && write.getJob().isCall();
  if (!calls_job && !write.isLockAcquire() && !write.isLockAcquireWith() && !write.isLeaseGrant())
    return canonical_hash(write);
  capnp::MallocMessageBuilder message(static_cast<unsigned>(write.totalSize().wordCount + 1));
  message.setRoot(write);
  auto copy = message.getRoot<schema::Write>();
  if (calls_job) {
    auto call = copy.getJob().getCall();
    call.setWait(false);
    call.setElapsedMs(0);
    call.disownResume();
  } else if (copy.isLeaseGrant()) {
    copy.getLeaseGrant().disownHost();
  } else {
    (copy.isLockAcquire() ? copy.getLockAcquire() : copy.getLockAcquireWith().getAcquire())
        .setWait(false);
  }
  return canonical_hash(copy);
}

// An expired session has lost its replies, so an earlier attempt may have been applied.
Error error_of_write(schema::Failure::Reader failure, bool numbered) {
  Error error = decode(failure);
  if (numbered && error.code == ErrorCode::kSessionExpired) error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace

std::string read_subject(Exchange& exchange, std::string_view name) {
  std::string in_path = exchange.captures.empty() ? "" : std::move(exchange.captures.front());
  auto argument = exchange.arguments->bytes(name);
  if (!argument) return in_path;
  if (!in_path.empty()) exchange.arguments->reject(name, "is also given in the path");
  return *std::move(argument);
}

void Range::write_to(schema::KeyRange::Builder out) const {
  out.setBegin(to_data(begin));
  switch (kind) {
    case Kind::kSingle:
      return out.setSingle();
    case Kind::kPrefix:
      return out.setPrefix();
    case Kind::kBounded:
      return out.setEnd(to_data(end));
    case Kind::kToEnd:
      return out.setToEnd();
  }
}

Range read_range(Arguments& arguments, std::string key) {
  const bool prefix = arguments.flag("prefix");
  const auto from = arguments.bytes("from");
  auto end = arguments.bytes("end");
  if (!from && !end) {
    return {.kind = prefix ? Range::Kind::kPrefix : Range::Kind::kSingle, .begin = std::move(key)};
  }
  if (from && !prefix && !key.empty()) arguments.reject("from", "needs \"prefix\", or no key");
  std::string begin = std::max(key, from.value_or(""));
  if (const auto last = prefix ? prefix_end(key) : std::nullopt) {
    // Bounds outside the prefix make the range empty, not reversed.
    begin = std::min(begin, *last);
    end = std::min(end.value_or(*last), *last);
  }
  if (prefix && end) end = std::max(*end, key);
  return {.kind = end ? Range::Kind::kBounded : Range::Kind::kToEnd,
          .begin = std::move(begin),
          .end = end.value_or("")};
}

Range read_deleted_range(Arguments& arguments, std::string key) {
  Range range = read_range(arguments, std::move(key));
  if (arguments.flag("all")) return range;
  if (range.is_everything()) {
    arguments.reject("all", "is required to delete every key");
  } else if (range.begin.empty() && (arguments.flag("prefix") || arguments.bytes("from"))) {
    arguments.reject("all", "is required to delete from an empty prefix or start");
  }
  return range;
}

Lifetime read_lifetime(Arguments& arguments) {
  const Lifetime lifetime{.lease = arguments.number("lease").value_or(0),
                          .ttl = arguments.duration("ttl", milliseconds(limits::kLeaseTtlMsMax)),
                          .keep = arguments.flag("keep_lease")};
  if (lifetime.keep && lifetime.lease != 0) arguments.reject("keep_lease", "excludes \"lease\"");
  return lifetime;
}

schema::Operation::Builder Lifetime::wrap(schema::Operation::Builder out) const {
  auto expiring = out.initExpiring();
  if (ttl) expiring.setTtlMs(static_cast<std::uint64_t>(ttl->count()));
  expiring.setKeepLease(keep && !ttl);
  return expiring.initOperation();
}

Preconditions read_preconditions(Exchange& exchange) {
  const auto read = [&](Header header, std::string_view name) {
    const auto text = exchange.request.header(header);
    auto tags = text ? parse_entity_tags(*text) : std::nullopt;
    if (text && !tags) exchange.arguments->reject(name, R"(must be * or revisions such as "42")");
    return tags;
  };
  return {.match = read(Header::kIfMatch, "If-Match"),
          .none_match = read(Header::kIfNoneMatch, "If-None-Match")};
}

std::uint32_t read_limit(Arguments& arguments) {
  const auto limit = arguments.number("limit", std::numeric_limits<std::uint32_t>::max());
  return static_cast<std::uint32_t>(limit.value_or(0));
}

std::string read_cursor(Arguments& arguments) {
  auto cursor = from_hex(arguments.bytes("cursor").value_or(""));
  if (!cursor) arguments.reject("cursor", "is not from an earlier page");
  return std::move(cursor).value_or("");
}

void write_cursor(JsonWriter& json, std::string_view cursor) {
  json.boolean("more", !cursor.empty()).optional_text("cursor", to_hex(cursor));
}

void write_missing(JsonWriter& json, capnp::List<schema::MissingMember>::Reader members) {
  json.objects("missing", decode_all(members, to_missing_member), write_missing_member);
}

void write_fields(JsonWriter& json, schema::KeyValue::Reader item, Values values) {
  json.bytes("key", view(item.getKey()));
  if (values == Values::kIncluded) json.bytes("value", view(item.getValue()));
  json.number("create_revision", item.getCreateRevision());
  json.number("mod_revision", item.getModRevision());
  json.number("version", item.getVersion()).id("lease", item.getLease());
  if (item.getRemainingMs() != 0) json.number("remaining_ms", item.getRemainingMs());
}

void write_item(JsonWriter& json, std::string_view name, schema::KeyValue::Reader item,
                Values values) {
  if (!item.hasKey()) {
    json.null(name);
    return;
  }
  write_fields(json.object(name), item, values);
  json.end_object();
}

void write_items(JsonWriter& json, std::string_view name,
                 capnp::List<schema::KeyValue>::Reader items, Values values) {
  json.array(name);
  for (const auto item : items) write_item(json, JsonWriter::kItem, item, values);
  json.end_array();
}

Response at_revision(JsonWriter& json, std::uint64_t revision, unsigned status) {
  Response response(json, status);
  response.add_revision(revision);
  return response;
}

Response precondition_failed(schema::KeyValue::Reader found, std::uint64_t revision) {
  const std::uint64_t modified = found.getModRevision();
  JsonWriter json;
  write_problem(json.object(), 412, "compareFailed",
                modified == 0 ? "the key does not exist"
                              : fmt::format("the key exists with modify revision {}", modified));
  if (modified == 0) {
    json.null("found");
  } else {
    json.bytes("found", view(found.getValue()));
  }
  Response response =
      at_revision(json.optional_number("found_mod_revision", modified), revision, 412);
  if (modified != 0) response.add_etag(modified);
  return response;
}

rpc::Task<Response> send_untyped(
    Exchange& exchange, kj::Own<capnp::RequestHook> call,
    std::function<Response(capnp::AnyPointer::Reader, JsonWriter&)> render) {
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const auto reply = co_await call->send();
  JsonWriter json;
  co_return render(reply, json.object());
}

SingleWrite::SingleWrite(Exchange& exchange, std::size_t bytes)
    : exchange_(exchange),
      call_(kCallStructBytes + bytes),
      write_(call_.params().initWrites(1)[0]) {
  call_.params().setDeadlineMs(exchange.deadline_ms);
}

void SingleWrite::read_options() {
  Arguments& arguments = *exchange_.arguments;
  const auto key = exchange_.request.header(Header::kIdempotencyKey);
  if (key && !parse_idempotency_key(*key, write_)) {
    arguments.reject("Idempotency-Key",
                     "must be SESSION/NUMBER, with a session from POST /v1/sessions and a number "
                     "from 1");
  }
  const auto guard = arguments.bytes("guard");
  if (guard && !parse_guard(*guard, write_.initGuard())) {
    arguments.reject("guard",
                     "must be lock:NAME:TOKEN, election:NAME:TOKEN or shard:GROUP:NUMBER:TOKEN");
  }
}

void SingleWrite::take_fingerprint() {
  if (write_.getSession() != 0 && write_.getFingerprint() == 0)
    write_.setFingerprint(fingerprint_of(write_));
}

rpc::Task<std::optional<Response>> SingleWrite::send(schema::WriteResult::Which expected) {
  take_fingerprint();
  const bool numbered = write_.getSession() != 0;
  const Repetition repetition = numbered ? Repetition::kSafe : Repetition::kUnsafe;
  co_await exchange_.login->send(call_);
  const auto reply = call_.results();
  if (reply.hasFailure()) co_return Response(reply.getFailure(), repetition);
  if (result().isFailure()) {
    const Error error = error_of_write(result().getFailure(), numbered);
    if (error.cause == ErrorCause::kNumberReused) co_return reused_idempotency_key();
    co_return Response(error, repetition);
  }
  if (result().which() != expected) co_return reused_idempotency_key();
  co_return std::nullopt;
}

rpc::Task<Response> send_for_revision(Exchange& exchange, SingleWrite& call,
                                      schema::WriteResult::Which expected) {
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  auto failure = co_await call.send(expected);
  if (failure) co_return *std::move(failure);
  JsonWriter json;
  const std::uint64_t revision = call.result().getRevision();
  co_return at_revision(json.object().number("revision", revision), revision);
}

Response reused_idempotency_key() {
  return bad_request("the Idempotency-Key was used for another request", 422);
}

capnp::MessageSize message_size(std::size_t bytes) {
  return {(kCallStructBytes + bytes) / sizeof(capnp::word), 0};
}

}  // namespace coord::service::http
