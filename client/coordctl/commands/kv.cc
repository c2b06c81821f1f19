// The commands put, get, history, del, cas and increment.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <variant>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/tree.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/storage/files.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

// Counts the keys in the range, at the revision and with the consistency of `options`.
Result<std::uint64_t> count_keys(Client& client, const KeyRange& range, RangeOptions options = {}) {
  options.count_only = true;
  while (true) {
    Result<RangeResult> page = client.range(range, options);
    if (!page) return page.error();
    if (!page->more) return page->count;
    options.revision = page->revision;
    options.cursor = std::move(page->cursor);
  }
}

Status read_live_history(Context& context, const HistoryArguments& arguments,
                         const VisitVersion& visit) {
  HistoryOptions options;
  options.limit = static_cast<std::size_t>(std::min<std::uint64_t>(arguments.limit, UINT32_MAX));
  while (true) {
    const Result<HistoryResult> page = context.client().history(arguments.key, options);
    if (!page) return page.error();
    if (!std::ranges::all_of(page->versions, visit) || page->cursor.empty()) return {};
    options.cursor = page->cursor;
  }
}

void print_version(const Printer& out, const KeyVersion& version) {
  if (out.json()) return out.object(version, write_key_version);
  const std::string time = version.time_ms == 0 ? "-" : format_time(version.time_ms);
  out.line(fmt::format("{}\t{}\t{}\t{}", version.revision, time,
                       version.author.empty() ? "-" : escape(version.author),
                       version.deleted ? "delete" : "put\t" + escape(version.value)));
}

// Prints one line of `get --prefix`. Key and value are escaped, so the line has exactly one tab.
void print_record(const Printer& out, const GetArguments& arguments, const KeyValue& record) {
  if (out.json()) {
    JsonWriter json = json_object().bytes("key", record.key);
    if (!arguments.keys_only) json.bytes("value", record.value);
    write_metadata(json, record);
    out.object(std::move(json));
  } else if (arguments.keys_only) {
    out.line(escape(record.key));
  } else if (arguments.value_only) {
    out.line(record.value);
  } else {
    out.line(escape(record.key) + '\t' + escape(record.value));
  }
}

Consistency consistency_of(const GetArguments& arguments) {
  return arguments.stale ? Consistency::local() : Consistency();
}

RangeOptions options_of(const GetArguments& arguments) {
  return {.revision = arguments.revision,
          .keys_only = arguments.keys_only,
          .consistency = consistency_of(arguments),
          .sort_by = arguments.sort_by,
          .descending = arguments.descending,
          .created = arguments.created,
          .modified = arguments.modified,
          .whole_deletes = arguments.prefix && !arguments.revision.is_zero() && !arguments.partial};
}

// Notes the revision of a stale read, which may be behind the cluster's.
void note_staleness(const Printer& out, const GetArguments& arguments, Revision revision) {
  if (!arguments.stale) return;
  out.note(fmt::format("stale read as of revision {}; not confirmed by a majority", revision));
}

ExitCode get_one(Context& context, const GetArguments& arguments) {
  const Result<GetResult> result = context.client().get(
      arguments.key, {.revision = arguments.revision, .consistency = consistency_of(arguments)});
  if (!result) return context.out().fail(result.error());
  note_staleness(context.out(), arguments, result->revision);
  if (!result->found()) {
    const std::string hint =
        prefix_hint(context.client(), "get", arguments.key,
                    {.revision = result->revision, .consistency = consistency_of(arguments)});
    return context.out().fail(ExitCode::kNotFound, "notFound",
                              fmt::format("there is no key {}{}{}", brief(arguments.key),
                                          hint.empty() ? "" : "; ", hint));
  }
  if (context.out().json() || arguments.keys_only) {
    print_record(context.out(), arguments, *result->record);
  } else if (arguments.value_only) {
    context.out().raw(result->record->value);
  } else {
    context.out().line(result->record->value);
  }
  return ExitCode::kOk;
}

// Prints the --from to continue with; nothing else shows that the list was cut short.
void note_more(Context& context, const KeyRange& range, RangeOptions options, RangeResult page) {
  if (options.sort_by != SortBy::kKey || options.descending) {
    return context.out().note("more: raise --limit");
  }
  options.limit = 1;
  options.keys_only = true;
  options.revision = page.revision;
  options.cursor = std::move(page.cursor);
  const Result<RangeResult> next = context.client().range(range, std::move(options));
  if (!next || next->items.empty()) return;
  context.out().note(fmt::format("more: --from {}", shell_word(next->items.front().key)));
}

