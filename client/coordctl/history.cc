// history
#include <fmt/format.h>

#include <algorithm>

#include "client/coordctl/commands.h"
#include "client/coordctl/text.h"

namespace coord::ctl {

namespace {

void print_version(const Printer& out, const KeyVersion& version) {
  const std::string time = version.time_ms == 0 ? "-" : utc_time(version.time_ms);
  if (!out.json()) {
    return out.line(fmt::format("{}\t{}\t{}\t{}", version.revision, time,
                                version.author.empty() ? "-" : escape(version.author),
                                version.deleted ? "delete" : "put\t" + escape(version.value)));
  }
  Json::Object fields = {{"revision", Json::number(version.revision)},
                         {"time", version.time_ms == 0 ? Json() : Json(time)},
                         {"author", version.author.empty() ? Json() : Json::bytes(version.author)},
                         {"deleted", version.deleted}};
  if (!version.deleted) {
    fields.emplace_back("value", Json::bytes(version.value));
    fields.emplace_back("create_revision", Json::number(version.create_revision));
    fields.emplace_back("version", Json::number(version.version));
    fields.emplace_back("lease", Json::number(version.lease));
  }
  out.object(Json(std::move(fields)));
}

}  // namespace

ExitCode history(Context& context, const HistoryArguments& arguments) {
  HistoryOptions options;
  std::uint64_t left = arguments.limit == 0 ? UINT64_MAX : arguments.limit;
  bool found = false;
  while (left > 0) {
    options.limit = static_cast<std::size_t>(std::min<std::uint64_t>(left, UINT32_MAX));
    const Result<HistoryResult> page = context.client().history(arguments.key, options);
    if (!page) return context.out().fail(page.error());
    for (const KeyVersion& version : page->versions) print_version(context.out(), version);
    found = found || !page->versions.empty();
    left -= std::min<std::uint64_t>(left, page->versions.size());
    if (page->cursor.empty()) break;
    options.cursor = page->cursor;
  }
  if (found) return ExitCode::kOk;
  return context.out().fail(ExitCode::kNotFound, "notFound",
                            fmt::format("there is no history for key {}", brief(arguments.key)));
}

}  // namespace coord::ctl
