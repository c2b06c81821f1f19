#include "client/coordctl/commands/tree.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

void print_child(const Printer& out, const std::string& name, bool subtree) {
  if (!out.json()) return out.line(escape(name));
  out.object(json_object().bytes("key", name).boolean("prefix", subtree));
}

// Returns nullopt if the source changed between the read and the write.
std::optional<ExitCode> try_to_copy(Context& context, const CopyArguments& arguments) {
  const Printer& out = context.out();
  const Result<GetResult> source = context.client().get(arguments.source);
  if (!source) return out.fail(source.error());
  if (!source->found()) {
    return out.fail(ExitCode::kNotFound, "notFound", "there is no key " + brief(arguments.source));
  }
  const KeyValue& record = *source->record;
  Txn change;
  change.when(txn::mod_revision(record.key) == record.mod_revision);
  if (!arguments.overwrite) change.when(txn::absent(arguments.target));
  txn::PutOptions options{.lease = record.lease};
  if (record.remaining.count() != 0) options.ttl = record.remaining;
  change.then(txn::put(arguments.target, record.value, options));
  if (arguments.move) change.then(txn::del(record.key));
  const Result<TxnResult> result = context.guarded_txn(arguments.guard, change);
  if (!result) return out.fail(result.error());
  if (!result->succeeded && result->failed_compare == 0) return std::nullopt;
  if (!result->succeeded) {
    return out.fail(ExitCode::kCompareFailed, "compareFailed",
                    fmt::format("{} exists; --overwrite replaces it", brief(arguments.target)));
  }
  out.result(json_object().number("revision", result->revision),
             fmt::format("revision {}", result->revision));
  return ExitCode::kOk;
}

}  // namespace

KeyRange prefix_from(std::string prefix, std::string from, const std::string& to) {
  if (from <= prefix && to.empty()) return KeyRange::prefix(std::move(prefix));
  std::string end = prefix_end(prefix).value_or("");
  if (!to.empty() && (end.empty() || to < end)) end = to;
  if (from < prefix) from = std::move(prefix);
  if (end.empty()) return KeyRange::from(std::move(from));
  if (from > end) from = end;
  return KeyRange::between(std::move(from), std::move(end));
}

Result<Revision> for_each_key(Client& client, const KeyRange& range, RangeOptions options,
                              const std::function<Status(const KeyValue&)>& visit) {
  while (true) {
    Result<RangeResult> page = client.range(range, options);
    if (!page) return page.error();
    for (const KeyValue& record : page->items) {
      if (const Status visited = visit(record); !visited) return visited.error();
    }
    if (!page->more) return page->revision;
    options.revision = page->revision;
    options.cursor = std::move(page->cursor);
  }
}

Result<Revision> revision_at(Context& context, PointInTime time) {
  if (time.is_local) {
    context.out().note("a time without a zone is local: reading as of " +
                       format_time(static_cast<std::uint64_t>(time.time.count())));
  }
  Client& client = context.client();
  return time.ago ? client.revision_ago(time.time) : client.revision_at(time.time);
}

Status check_guard(Client& client, const Guard& guard) {
  if (guard.token.is_zero()) return {};
  const Result<TxnResult> checked = client.txn(Txn(), {.guard = guard});
  if (checked) return {};
  Error error = checked.error();
  error.outcome = Outcome::kNotApplied;
  return error;
}

ExitCode ls(Context& context, const ListArguments& arguments) {
  // Small, because all but the first key of a subtree are read in vain.
  constexpr std::size_t kPageKeys = 128;
  const std::string& separator = arguments.separator;
  std::string parent = arguments.prefix;
  if (!parent.empty() && !parent.ends_with(separator)) parent += separator;
  if (arguments.details) return ls_with_details(context, arguments, parent);
  RangeOptions options = {.revision = arguments.revision, .limit = kPageKeys, .keys_only = true};
  options.whole_deletes = !arguments.revision.is_zero() && !arguments.partial;
  std::string child;  // the last one printed
  bool subtree = false;
  for (std::string from;;) {
    Result<RangeResult> page = context.client().range(prefix_from(parent, from), options);
    if (!page) return context.out().fail(page.error());
    for (const KeyValue& record : page->items) {
      if (subtree && record.key.starts_with(child)) continue;
      const std::size_t end = record.key.find(separator, parent.size());
      subtree = end != std::string::npos;
      child = subtree ? record.key.substr(0, end + separator.size()) : record.key;
      print_child(context.out(), child, subtree);
    }
    if (!page->more) break;
    options.revision = page->revision;
    // Seek past the rest of a subtree, however large it is.
    const bool seeks = subtree && !page->items.empty();
    options.cursor = seeks ? std::string() : std::move(page->cursor);
    if (seeks) from = prefix_end(child).value_or("");
    if (seeks && from.empty()) break;
  }
  if (child.empty() && !parent.empty()) context.out().note("no key begins with " + brief(parent));
  return ExitCode::kOk;
}

ExitCode copy_key(Context& context, const CopyArguments& arguments) {
  constexpr int kAttempts = 10;
  if (arguments.source == arguments.target) {
    return context.out().usage("SOURCE and TARGET are the same key");
  }
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    if (const std::optional<ExitCode> code = try_to_copy(context, arguments)) return *code;
  }
  return context.out().fail(
      ExitCode::kCompareFailed, "compareFailed",
      fmt::format("{} was changed during each of {} attempts", brief(arguments.source), kAttempts));
}

}  // namespace coord::ctl