ExitCode get_prefix(Context& context, const GetArguments& arguments) {
  RangeOptions options = options_of(arguments);
  options.limit = arguments.limit;
  const KeyRange range = prefix_from(arguments.key, arguments.from, arguments.to);
  while (true) {
    Result<RangeResult> page = context.client().range(range, options);
    if (!page) return context.out().fail(page.error());
    if (options.cursor.empty()) note_staleness(context.out(), arguments, page->revision);
    for (const KeyValue& record : page->items) print_record(context.out(), arguments, record);
    if (!page->more) return ExitCode::kOk;
    if (arguments.limit != 0) {
      if (page->items.size() >= options.limit) {
        note_more(context, range, options, *std::move(page));
        return ExitCode::kOk;
      }
      options.limit -= page->items.size();
    }
    options.revision = page->revision;
    options.cursor = std::move(page->cursor);
  }
}

ExitCode get_count(Context& context, const GetArguments& arguments) {
  const KeyRange range = arguments.prefix ? prefix_from(arguments.key, arguments.from, arguments.to)
                                          : KeyRange::key(arguments.key);
  const Result<std::uint64_t> count = count_keys(context.client(), range, options_of(arguments));
  if (!count) return context.out().fail(count.error());
  context.out().result(json_object().number("count", *count), fmt::to_string(*count));
  return ExitCode::kOk;
}

// Curl and others read a value like @file from that file, and coordctl does not.
Status check_file_name(const Printer& out, const std::string& value) {
  if (value.size() < 2 || value.front() != '@') return {};
  const std::string advice = fmt::format("to store a file's contents, pass the value as - < {}",
                                         shell_word(value.substr(1)));
  if (struct stat file{}; ::stat(value.c_str() + 1, &file) == 0 && !S_ISDIR(file.st_mode)) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "{} names a file, but @ does not read one: {}. To store this text, pipe it into -",
        brief(value), advice);
  }
  if (value.find_first_of(" \n") == std::string::npos) {
    out.note(fmt::format("the value is the text {}; {}", brief(value), advice));
  }
  return {};
}

