// Flags and help of job.
#include <memory>
#include <string>

#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"

namespace coord::ctl {

namespace {

// With an unset variable, `--id $VERSION -- ./migrate` would name the same run "--" every time.
std::string check_run_id(const std::string& id) {
  if (!id.empty() && !id.starts_with("--")) return "";
  return "must not be empty or begin with --: is a variable unset?";
}

void add_job_run(CLI::App& job, Action& action, const Globals& globals) {
  CLI::App& run = *job.add_subcommand("run", "Run a command, unless some host has done this run");
  auto arguments = std::make_shared<JobRunArguments>();
  JobOptions& options = arguments->options;
  run.add_option("NAME", arguments->name, "The job")->required()->check(not_empty);
  add_program(run, "The command to run");
  CLI::Option* const id = run.add_option_function<std::string>(
      "--id", [&options](const std::string& text) { options.id = text; },
      "Names the run, such as a date or a version");
  id->type_name("ID")->check(check_run_id);
  add_duration(run, "--window", options.window,
               "Instead of --id: join the latest run if it began within this time")
      ->excludes(id);
  add_duration(run, "--expect-every", options.expect_every,
               "The job is overdue if no run is done for this long; 0: never; default: as before");
  run.add_flag_callback(
      "--no-retry", [&options] { options.retry = false; },
      "Allow no second attempt at this run, on any host");
  add_duration(run, "--ttl", arguments->ttl,
               "How long the others wait for a host that has died; default: 10s");
  add_delay(run, options.delay);
  add_grace(run, arguments->grace);
  add_unguarded(run, options.unguarded);
  add_wait(run, options.wait);
  add_duration(run, "--max-time", options.max_time,
               "Terminate the command after this time, and exit with 5; default: no limit");
  run.footer(
      "Exits with 0 if the run is done, by this host or another. While another host attempts\n"
      "it, coordctl waits, and runs the command only if that attempt fails or is lost. The run\n"
      "is done when a command exits with 0, unless it was asked to terminate. Other exit codes,\n"
      "signals and the watchdog are as for lock. After a failed attempt, all descendants of the\n"
      "command get SIGTERM, and SIGKILL after --grace. The next attempt waits for their end.\n"
      "So start a service with systemctl, and not as a descendant of the command.\n\n"
      "Name a run by its schedule, with --id. Use --window only for work that may repeat.\n\n"
      "An attempt can die after its effect, so give COORD_JOB_KEY to other systems as an\n"
      "idempotency key: it is the same for all attempts of a run. The command's environment\n"
      "also has COORD_JOB_NAME, COORD_JOB_ID, COORD_JOB_ATTEMPT (from 1), COORD_JOB_TOKEN (the\n"
      "fencing token) and the variables of lock. Its writes are guarded, as under lock.\n\n"
      "Put the work inside sh -c '...', with its redirections, pipes and &&. Outside the quotes\n"
      "they run at every call, also if the run is done, and a > then empties its file.\n\n"
      "  coordctl job run schema --id v42 -- sh -c './migrate && ./seed'\n\n"
      "A daily dump in a crontab, where % needs a backslash:\n\n"
      "  0 * * * *  coordctl job run dump --id \"$(date +\\%F)\" --wait 1h --max-time 1h -- "
      "sh -c 'pg_dump shop > \"/backup/shop-$COORD_JOB_ID.sql\"'");
  run.callback([&action, &globals, arguments] {
    if (arguments->options.id.empty() && arguments->options.window.count() == 0) {
      throw CLI::RequiredError("--id, or a --window that is not 0,");
    }
    if (arguments->options.max_time == milliseconds(0)) {
      throw CLI::ValidationError("--max-time", "must be above 0; omit it for no limit");
    }
    if (globals.program.empty()) throw CLI::RequiredError("COMMAND");
    action = [arguments](Context& context) { return job_run(context, *arguments); };
  });
}

}  // namespace

void add_job(CLI::App& app, Action& action, const Globals& globals) {
  CLI::App& job =
      *app.add_subcommand("job", "Run a command once among many hosts, or inspect jobs");
  job.require_subcommand(1);
  job.fallthrough();
  add_job_run(job, action, globals);
  CLI::App& list =
      *job.add_subcommand("list", "List the jobs, and their recent runs that are undone");
  list.add_option("PREFIX", *bind_arguments<std::string>(list, action, job_list),
                  "Only the names with this prefix");
  list.footer("  coordctl job list billing/");

  CLI::App& show = *job.add_subcommand("show", "Show the latest runs of a job");
  auto shown = bind_arguments<JobShowArguments>(show, action, job_show);
  show.add_option("NAME", shown->name, "The job")->required();
  add_count(show, shown->count, "Show at most N runs; default: 20");
  for (CLI::App* command : {&job, &show}) command->footer("  coordctl job show billing");

  CLI::App& forget =
      *job.add_subcommand("forget", "Forget a run, so that it can run again, or a job");
  auto forgotten = bind_arguments<JobForgetArguments>(forget, action, job_forget);
  forget.add_option("NAME", forgotten->name, "The job")->required();
  forget.add_option("--id", forgotten->id, "The run, as printed by `job show`")
      ->type_name("ID")
      ->check(not_empty);
  forget.add_flag("--all", forgotten->all, "The job with all its runs, which ends its alerts")
      ->excludes("--id");
  forget.footer("  coordctl job forget schema --id v42");
}

}  // namespace coord::ctl
