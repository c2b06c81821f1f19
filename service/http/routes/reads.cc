// Reading keys: one key, a page of a range, one level of a tree, a listing, and a key's history.
#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <memory>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/selection.h"
#include "service/frontend/zoned_time.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

// The JSON that is written in one turn of the loop.
constexpr std::size_t kJsonSliceBytes = 128 * limits::kKiB;
// Limits on one page of a tree's level.
constexpr std::size_t kLevelEntriesMax = 1000;
constexpr std::size_t kLevelReadsMax = 256;

struct ReadQuery {
  Range range;
  std::uint64_t revision = 0;
  std::uint32_t limit = 0;
  std::string cursor = {};
  bool keys_only = false;
  bool count_only = false;
  bool whole_deletes = false;
  std::optional<Selection> selection = {};
  schema::Consistency::Which consistency = schema::Consistency::LINEARIZABLE;
  std::uint64_t bound = 0;  // of the consistency: a revision, or milliseconds

  std::size_t call_bytes() const {
    return kCallStructBytes + range.begin.size() + range.end.size() + cursor.size();
  }
  Values values() const { return keys_only ? Values::kOmitted : Values::kIncluded; }
};

void read_consistency(Arguments& arguments, ReadQuery& query) {
  const auto text = arguments.text("consistency");
  if (!text || *text == "linearizable") return;
  std::string_view bound = *text;
  const std::string_view level = take_until(bound, ':');
  const auto revision = parse_number(bound);
  const auto staleness = parse_duration(bound);
  if (*text == "local") {
    query.consistency = schema::Consistency::LOCAL;
  } else if (level == "at-least" && revision) {
    query.consistency = schema::Consistency::AT_LEAST;
    query.bound = *revision;
  } else if (level == "max-staleness" && staleness) {
    query.consistency = schema::Consistency::MAX_STALENESS_MS;
    query.bound = std::min<std::uint64_t>(static_cast<std::uint64_t>(staleness->count()),
                                          std::numeric_limits<std::uint32_t>::max());
  } else {
    arguments.reject("consistency",
                     "must be linearizable, local, at-least:REVISION or max-staleness:DURATION");
  }
}

// Nothing without any of these arguments.
std::optional<Selection> read_selection(Arguments& arguments) {
  bool given = false;
  const auto bound = [&](std::string_view name) {
    given = given || arguments.has(name);
    return Revision(arguments.positive(name).value_or(0));
  };
  const auto sort_by =
      arguments.choice("sort", {"key", "version", "create_revision", "mod_revision", "value"});
  const Selection selection{
      .sort_by = static_cast<Selection::Attribute>(sort_by.value_or(0)),
      .descending = arguments.flag("descending"),
      .modified = {bound("min_mod_revision"), bound("max_mod_revision")},
      .created = {bound("min_create_revision"), bound("max_create_revision")}};
  return given || !selection.in_key_order() ? std::optional(selection) : std::nullopt;
}

kj::Promise<void> send_read(const Exchange& exchange, const ReadQuery& query, DirectRead& direct) {
  auto call = direct.params();
  call.setDeadlineMs(exchange.deadline_ms);
  auto consistency = call.initConsistency();
  if (query.consistency == schema::Consistency::LOCAL) {
    consistency.setLocal();
  } else if (query.consistency == schema::Consistency::AT_LEAST) {
    consistency.setAtLeast(query.bound);
  } else if (query.consistency == schema::Consistency::MAX_STALENESS_MS) {
    consistency.setMaxStalenessMs(static_cast<std::uint32_t>(query.bound));
  }
  auto read = call.initReads(1)[0];
  query.range.write_to(read.initRange());
  read.setRevision(query.revision);
  read.setLimit(query.limit);
  if (!query.cursor.empty()) read.setCursor(to_data(query.cursor));
  read.setKeysOnly(query.keys_only);
  read.setCountOnly(query.count_only);
  read.setWholeDeletes(query.whole_deletes);
  if (query.selection) encode(*query.selection, read.initSelection());
  return exchange.login->send(direct);
}

