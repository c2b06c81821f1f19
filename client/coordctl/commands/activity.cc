// `connections`, `watches` and `top`.
#include <fmt/format.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/process/signal_waiter.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

constexpr milliseconds kTopInterval{2000};

std::vector<std::string> tables_of(ActivityQuery::Subject subject) {
  if (subject == ActivityQuery::Subject::kTop) return {"clients", "keys", "flows"};
  return {subject == ActivityQuery::Subject::kWatches ? "watches" : "connections"};
}

std::string describe_keys(const Activity& row) {
  std::string text = quote(row.key);
  if (row.key_bytes > row.key.size()) text += fmt::format("... ({} bytes)", row.key_bytes);
  if (row.kind != "key") text = (row.kind == "range" ? "from" : row.kind) + " " + text;
  if (!row.end.empty()) text += " to " + quote(row.end);
  return row.ranges > 1 ? fmt::format("{} and {} more", text, row.ranges - 1) : text;
}

// The headings and the fields of one row.
std::vector<TableRow> columns_of(std::string_view table, const Activity& row) {
  std::vector<TableRow> columns(2);
  const auto add = [&columns](const char* heading, const std::string& field) {
    columns[0].emplace_back(heading);
    columns[1].push_back(field.empty() ? "-" : field);
  };
  const auto rate = [](float value) {
    return fmt::format("{:.{}f}", value, value < 10 && value > 0 ? 1 : 0);
  };
  const auto time = [](milliseconds value) {
    return format_duration(std::chrono::floor<seconds>(value));
  };
  const bool is_listing = table == "connections" || table == "watches";
  if (is_listing) add("ID", escape(row.id));
  if (table != "keys") {
    add("USER", escape(row.user));
    add("ADDRESS", escape(row.address.empty() ? row.host : row.address));
    add("PROTOCOL", escape(row.protocol));
    add("PROGRAM", escape(row.name) + (row.pid == 0 ? "" : fmt::format("[{}]", row.pid)));
  }
  if (is_listing) add("AGE", time(row.age));
  if (table == "clients" || table == "flows") add("CONNECTION", escape(row.connection));
  if (table == "connections") add("WATCHES", fmt::to_string(row.watches));
  if (table == "watches") add("LAG", fmt::to_string(row.lag));
  const bool has_keys = table != "connections" && table != "clients";
  if (!has_keys) add("REQUESTS/S", rate(row.rates.requests));
  if (!has_keys) add("REFUSED/S", rate(row.rates.refused));
  if (table != "watches") add("READS/S", rate(row.rates.reads));
  if (table != "watches") add("WRITES/S", rate(row.rates.writes));
  if (!has_keys || table == "watches") add("EVENTS/S", rate(row.rates.events));
  add("OUT-KIB/S", rate(row.rates.read_bytes / 1024));
  if (table != "watches") add("IN-KIB/S", rate(row.rates.written_bytes / 1024));
  if (has_keys) add("KEY", describe_keys(row));
  return columns;
}

void print_activity(const Printer& out, const ActivityQuery& query, const ActivityResult& result) {
  const std::vector<std::string> names = tables_of(query.subject);
  const bool is_top = query.subject == ActivityQuery::Subject::kTop;
  JsonWriter json = json_object();
  if (!is_top) json.number("total", result.total);
  for (std::size_t i = 0; i < std::min(names.size(), result.tables.size()); ++i) {
    const std::vector<Activity>& table = result.tables[i];
    if (out.json()) {
      write_activity(json, names[i], table);
      continue;
    }
    if (is_top) out.line(std::array{"Clients", "\nKeys", "\nWho uses which key"}.at(i));
    std::vector<TableRow> rows = {columns_of(names[i], {})[0]};
    for (const Activity& row : table) rows.push_back(columns_of(names[i], row)[1]);
    print_table(out, rows);
    if (!is_top && result.total > table.size()) {
      out.note(fmt::format("{} of {} {}; --limit and the filters show others", table.size(),
                           result.total, names[i]));
    }
  }
  if (out.json()) out.object(json.objects("missing", result.missing, write_missing_member));
  note_missing(out, result.missing);
}

// Goes on while the cluster is unavailable, because that is when people look.
ExitCode refresh_top(Context& context, ActivityQuery query) {
  SignalWaiter signals;
  const bool fits_screen = query.limit == 0;
  do {
    winsize size{};
    if (fits_screen && ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_row != 0) {
      query.limit = static_cast<std::uint32_t>(std::clamp((size.ws_row - 11) / 3, 1, 10));
    }
    const Result<ActivityResult> result = context.client().activity(query);
    if (!result && exit_code_of(result.error()) != ExitCode::kUnavailable) {
      return context.out().fail(result.error());
    }
    context.out().raw("\033[H\033[J");  // clears the screen
    if (result) print_activity(context.out(), query, *result);
    if (!result) context.out().fail(result.error());
  } while (signals.wait(kTopInterval) == 0);
  return ExitCode::kOk;
}

ExitCode close_one(Context& context, const ActivityArguments& arguments) {
  const std::string& id = arguments.close;
  const Result<bool> closed = arguments.query.subject == ActivityQuery::Subject::kWatches
                                  ? context.client().close_watch(id)
                                  : context.client().close_connection(id);
  const Printer& out = context.out();
  if (!closed) return out.fail(closed.error());
  if (!*closed) return out.fail(ExitCode::kNotFound, "notFound", quote(id) + " is not open");
  out.result(json_object().text("id", id).boolean("closed", true), "closed " + escape(id));
  return ExitCode::kOk;
}

}  // namespace

ExitCode activity(Context& context, const ActivityArguments& arguments) {
  if (!arguments.close.empty()) return close_one(context, arguments);
  if (arguments.query.subject == ActivityQuery::Subject::kTop && !arguments.once &&
      !context.out().json() && ::isatty(STDOUT_FILENO) != 0) {
    return refresh_top(context, arguments.query);
  }
  const Result<ActivityResult> result = context.client().activity(arguments.query);
  if (!result) return context.out().fail(result.error());
  print_activity(context.out(), arguments.query, *result);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
