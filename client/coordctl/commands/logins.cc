// The commands user logins, user revoke-logins and user restore-logins.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <ranges>
#include <string>
#include <thread>
#include <vector>

#include "client/coordctl/certificates/certificate.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "schema/records_json.h"
#include "schema/rpc/tls/tls.h"

namespace coord::ctl {

namespace {

// A thief can no longer renew a lease, so a shorter one needs no attention.
constexpr milliseconds kLongLease = std::chrono::minutes(1);
constexpr std::size_t kLongLeasesShown = 20;

// A holder dials again at its next renewal, and an idle client only at its next call.
constexpr seconds kReturnWait{15};

std::uint64_t connections_of(const UserLogins& all) {
  std::uint64_t sum = 0;
  for (const ConnectedLogin& login : all.logins) sum += login.connections;
  return sum;
}

// Waits until the connections have closed, and then for their clients. Counts those that stay away.
Result<UserLogins> reconnect_user(Context& context, const std::string& user, std::uint64_t& away) {
  Result<UserLogins> all = context.client().reconnect_logins(user);
  if (!all || all->leaving == 0) return all;
  context.out().note(fmt::format("closing {} connections", all->leaving));
  const std::uint64_t before = connections_of(*all);
  auto deadline = std::chrono::steady_clock::now();
  do {
    if (all->leaving != 0) deadline = std::chrono::steady_clock::now() + kReturnWait;
    std::this_thread::sleep_for(milliseconds(500));
    all = context.client().user_logins(user);
    if (!all) return all;
    away = before - std::min(before, connections_of(*all));
  } while (all->leaving != 0 || (away != 0 && std::chrono::steady_clock::now() < deadline));
  return all;
}

void print_logins(const Printer& out, const UserLogins& all) {
  const auto to_second = [](std::uint64_t ms) { return format_time_rounded_up(ms - ms % 1000); };
  std::vector<TableRow> rows = {
      {"USER", "FINGERPRINT", "ISSUED", "EXPIRES", "ISSUER", "CONNECTIONS", "HOSTS", "NOTE"}};
  for (const ConnectedLogin& login : all.logins) {
    const auto& [fingerprint, issued_ms, expires_ms, issuer] = login.certificate;
    const std::string note = login.identity.empty() ? (login.kept ? "kept" : "-") : login.identity;
    rows.push_back({escape(login.user), escape(fingerprint), to_second(issued_ms),
                    to_second(expires_ms), escape(issuer), fmt::to_string(login.connections),
                    escape(fmt::format("{}", fmt::join(login.hosts, ","))), escape(note)});
  }
  print_table(out, rows);
}

// Keeping another cluster's file would revoke the right one. The members may trust more CAs than
// this client does, so a certificate that is connected needs no known issuer.
Result<LoginCertificate> read_kept_file(const std::string& file, const std::string& user,
                                        const std::string& ca_file, const UserLogins& connected) {
  const Result<std::vector<Certificate>> chain = read_certificates(file);
  if (!chain) return chain.error();
  const rpc::Certificate own = rpc::read_certificate(*chain->front());
  if (own.common_name != user) {
    return make_error(ErrorCode::kInvalidArgument, "{} belongs to {}, not to {}", file,
                      brief(own.common_name), brief(user));
  }
  const LoginCertificate login = own.as_login();
  const auto is_this = [&](const ConnectedLogin& each) {
    return each.certificate.fingerprint == login.fingerprint;
  };
  if (ca_file.empty() || std::ranges::any_of(connected.logins, is_this)) return login;
  const Result<std::vector<Certificate>> trusted = read_certificates(ca_file);
  if (!trusted) return trusted.error();
  if (is_signed_by(chain->front(), *trusted)) return login;
  return make_error(ErrorCode::kInvalidArgument,
                    "{} is from another CA than those of {}, and no client is connected with it: "
                    "is it another cluster's?",
                    file, ca_file);
}

// What a thief may have made with the login, and a revocation leaves.
struct Leftovers {
  std::vector<std::string> identities = {};
  std::vector<LeaseInfo> long_leases = {};  // the longest first
};

Result<Leftovers> find_leftovers(Client& client, const std::string& name) {
  const Result<UserInfo> user = fetch_user(client, name);
  if (!user) return user.error();
  Result<std::vector<LeaseInfo>> leases = client.lease_list();
  if (!leases) return leases.error();
  std::erase_if(*leases,
                [&](const auto& each) { return each.owner != name || each.ttl <= kLongLease; });
  std::ranges::stable_sort(*leases, std::greater<>(), &LeaseInfo::ttl);
  return Leftovers{user->identities, *std::move(leases)};
}

void note_leftovers(const Printer& out, const std::string& user, const Leftovers& left) {
  for (const std::string& identity : left.identities) {
    out.note(fmt::format("an identity still logs in; to end it: coordctl user unbind {} {}",
                         shell_word(user), shell_word(identity)));
  }
  for (const LeaseInfo& lease : left.long_leases | std::views::take(kLongLeasesShown)) {
    out.note(fmt::format("a lease from {} has a TTL of {}; if a thief made it: coordctl {} {}",
                         format_time(lease.granted_at_ms), format_duration(lease.ttl),
                         lease.session ? "session kill --skip-delay" : "lease revoke", lease.id));
  }
  if (left.long_leases.size() > kLongLeasesShown) {
    out.note(fmt::format("{} more leases last over {}: coordctl lease list shows them",
                         left.long_leases.size() - kLongLeasesShown, format_duration(kLongLease)));
  }
}

// A certificate that a wrong clock or `cert issue --after` has dated ahead passes the cut-off. One
// that connects only now cannot be told from a file that was issued just now.
Status check_none_passes(const UserLogins& before, const Revocation& revocation,
                         std::uint64_t cut_off_ms) {
  for (const ConnectedLogin& login : before.logins) {
    const LoginCertificate& certificate = login.certificate;
    if (!login.identity.empty() || certificate.issued_ms <= cut_off_ms ||
        std::ranges::contains(revocation.kept, certificate.fingerprint,
                              &LoginCertificate::fingerprint)) {
      continue;
    }
    Error error = make_error(ErrorCode::kInvalidArgument,
                             "the certificate {} still logs in, because it is dated {}, after the "
                             "cut-off {}: give the user another name, or change the CA",
                             certificate.fingerprint, format_time(certificate.issued_ms),
                             format_time(cut_off_ms));
    error.outcome = Outcome::kApplied;
    return error;
  }
  return {};
}

}  // namespace

void note_revoked_name(const Printer& out, const std::string& user, std::uint64_t cut_off_ms) {
  out.note(fmt::format(
      "the login files of {0} from before {1} stay revoked: issue a new one with coordctl cert "
      "issue . --renew --user {0}, or if none has leaked, run coordctl user restore-logins {0}",
      shell_word(user), format_time(cut_off_ms)));
}

ExitCode user_logins(Context& context, const LoginsArguments& arguments) {
  const Printer& out = context.out();
  std::uint64_t away = 0;
  const Result<UserLogins> all = arguments.reconnect ? reconnect_user(context, arguments.user, away)
                                                     : context.client().user_logins(arguments.user);
  if (!all) return out.fail(all.error());
  if (out.json()) {
    JsonWriter json = json_object();
    write_user_logins(json, *all);
    if (arguments.reconnect) json.number("not_back", away);
    out.object(json);
  } else {
    print_logins(out, *all);
    if (all->cut_off_ms != 0)
      out.note(fmt::format("files from before {} are revoked, unless kept",
                           format_time(all->cut_off_ms)));
  }
  if (away != 0) {
    out.note(fmt::format(
        "{} connections are not back, so their files are unknown. A holder returns within its TTL, "
        "and an idle client with its next call: list the logins again then",
        away));
  }
  if (all->more) out.note(fmt::format("only the first {} are shown", all->logins.size()));
  note_missing(out, all->missing);
  return ExitCode::kOk;
}

ExitCode user_revoke_logins(Context& context, const LoginsArguments& arguments) {
  const Printer& out = context.out();
  const std::string& user = arguments.user;
  Client& client = context.client();
  const Result<AuthStatus> status = client.auth_status();
  if (!status) return out.fail(status.error());
  // Revoking a mistyped name would look like success. Other failures of the listings must not hold
  // up a revocation.
  const Result<UserLogins> listed = client.user_logins(user);
  const bool has_no_user = !listed && listed.error().code == ErrorCode::kUserNotFound;
  if (has_no_user && !arguments.removed) {
    return out.fail(ExitCode::kNotFound, "userNotFound",
                    listed.error().message + "; if it was removed, add --removed");
  }
  const UserLogins before = listed ? *listed : UserLogins();
  Revocation revocation{.keep_password = arguments.keep_password};
  std::vector<std::string> kept;
  for (const std::string& file : arguments.kept_files) {
    const Result<LoginCertificate> certificate =
        read_kept_file(file, user, context.globals().tls.ca_file, before);
    if (!certificate) return out.usage(certificate.error().message);
    revocation.kept.push_back(*certificate);
    kept.push_back(certificate->fingerprint);
  }
  const Result<AuthChanged> changed = client.revoke_logins(user, revocation);
  if (!changed) return out.fail(changed.error());
  const Status complete = check_none_passes(before, revocation, changed->cut_off_ms);
  if (!complete) return out.fail(complete.error());

  const Result<Leftovers> found = has_no_user ? Leftovers() : find_leftovers(client, user);
  const Leftovers left = found ? *found : Leftovers();
  JsonWriter json = json_done("revoked").bytes("user", user);
  json.optional_time("cut_off", changed->cut_off_ms).texts("kept", kept);
  json.boolean("in_force", status->enabled);
  json.texts("identities", left.identities).array("long_leases");
  for (const LeaseInfo& lease : left.long_leases) json.id(JsonWriter::kItem, lease.id.value());
  const ExitCode code =
      report_auth_change(out, changed, std::move(json.end_array()),
                         fmt::format("revoked the {}login files of {} from before {}{}{}",
                                     arguments.keep_password ? "" : "password and the ",
                                     escape(user), format_time(changed->cut_off_ms),
                                     kept.empty() ? "" : ", except ", fmt::join(kept, ", ")));
  if (!status->enabled)
    out.note("access control is off, so every file still works until coordctl auth enable");
  if (!found) out.note("cannot list the user's identities and leases: " + found.error().message);
  note_leftovers(out, user, left);
  return code;
}

ExitCode user_restore_logins(Context& context, const LoginsArguments& arguments) {
  const std::string& user = arguments.user;
  return report_auth_change(context.out(), context.client().restore_logins(user),
                            json_done("restored").bytes("user", user),
                            fmt::format("no login file of {} is revoked any more", escape(user)));
}

}  // namespace coord::ctl