Result<std::string> value_to_put(const PutArguments& arguments) {
  if (arguments.file.empty()) return value_of(arguments.value);
  if (arguments.file == "-") return read_standard_input();
  const FileDescriptor file(::open(arguments.file.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return file_error("open", arguments.file);
  return read_value(file.get(), arguments.file);
}

ExitCode compare_failed(const Printer& out, const std::string& key,
                        const std::optional<KeyValue>& current) {
  return out.fail(ExitCode::kCompareFailed, "compareFailed",
                  current ? fmt::format("compare failed: {} is {} (mod revision {})", brief(key),
                                        brief(current->value), current->mod_revision)
                          : fmt::format("compare failed: there is no key {}", brief(key)));
}

KeyRange range_of(const DeleteArguments& arguments) {
  if (arguments.all) return KeyRange::all();
  return arguments.prefix ? KeyRange::prefix(arguments.key) : KeyRange::key(arguments.key);
}

ExitCode del_dry_run(Context& context, const DeleteArguments& arguments) {
  const Status held = check_guard(context.client(), arguments.guard);
  if (!held) return context.out().fail(held.error());
  const Result<std::uint64_t> count = count_keys(context.client(), range_of(arguments));
  if (!count) return context.out().fail(count.error());
  context.out().result(json_object().number("would_delete", *count),
                       fmt::format("would delete {}", *count));
  return ExitCode::kOk;
}

// Returns true if the deletion may proceed.
Result<bool> confirm_deletion(Context& context, const DeleteArguments& arguments) {
  if (!arguments.prefix || arguments.yes || !is_interactive()) return true;
  const std::string which =
      arguments.all ? "every key" : "every key that begins with " + brief(arguments.key);
  const Result<std::uint64_t> count = count_keys(context.client(), range_of(arguments));
  if (!count) return count.error();
  return *count == 0 ||
         confirmed(context.out(), fmt::format("this deletes {} ({})", which, *count));
}

// Shows how to read the deleted keys, or suggests --prefix if nothing was deleted.
void note_after_deletion(Context& context, const DeleteArguments& arguments,
                         const DeleteResult& result) {
  if (arguments.prefix && result.deleted != 0) {
    if (context.out().json()) return;
    // A large delete takes several revisions, and reports only its last.
    const Revision before = result.revision.prev();
    const auto left = count_keys(context.client(), range_of(arguments),
                                 {.revision = before, .whole_deletes = true});
    std::string point = "--at TIME, with a time before this command";
    if (left ? *left >= result.deleted : left.error().cause == ErrorCause::kPartialDelete)
      point = fmt::format("--rev {}", left ? before : left.error().revision);
    context.out().note(fmt::format("to read the deleted keys: coordctl get {} --prefix {}",
                                   shell_word(arguments.key), point));
  } else if (!arguments.prefix && result.deleted == 0) {
    const std::string hint = prefix_hint(context.client(), "del", arguments.key);
    if (!hint.empty()) {
      context.out().note(fmt::format("there is no key {}; {}", brief(arguments.key), hint));
    }
  }
}

void print_deleted(const Printer& out, const DeleteArguments& arguments,
                   const DeleteResult& result) {
  if (out.json()) {
    JsonWriter fields = json_object().number("revision", result.revision);
    fields.number("deleted", result.deleted);
    if (arguments.want_previous) fields.objects("previous", result.previous, write_key_value);
    return out.object(std::move(fields));
  }
  out.line(fmt::format("deleted {}, revision {}", result.deleted, result.revision));
  for (const KeyValue& record : result.previous)
    out.line(escape(record.key) + '\t' + escape(record.value));
}

ExitCode del_if(Context& context, const DeleteArguments& arguments) {
  const std::string& key = arguments.key;
  const Compare expected = arguments.expect_value
                               ? txn::value(key) == *arguments.expect_value
                               : txn::mod_revision(key) == Revision(*arguments.expect_revision);
  const Result<TxnResult> result = context.guarded_txn(
      arguments.guard,
      Txn().when(expected).then(txn::del(key, {.want_previous = arguments.want_previous})));
  if (!result) return context.out().fail(result.error());
  if (!result->succeeded) return compare_failed(context.out(), key, result->actual());
  DeleteResult deleted{.revision = result->revision, .deleted = 1};
  for (const TxnOperationResult& each : result->results) {
    if (const auto* done = std::get_if<TxnOperationResult::Delete>(&each.what))
      deleted.previous = done->previous;
  }
  print_deleted(context.out(), arguments, deleted);
  return ExitCode::kOk;
}

Result<DeleteResult> delete_range(Context& context, const DeleteArguments& arguments,
                                  const KeyRange& range) {
  return context.guarded<DeleteResult>(arguments.guard, [&](const Guard& guard) {
    return context.client().del_range(range,
                                      {.want_previous = arguments.want_previous, .guard = guard});
  });
}

// A full disk limits the size of a delete, so delete the range one page at a time.
Result<DeleteResult> delete_in_parts(Context& context, const DeleteArguments& arguments) {
  context.out().note("the disk is full: deleting in parts, each with its own revision");
  DeleteResult total;
  for (std::string from = arguments.key;;) {
    const Result<RangeResult> page = context.client().range(prefix_from(arguments.key, from));
    if (!page) return page.error();
    if (page->items.empty()) return total;
    std::string end = page->items.back().key + '\0';
    const Result<DeleteResult> part =
        delete_range(context, arguments, KeyRange::between(from, end));
    if (!part) return part.error();
    total.deleted += part->deleted;
    total.revision = part->revision;
    from = std::move(end);
  }
}

}  // namespace

ExitCode put(Context& context, const PutArguments& arguments) {
  if (const Status meant = check_file_name(context.out(), arguments.value); !meant) {
    return context.out().usage(meant.error().message);
  }
  Result<std::string> value = value_to_put(arguments);
  if (!value) return context.out().fail(value.error());
  const auto result = context.guarded<PutResult>(arguments.guard, [&](const Guard& guard) {
    return context.client().put(arguments.key, *value,
                                {.lease = arguments.lease,
                                 .want_previous = arguments.want_previous,
                                 .guard = guard,
                                 .ttl = arguments.ttl,
                                 .keep_lease = arguments.keep_lease});
  });
  if (!result) return context.out().fail(result.error());
  if (context.out().json()) {
    JsonWriter fields = json_object().number("revision", result->revision);
    if (arguments.want_previous) write_item(fields, "previous", result->previous);
    context.out().object(std::move(fields));
    return ExitCode::kOk;
  }
  context.out().line(fmt::format("revision {}", result->revision));
  if (result->previous) context.out().line("previous\t" + escape(result->previous->value));
  return ExitCode::kOk;
}

ExitCode get(Context& context, const GetArguments& arguments) {
  if (arguments.at) {
    const Result<Revision> then = revision_at(context, *arguments.at);
    if (!then) return context.out().fail(then.error());
    GetArguments as_of_then = arguments;
    as_of_then.at.reset();
    as_of_then.revision = *then;
    return get(context, as_of_then);
  }
  if (arguments.count) return get_count(context, arguments);
  return arguments.prefix ? get_prefix(context, arguments) : get_one(context, arguments);
}

ExitCode del(Context& context, const DeleteArguments& arguments) {
  if (arguments.expect_value || arguments.expect_revision) return del_if(context, arguments);
  if (arguments.dry_run) return del_dry_run(context, arguments);
  const Result<bool> proceed = confirm_deletion(context, arguments);
  if (!proceed) return context.out().fail(proceed.error());
  if (!*proceed) return not_confirmed(context.out());
  Result<DeleteResult> result = delete_range(context, arguments, range_of(arguments));
  if (!result && result.error().code == ErrorCode::kStorageFull && arguments.prefix &&
      !arguments.want_previous) {
    result = delete_in_parts(context, arguments);
  }
  if (!result) return context.out().fail(result.error());
  print_deleted(context.out(), arguments, *result);
  note_after_deletion(context, arguments, *result);
  return ExitCode::kOk;
}

ExitCode cas(Context& context, const CasArguments& arguments) {
  if (const Status meant = check_file_name(context.out(), arguments.value); !meant) {
    return context.out().usage(meant.error().message);
  }
  Result<std::string> value = value_of(arguments.value);
  if (!value) return context.out().fail(value.error());
  const Expect expect = arguments.expect_value ? Expect::value(*arguments.expect_value)
                        : arguments.expect_revision
                            ? Expect::mod_revision(Revision(*arguments.expect_revision))
                            : Expect::absent();
  const auto result = context.guarded<CasResult>(arguments.guard, [&](const Guard& guard) {
    return context.client().cas(
        arguments.key, expect, *value,
        {.guard = guard, .ttl = arguments.ttl, .keep_lease = arguments.keep_lease});
  });
  if (!result) return context.out().fail(result.error());
  if (context.out().json()) {
    JsonWriter fields = json_object().number("revision", result->revision);
    fields.boolean("succeeded", result->succeeded);
    if (!result->succeeded) {
      const auto& met = result->current;
      met ? fields.bytes("found", met->value) : fields.null("found");
      fields.optional_number("found_mod_revision", met ? met->mod_revision.value() : 0);
    }
    context.out().object(std::move(fields));
  } else if (result->succeeded) {
    context.out().line(fmt::format("revision {}", result->revision));
  }
  if (result->succeeded) return ExitCode::kOk;
  return compare_failed(context.out(), arguments.key, result->current);
}

ExitCode increment(Context& context, const IncrementArguments& arguments) {
  const txn::IncrementOptions options{.ttl = arguments.ttl, .keep_lease = arguments.keep_lease};
  Txn change;
  if (arguments.ttl || arguments.keep_lease) {
    change.then(txn::increment(arguments.key, arguments.by, options));
  } else {
    // Below level 10 a plain increment removes the expiry, and one that keeps it creates no key.
    change.when(txn::exists(arguments.key))
        .then(txn::increment(arguments.key, arguments.by, {.keep_lease = true}))
        .otherwise(txn::increment(arguments.key, arguments.by));
  }
  const Result<TxnResult> result = context.guarded_txn(arguments.guard, change);
  if (!result) return context.out().fail(result.error());
  const auto sum = std::get<TxnOperationResult::Increment>(result->results.at(0).what).number;
  context.out().result(json_object().number("revision", result->revision).integer("number", sum),
                       fmt::to_string(sum));
  return ExitCode::kOk;
}

ExitCode history(Context& context, const HistoryArguments& arguments) {
  std::uint64_t printed = 0;
  const auto read = arguments.archive.empty() ? read_live_history : read_archived_history;
  const Status status = read(context, arguments, [&](const KeyVersion& version) {
    print_version(context.out(), version);
    return ++printed != arguments.limit;
  });
  if (!status) return context.out().fail(status.error());
  if (printed != 0) return ExitCode::kOk;
  return context.out().fail(ExitCode::kNotFound, "notFound",
                            fmt::format("there is no history for key {}", brief(arguments.key)));
}

std::string prefix_hint(Client& client, std::string_view command, const std::string& key,
                        RangeOptions options) {
  constexpr std::size_t kCountedMax = 100;
  constexpr milliseconds kTimeout{500};
  const bool star = key.size() > 1 && key.back() == '*';
  const std::string prefix = key.substr(0, key.size() - (star ? 1 : 0));
  options.limit = kCountedMax + 1;
  options.keys_only = true;
  options.timeout = kTimeout;
  const Result<RangeResult> found = client.range(KeyRange::prefix(prefix), std::move(options));
  if (!found || found->items.empty() || found->items.front().key == key) return {};
  const std::size_t count = found->items.size();
  const std::string how_many = count > kCountedMax
                                   ? fmt::format("more than {} keys begin", kCountedMax)
                               : count == 1 ? "1 key begins"
                                            : fmt::format("{} keys begin", count);
  return fmt::format("{}{} with {}: coordctl {} {} --prefix",
                     star ? "* has no meaning in a key; " : "", how_many, brief(prefix), command,
                     shell_word(prefix));
}

}  // namespace coord::ctl