Result<schema::RangeResult::Reader> range_of(schema::Kv::ReadResults::Reader reply) {
  if (reply.hasFailure()) return decode(reply.getFailure());
  const auto result = reply.getResults()[0];
  if (result.isFailure()) return decode(result.getFailure());
  return result.getRange();
}

rpc::Task<Result<std::uint64_t>> find_revision_at(const Exchange& exchange, std::string time) {
  const auto ago = parse_duration(time);
  const auto point = parse_zoned_time(time);
  if (!ago && !point) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "\"at\" must be a time such as 2026-01-31T12:00:00Z, or a duration ago "
                         "such as 10m");
  }
  auto call = exchange.services().getKv().revisionAtRequest();
  call.setTimeMs(point ? *point : static_cast<std::uint64_t>(ago->count()));
  call.setAgo(!point);
  call.setDeadlineMs(exchange.deadline_ms);
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  co_return reply.getRevision();
}

Response representation(const Request& request, const ReadQuery& query,
                        schema::KeyValue::Reader item) {
  if (query.keys_only || request.lists(Header::kAccept, kJsonType)) {
    JsonWriter json;
    write_fields(json.object(), item, query.values());
    return json;
  }
  Response response(kBytesType, std::string(view(item.getValue())));
  response.add_header("Coord-Create-Revision", item.getCreateRevision());
  response.add_header("Coord-Version", item.getVersion());
  if (item.getLease() != 0) response.add_header("Coord-Lease", item.getLease());
  if (item.getRemainingMs() != 0) response.add_header("Coord-Remaining-Ms", item.getRemainingMs());
  return response;
}

Response key_response(const Request& request, const ReadQuery& query,
                      const Preconditions& conditions, schema::RangeResult::Reader range) {
  if (range.getItems().size() == 0) {
    const std::string& key = query.range.begin;
    Response response =
        problem(404, "notFound",
                fmt::format("there is no key {}{}", printable(key),
                            key.ends_with('/') ? ": add ?prefix for the keys below it" : ""));
    response.add_revision(range.getRevision());
    return response;
  }
  const auto item = range.getItems()[0];
  if (conditions.match && !conditions.match->matches(item.getModRevision())) {
    return precondition_failed(item, range.getRevision());
  }
  const bool unchanged =
      conditions.none_match && conditions.none_match->matches(item.getModRevision());
  Response response = unchanged ? Response("", "", 304) : representation(request, query, item);
  response.add_etag(item.getModRevision());
  response.add_revision(range.getRevision());
  return response;
}

rpc::Task<Response> page_response(const Exchange& exchange, const ReadQuery& query,
                                  schema::RangeResult::Reader range) {
  JsonWriter json;
  json.object().number("revision", range.getRevision()).number("count", range.getCount());
  if (query.count_only) co_return at_revision(json, range.getRevision());
  write_cursor(json, range.getMore() ? view(range.getCursor()) : "");
  json.array("items");
  const auto items = range.getItems();
  std::size_t yielded_at = 0;
  for (unsigned i = 0; i < items.size(); ++i) {
    if (json.size() - yielded_at >= kJsonSliceBytes) {
      yielded_at = json.size();
      co_await exchange.yield();
    }
    write_item(json, JsonWriter::kItem, items[i], query.values());
  }
  co_return at_revision(json.end_array(), range.getRevision());
}

// One page of the keys and subtrees directly below a prefix. Each read seeks past the last subtree,
// so that the cost does not depend on how many keys the subtrees have.
class LevelPage {
 public:
  LevelPage(ReadQuery query, std::string prefix, std::string separator, std::size_t key_bytes_max)
      : query_(std::move(query)),
        prefix_(std::move(prefix)),
        separator_(std::move(separator)),
        key_bytes_max_(key_bytes_max),
        entries_max_(query_.limit == 0 ? kLevelEntriesMax
                                       : std::min<std::size_t>(query_.limit, kLevelEntriesMax)) {
    if (query_.range.kind == Range::Kind::kPrefix) {
      const auto end = prefix_end(prefix_);
      query_.range.kind = end ? Range::Kind::kBounded : Range::Kind::kToEnd;
      query_.range.end = end.value_or("");
    }
    query_.limit = 2;
    json_.object().array("items");
  }

