// job list, job show and job forget.
#include <fmt/format.h>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

void print_job_summary(const Printer& out, const JobInfo& job) {
  if (out.json()) return out.object(job, write_job);
  std::vector<std::string_view> states;
  if (job.running) states.emplace_back("running");
  if (job.failed) states.emplace_back("failed");
  if (job.overdue) states.emplace_back("overdue");
  if (states.empty()) states.emplace_back("ok");
  std::string undone;
  for (const JobRun& run : job.undone) {
    undone += (undone.empty() ? "\tundone: " : ", ") + escape(run.id);
  }
  out.line(fmt::format(
      "{}\t{}\t{} runs{}\t{}{}{}", escape(job.name), fmt::join(states, ","), job.run_count,
      job.older_ids == 0 ? "" : fmt::format(" and {} older ids", job.older_ids),
      job.done_ms == 0 ? "never done" : "last done " + format_time(job.done_ms),
      job.expect_every.count() == 0 ? "" : "\texpected every " + format_duration(job.expect_every),
      undone));
}

TableRow job_run_row(const JobRun& run) {
  const auto time = [](std::uint64_t ms) { return ms == 0 ? "-" : format_time(ms); };
  return {
      escape(run.id),
      time(run.started_ms),
      time(run.ended_ms),
      run.attempts == 0 ? "-" : fmt::format("{}:{}", escape(run.host), run.pid),
      fmt::to_string(run.attempts),
      fmt::format("{}{}{}", run.outcome_name(), run.settled() && !run.done() ? ", no retry" : "",
                  run.reason.empty() ? "" : ": " + escape(run.reason))};
}

}  // namespace

ExitCode job_list(Context& context, const std::string& prefix) {
  const Result<std::vector<JobInfo>> jobs = context.client().job_list(prefix);
  if (!jobs) return context.out().fail(jobs.error());
  for (const JobInfo& job : *jobs) print_job_summary(context.out(), job);
  return ExitCode::kOk;
}

ExitCode job_show(Context& context, const JobShowArguments& arguments) {
  const Result<JobInfo> job = context.client().job_show(arguments.name, arguments.count);
  if (!job) return context.out().fail(job.error());
  print_job_summary(context.out(), *job);
  if (context.out().json() || job->runs.empty()) return ExitCode::kOk;
  std::vector<TableRow> rows = {{"ID", "STARTED", "ENDED", "WHERE", "ATTEMPTS", "OUTCOME"}};
  for (const JobRun& run : job->runs) rows.push_back(job_run_row(run));
  print_table(context.out(), rows);
  return ExitCode::kOk;
}

ExitCode job_forget(Context& context, const JobForgetArguments& arguments) {
  const auto& [name, id, all] = arguments;
  if (!all && id.empty())
    return context.out().usage("job forget needs --id ID for one run, or --all for the job");
  const Status forgotten =
      all ? context.client().job_forget(name) : context.client().job_forget_run(name, id);
  if (!forgotten) return context.out().fail(forgotten.error());
  JsonWriter json = json_object().bytes("name", name);
  context.out().result(
      json.optional_bytes("id", id).boolean("forgotten", true),
      fmt::format("{}\t{}forgotten", escape(name), all ? "" : "run " + quote(id) + " "));
  return ExitCode::kOk;
}

}  // namespace coord::ctl
