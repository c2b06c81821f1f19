// The command events.
#include <fmt/format.h>

#include <algorithm>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "schema/records_json.h"

namespace coord::ctl {

ExitCode cluster_events(Context& context, const ClusterEventsOptions& options) {
  const Printer& out = context.out();
  Result<ClusterEvents> found = context.client().cluster_events(options);
  if (!found) return out.fail(found.error());
  std::ranges::reverse(found->events);  // the newest ends up next to the prompt
  std::vector<TableRow> rows = {{"TIME", "KIND", "CAUSE", "SEEN-BY", "EVENT"}};
  for (const ClusterEvent& event : found->events) {
    if (out.json()) out.object(event, write_cluster_event);
    rows.push_back({format_time(event.time_ms), escape(event.kind),
                    event.cause.empty() ? "-" : escape(event.cause),
                    escape(fmt::format("{}", fmt::join(event.seen_by, ","))), escape(event.text)});
  }
  if (!out.json()) print_table(out, rows);
  if (found->more) out.note("older events were left out: see --limit");
  note_missing(out, found->missing);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
