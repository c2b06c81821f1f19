// The commands du, find and ls -l, for which a member scans the keys.
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "client/coordctl/commands/tree.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

using PrintEntry = void (*)(const Printer&, const ListEntry&);

void print_name(const Printer& out, const ListEntry& entry) {
  if (!out.json()) return out.line(escape(entry.name));
  out.object(json_object().bytes("key", entry.name));
}

std::string sums_text(std::uint64_t keys, std::uint64_t bytes) {
  return fmt::format("keys {}\tbytes {}\t{}", keys, bytes, format_size(bytes));
}

// Those that cover the prefix, or a part of it. None if the member does not answer.
std::vector<QuotaStatus> quotas_around(Client& client, const std::string& prefix) {
  Result<MemberStatus> status = client.status();
  if (!status) return {};
  std::erase_if(status->quotas, [&prefix](const QuotaStatus& quota) {
    std::string_view names = quota.prefix;
    for (const std::string_view kind : {"_coord/lock/", "_coord/election/", "_coord/group/"}) {
      if (names.starts_with(kind) && !prefix.starts_with("_coord/"))
        names.remove_prefix(kind.size());
    }
    return !quota.name.starts_with("max-prefix-") ||
           !(prefix.starts_with(names) || names.starts_with(prefix));
  });
  return std::move(status->quotas);
}

void print_sums(const Printer& out, const ListEntry& entry) {
  if (out.json()) return out.object(entry, write_list_sums);
  out.line(sums_text(entry.keys, entry.bytes) + '\t' + escape(entry.name));
}

void print_details(const Printer& out, const ListEntry& entry) {
  if (out.json()) return out.object(entry, write_list_entry);
  if (!entry.key) {
    return out.line(fmt::format("{}\t{} {}\t-\t-\t-\t-\t{}", entry.bytes, entry.keys,
                                entry.keys == 1 ? "key" : "keys", escape(entry.name)));
  }
  const KeyVersion& key = *entry.key;
  const std::uint64_t size = entry.bytes - entry.name.size();
  const std::string time = key.time_ms == 0 ? "-" : format_time(key.time_ms);
  out.line(fmt::format("{}\t{}\t{}\t{}\t{}\t{}\t{}", size, key.version, key.revision,
                       key.lease.is_zero() ? "-" : fmt::to_string(key.lease), time,
                       key.author.empty() ? "-" : escape(key.author), escape(entry.name)));
}

// Prints the entries up to the limit, unless `print` is null. Returns the last page that was read.
Result<ListResult> print_listing(Context& context, const ListArguments& arguments,
                                 const std::string& prefix, ListOptions options, PrintEntry print) {
  if (!arguments.revision.is_zero() && !arguments.partial) {
    const auto whole = context.client().range(
        KeyRange::prefix(prefix),
        {.revision = arguments.revision, .limit = 1, .keys_only = true, .whole_deletes = true});
    if (!whole && whole.error().cause == ErrorCause::kPartialDelete) return whole.error();
  }
  options.revision = arguments.revision;
  options.largest_first = arguments.largest_first;
  // By size, each page takes a whole scan: printing all of them would take quadratic time.
  constexpr std::uint64_t kOnePage = 1000;
  options.limit = arguments.limit == 0 && arguments.largest_first ? kOnePage : arguments.limit;
  while (true) {
    Result<ListResult> page = context.client().list_keys(prefix, options);
    if (!page) {
      Error error = page.error();
      if (error.code == ErrorCode::kDeadlineExceeded && options.largest_first) {
        error.message += "; sorting very many keys by size needs a longer --timeout";
      }
      return error;
    }
    for (const ListEntry& entry : page->entries) {
      if (print != nullptr) print(context.out(), entry);
    }
    if (page->cursor.empty()) return page;
    if (options.limit != 0 && page->entries.size() >= options.limit) {
      context.out().note("more: raise --limit");
      return page;
    }
    if (options.limit != 0) options.limit -= page->entries.size();
    options.cursor = std::move(page->cursor);
  }
}

}  // namespace

ExitCode ls_with_details(Context& context, const ListArguments& arguments,
                         const std::string& parent) {
  const Result<ListResult> last =
      print_listing(context, arguments, parent, {.separator = arguments.separator}, print_details);
  if (!last) return context.out().fail(last.error());
  if (last->keys == 0 && !parent.empty()) context.out().note("no key begins with " + brief(parent));
  return ExitCode::kOk;
}

ExitCode du(Context& context, const ListArguments& arguments) {
  const Printer& out = context.out();
  const Result<ListResult> total =
      print_listing(context, arguments, arguments.prefix,
                    {.separator = arguments.separator, .depth = arguments.depth},
                    arguments.depth == 0 ? nullptr : print_sums);
  if (!total) return out.fail(total.error());
  // By name, the scan ends at the limit.
  if (!total->cursor.empty() && !arguments.largest_first) return ExitCode::kOk;
  JsonWriter json = json_object().number("keys", total->keys).number("bytes", total->bytes);
  json.number("revision", total->revision);
  const std::vector<QuotaStatus> quotas = quotas_around(context.client(), arguments.prefix);
  if (!quotas.empty()) write_quotas(json, quotas, Unset::kZero);
  out.result(json, sums_text(total->keys, total->bytes));
  if (out.json()) return ExitCode::kOk;
  for (const QuotaStatus& quota : quotas) {
    out.note(
        fmt::format("{} of {} counts {} of {}, including locks, elections, groups, jobs and ACLs",
                    quota.name, brief(quota.prefix), quota.used, quota.limit));
  }
  return ExitCode::kOk;
}

ExitCode find_keys(Context& context, const ListArguments& arguments) {
  const Result<ListResult> last =
      print_listing(context, arguments, arguments.prefix,
                    {.contains = arguments.text, .ignore_case = arguments.ignore_case},
                    arguments.details ? print_details : print_name);
  if (!last) return context.out().fail(last.error());
  if (last->keys != 0) return ExitCode::kOk;
  const bool is_pattern = arguments.text.find_first_of("*?") != std::string::npos;
  return context.out().fail(ExitCode::kNotFound, "notFound",
                            fmt::format("no key has {} in its name{}", brief(arguments.text),
                                        is_pattern ? "; * and ? have no meaning here" : ""));
}

}  // namespace coord::ctl