  // The cursor is "REVISION:KEY". Returns false if it is not from this listing.
  bool resume() {
    const std::string cursor = std::exchange(query_.cursor, {});
    if (cursor.empty()) return true;
    std::string_view key = cursor;
    const auto revision = parse_number(take_until(key, ':'));
    if (!revision || key < query_.range.begin || is_past(key)) return false;
    query_.revision = *revision;
    query_.range.begin = key;
    return true;
  }

  const ReadQuery& next_read() const { return query_; }
  bool is_empty() const { return entries_ == 0; }
  bool wants_more() const {
    return !done_ && entries_ < entries_max_ && reads_ < kLevelReadsMax &&
           bytes_ < limits::kResponseBytesMax;
  }

  void add(schema::RangeResult::Reader range) {
    ++reads_;
    // The first read has established the consistency.
    query_.revision = range.getRevision();
    query_.consistency = schema::Consistency::LOCAL;
    const std::size_t entries_before = entries_;
    for (const auto item : range.getItems()) {
      bytes_ += item.getKey().size() + item.getValue().size();
      if (done_ || view(item.getKey()) < query_.range.begin) continue;  // in a listed subtree
      if (entries_ == entries_max_) return;
      add_entry(item);
    }
    done_ = done_ || !range.getMore();
    // Read further ahead while that yields entries, and little where subtrees are large.
    query_.limit =
        static_cast<std::uint32_t>(2 * std::max<std::size_t>(entries_ - entries_before, 1));
  }

  Response finish() {
    json_.end_array().array("prefixes");
    for (const std::string& subtree : subtrees_) json_.bytes(JsonWriter::kItem, subtree);
    json_.end_array().number("revision", query_.revision).number("count", entries_);
    write_cursor(json_, done_ ? "" : fmt::format("{}:{}", query_.revision, query_.range.begin));
    return at_revision(json_, query_.revision);
  }

 private:
  bool is_past(std::string_view key) const {
    return query_.range.kind == Range::Kind::kBounded && key >= query_.range.end;
  }

  void add_entry(schema::KeyValue::Reader item) {
    ++entries_;
    const std::string_view key = view(item.getKey());
    const std::size_t at = key.find(separator_, prefix_.size());
    std::optional<std::string> next;
    if (at == std::string_view::npos) {
      write_item(json_, JsonWriter::kItem, item, query_.values());
      // The start of a range must not be longer than a key.
      next = key.size() < key_bytes_max_ ? std::optional(std::string(key) + '\0') : prefix_end(key);
    } else {
      next = prefix_end(subtrees_.emplace_back(key.substr(0, at + separator_.size())));
    }
    done_ = !next || is_past(*next);
    if (!done_) query_.range.begin = *std::move(next);
  }

  ReadQuery query_;  // its range is the remainder
  const std::string prefix_;
  const std::string separator_;
  const std::size_t key_bytes_max_;
  const std::size_t entries_max_;
  JsonWriter json_;
  std::vector<std::string> subtrees_;
  std::size_t entries_ = 0;
  std::size_t reads_ = 0;
  std::size_t bytes_ = 0;  // read, including what was skipped
  bool done_ = false;
};

rpc::Task<Response> list_level(const Exchange& exchange, LevelPage& page) {
  if (!page.resume()) co_return bad_request("\"cursor\" is not from an earlier page");
  while (page.wants_more()) {
    DirectRead call(page.next_read().call_bytes());
    co_await send_read(exchange, page.next_read(), call);
    const auto range = range_of(call.results());
    // A client at its rate limit gets a short page, or it would never get any.
    if (!range && range.error().code == ErrorCode::kOverloaded && !page.is_empty()) break;
    if (!range) co_return range.error();
    page.add(*range);
  }
  co_return page.finish();
}

