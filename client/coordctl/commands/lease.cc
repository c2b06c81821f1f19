// The commands lease grant, revoke, keepalive, ttl and list, and session list, show and kill.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <thread>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

// A lease lasts its TTL from the sending of its grant or renewal.
JsonWriter json_of_lease(LeaseId id, milliseconds ttl, std::chrono::steady_clock::time_point sent) {
  const auto took = std::chrono::ceil<milliseconds>(std::chrono::steady_clock::now() - sent);
  JsonWriter json = json_object();
  write_ttl(json, id, ttl, ttl - std::min(ttl, took));
  return json;
}

std::string text_of(const LeaseInfo& lease) {
  std::string text =
      fmt::format("{}\tttl {}\tremaining {}\tkeys {}", lease.id, format_duration(lease.ttl),
                  format_duration(lease.remaining), lease.attached_keys);
  if (lease.session) {
    text += fmt::format("\tsession {} {}:{}", escape(lease.name), escape(lease.host), lease.pid);
  }
  for (const LockName& held : lease.held) {
    text += fmt::format("\t{} {}", held.election ? "leads" : "holds", escape(held.name));
  }
  for (const LockName& awaited : lease.waiting) {
    text += fmt::format("\t{} {}", awaited.election ? "campaigns for" : "waits for",
                        escape(awaited.name));
  }
  if (!lease.owner.empty()) text += "\towner " + escape(lease.owner);
  return text;
}

ExitCode print_all(Context& context, const Result<std::vector<LeaseInfo>>& leases) {
  if (!leases) return context.out().fail(leases.error());
  for (const LeaseInfo& lease : *leases) context.out().result(lease, write_lease, text_of(lease));
  return ExitCode::kOk;
}

ExitCode report_revoked(Context& context, LeaseId id, const Status& status) {
  if (!status) return context.out().fail(status.error());
  context.out().result(json_object().number("id", id).boolean("revoked", true),
                       fmt::format("revoked {}", id));
  return ExitCode::kOk;
}

Status check_session(const Result<LeaseInfo>& lease) {
  if (!lease) return lease.error();
  if (lease->session) return {};
  return make_error(ErrorCode::kLeaseNotFound, "{} is a lease, not a session: use coordctl lease",
                    lease->id);
}

}  // namespace

ExitCode lease_grant(Context& context, milliseconds ttl) {
  const auto sent = std::chrono::steady_clock::now();
  const Result<LeaseGrantResult> lease = context.client().lease_grant(ttl);
  if (!lease) return context.out().fail(lease.error());
  context.out().result(json_of_lease(lease->id, lease->ttl, sent), fmt::to_string(lease->id));
  return ExitCode::kOk;
}

ExitCode lease_revoke(Context& context, LeaseId id) {
  return report_revoked(context, id, context.client().lease_revoke(id));
}

ExitCode lease_keepalive(Context& context, const KeepaliveArguments& arguments) {
  while (true) {
    const auto sent = std::chrono::steady_clock::now();
    const Result<milliseconds> ttl = context.client().lease_renew(arguments.id);
    if (!ttl) return context.out().fail(ttl.error());
    context.out().result(json_of_lease(arguments.id, *ttl, sent),
                         fmt::format("{}\tttl {}", arguments.id, format_duration(*ttl)));
    if (arguments.once) return ExitCode::kOk;
    std::this_thread::sleep_for(std::max(*ttl / 3, milliseconds(1)));
  }
}

ExitCode lease_ttl(Context& context, LeaseId id) {
  const Result<LeaseInfo> lease = context.client().lease_info(id);
  if (!lease) return context.out().fail(lease.error());
  if (context.out().json()) {
    context.out().object(*lease, write_lease_with_keys);
    return ExitCode::kOk;
  }
  context.out().line(text_of(*lease));
  for (const std::string& key : lease->keys) context.out().line("key\t" + escape(key));
  return ExitCode::kOk;
}

ExitCode lease_list(Context& context) {
  return print_all(context, context.client().lease_list());
}

ExitCode session_list(Context& context) {
  return print_all(context, context.client().session_list());
}

ExitCode session_show(Context& context, LeaseId id) {
  const Status found = check_session(context.client().lease_info(id));
  return found ? lease_ttl(context, id) : context.out().fail(found.error());
}

ExitCode session_kill(Context& context, const KillArguments& arguments) {
  const auto& [id, skip_delay] = arguments;
  const Result<LeaseInfo> lease = context.client().lease_info(id);
  // The holds of a session that was killed before may still be waiting for their holder.
  const bool ends_wait = skip_delay && !lease && lease.error().code == ErrorCode::kLeaseNotFound;
  if (const Status found = check_session(lease); !found && !ends_wait)
    return context.out().fail(found.error());
  const Status killed = context.client().session_kill(id, {.skip_delay = skip_delay});
  if (killed && !skip_delay) note_after_kill(context);
  return report_revoked(context, id, killed);
}

std::optional<bool> breaks_wait(Context& context) {
  constexpr std::uint32_t kBreakWaitLevel = 10;
  const Result<MemberStatus> status = context.client().status();
  return status ? std::optional(status->feature_level >= kBreakWaitLevel) : std::nullopt;
}

void note_after_kill(Context& context) {
  const std::optional<bool> waits = breaks_wait(context);
  if (!waits) return;
  context.out().note(
      *waits ? "each lock or shard passes on when its holder has stopped, at the latest after the "
               "TTL, and then after its delay; --skip-delay ends that wait"
             : "the holds were freed at once, so their holders may still run; after `coordctl "
               "upgrade finish`, the next holders wait for them");
}

}  // namespace coord::ctl