rpc::Task<Response> read_keys(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const std::string key = read_subject(exchange, "key");
  ReadQuery query{.range = read_range(arguments, key)};
  query.revision = arguments.positive("revision").value_or(0);
  const auto at = arguments.text("at");
  if (at && query.revision != 0) arguments.reject("at", "excludes \"revision\"");
  read_consistency(arguments, query);
  query.keys_only = arguments.flag("keys_only");
  query.count_only = arguments.flag("count_only");
  const bool single = query.range.kind == Range::Kind::kSingle;
  std::optional<std::string> separator;
  if (!single) query.selection = read_selection(arguments);
  if (!single && !query.count_only) {
    query.limit = read_limit(arguments);
    query.cursor = read_cursor(arguments);
    if (arguments.flag("prefix")) separator = arguments.bytes("separator");
    if (separator == "") arguments.reject("separator", "must not be empty");
    if (separator && query.selection) arguments.reject("separator", "excludes sorting and filters");
  }
  // Only a point that the client has chosen: a read of the present may begin during a delete.
  query.whole_deletes =
      !arguments.flag("partial") && !single && query.cursor.empty() && (at || query.revision != 0);
  const Preconditions conditions = single ? read_preconditions(exchange) : Preconditions();
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();

  // A cursor has the revision of the first page, while "10m ago" moves on.
  if (at && query.cursor.empty()) {
    const auto revision = co_await find_revision_at(exchange, *at);
    if (!revision) co_return revision.error();
    query.revision = *revision;
  }
  if (separator) {
    const auto page = std::make_unique<LevelPage>(std::move(query), key, *separator,
                                                  etcd_key_bytes_max(exchange.limits()));
    Response response = co_await list_level(exchange, *page);
    co_return response;
  }
  DirectRead call(query.call_bytes());
  co_await send_read(exchange, query, call);
  const auto range = range_of(call.results());
  if (!range) co_return range.error();
  if (single && !query.count_only) {
    co_return key_response(exchange.request, query, conditions, *range);
  }
  Response response = co_await page_response(exchange, query, *range);
  co_return response;
}

void read_list_query(Exchange& exchange, schema::ListQuery::Builder query) {
  Arguments& arguments = *exchange.arguments;
  query.setPrefix(to_data(read_subject(exchange, "key")));
  const auto separator = arguments.bytes("separator");
  if (separator == "") arguments.reject("separator", "must not be empty");
  if (!separator && arguments.has("depth")) arguments.reject("depth", "needs \"separator\"");
  query.setSeparator(to_data(separator.value_or("")));
  query.setDepth(static_cast<std::uint32_t>(arguments.number("depth", UINT32_MAX).value_or(1)));
  query.setContains(to_data(arguments.bytes("contains").value_or("")));
  query.setIgnoreCase(arguments.flag("ignore_case"));
  query.setLargestFirst(arguments.choice("sort", {"key", "size"}).value_or(0) == 1);
  query.setLimit(read_limit(arguments));
  query.setCursor(to_data(read_cursor(arguments)));
  query.setRevision(arguments.positive("revision").value_or(0));
}

rpc::Task<Response> get_keys(Exchange& exchange) {
  return is_watch(exchange) ? watch_keys(exchange) : read_keys(exchange);
}

rpc::Task<Response> list_keys(Exchange& exchange) {
  auto call = exchange.services().getKv().listKeysRequest();
  read_list_query(exchange, call.initQuery());
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.number("revision", reply.getRevision());
    json.number("keys", reply.getKeys()).number("bytes", reply.getBytes());
    write_cursor(json, view(reply.getCursor()));
    json.objects("items", decode_all(reply.getEntries(), to_list_entry), write_list_entry);
    return at_revision(json, reply.getRevision());
  });
}

rpc::Task<Response> get_history(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  auto call = exchange.services().getKv().historyRequest();
  call.setKey(to_data(read_subject(exchange, "key")));
  call.setLimit(read_limit(arguments));
  call.setCursor(to_data(read_cursor(arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("versions", decode_all(reply.getVersions(), to_key_version), write_key_version);
    json.number("compact_revision", reply.getCompactRevision());
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

}  // namespace

const RouteTable kReadRoutes = {
    {Method::GET, "/v1/kv/{key}", get_keys},
    {Method::GET, "/v1/history/{key}", get_history},
    {Method::GET, "/v1/keys/{key}", list_keys},
};

}  // namespace coord::service::http
