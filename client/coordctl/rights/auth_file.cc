// The commands auth export and auth apply.
#include <fmt/format.h>

#include <algorithm>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/input_file.h"
#include "client/coordctl/rights/file.h"
#include "client/coordctl/rights/plan.h"
#include "schema/identity.h"
#include "schema/limits.h"

namespace coord::ctl {

namespace {

Notation notation_of(const Printer& out) {
  return out.json() ? Notation::kJson : Notation::kYaml;
}

// Reads the rights of a cluster, and changes them.
class ClusterRights final {
 public:
  explicit ClusterRights(Context& context) : client_(context.client()), out_(context.out()) {}

  const Rights& current() const { return current_; }

  Status load() {
    const Result<std::vector<UserInfo>> users = client_.user_list();
    if (!users) return users.error();
    for (const UserInfo& user : *users) {
      current_.users[user.name] = {{user.roles.begin(), user.roles.end()},
                                   {user.identities.begin(), user.identities.end()}};
    }
    const Result<std::vector<RoleInfo>> roles = client_.role_list();
    if (!roles) return roles.error();
    for (const RoleInfo& role : *roles) {
      if (role.name == service::kAdminRole) continue;
      RuleSet& rules = current_.roles[role.name];
      for (const AccessRule& rule : role.rules) rules[key_of(rule)] = rule;
    }
    const Result<SettingsResult> all = client_.settings();
    if (!all) return all.error();
    for (const QuotaKind& kind : kQuotaKinds) {
      const auto found = std::ranges::find(all->settings, kind.setting, &SettingStatus::name);
      if (found != all->settings.end()) load_quotas(*found);
    }
    return {};
  }

  Result<AuthChanged> change(const Rights& wanted, const Plan& plan) {
    // A team has its quota for as long as it has rights.
    auto meanwhile = wanted.quotas;
    for (auto& [setting, list] : meanwhile) {
      list.merge(QuotaList(current_.quotas[setting]));
      if (to_setting(list).size() > limits::kQuotaListBytesMax) list = wanted.quotas.at(setting);
    }
    set_quotas(meanwhile);
    for (const auto& [stage, steps] : plan) run_stage(stage, steps);
    set_quotas(wanted.quotas);
    if (status_) return AuthChanged{.unconfirmed = {unconfirmed_.begin(), unconfirmed_.end()}};
    Error error = status_.error();
    if (has_changed_) {
      error.message += "; only a part of the file was applied: run the command again";
      error.outcome = Outcome::kUnknown;
    }
    return error;
  }

 private:
  // A value for the cluster replaces the members' own, so it must start from theirs.
  void load_quotas(const SettingStatus& setting) {
    std::string in_force;
    for (const SettingStatus::AtMember& at : setting.members) {
      in_force = at.value;
      if (!at.own.empty()) set_by_members_.insert(setting.name);
    }
    const auto list = to_quota_list(setting.value.value_or(in_force));
    if (list && (setting.value || !setting.differs)) {
      current_.quotas[setting.name] = *list;
    } else {
      out_.note(setting.name +
                " is left out until `coordctl config set --replace` gives it one value");
    }
  }

  void set_quotas(const std::map<std::string, QuotaList>& quotas) {
    for (const auto& [setting, list] : quotas) {
      if (!status_) return;
      if (list == current_.quotas[setting]) continue;
      const std::string value = to_setting(list);
      const bool unset = value.empty() && !set_by_members_.contains(setting);
      record(unset ? client_.unset_setting(setting) : client_.set_setting(setting, value));
    }
    current_.quotas = quotas;
  }

  // Each call blocks until all members confirm it, which takes a second if one is silent.
  void run_stage(Stage stage, const std::vector<PlanStep>& steps) {
    constexpr std::size_t kCallsMax = 128;
    std::mutex mutex;
    std::vector<PlanStep> left(steps.rbegin(), steps.rend());
    const auto work = [&](bool is_alone) {
      std::unique_lock lock(mutex);
      while (status_ && !left.empty()) {
        PlanStep step = std::move(left.back());
        left.pop_back();
        lock.unlock();
        const Result<AuthChanged> changed = call(stage, step);
        lock.lock();
        // Under a quota on the rate, this thread leaves its step to the others.
        if (!is_alone && !changed && changed.error().code == ErrorCode::kOverloaded &&
            changed.error().outcome == Outcome::kNotApplied) {
          return left.push_back(std::move(step));
        }
        record(changed);
        if (stage == Stage::kAddUser && changed && changed->cut_off_ms != 0)
          note_revoked_name(out_, step.user, changed->cut_off_ms);
      }
    };
    std::vector<std::jthread> threads;
    try {
      while (threads.size() + 1 < std::min(steps.size(), kCallsMax)) {
        threads.emplace_back(work, /*is_alone=*/false);
      }
    } catch (const std::system_error&) {
      // Under a limit on threads, the stage only takes longer.
    }
    work(/*is_alone=*/threads.empty());
    // All threads may have given up at once, so join them and finish without competition.
    threads.clear();
    work(/*is_alone=*/true);
  }

  // The file states the result, and so confirms any right that a user gains.
  Result<AuthChanged> call(Stage stage, const PlanStep& step) {
    switch (stage) {
      case Stage::kRemoveIdentity:
        return client_.remove_identity(step.user, step.identity);
      case Stage::kRemoveUser:
        return client_.remove_user(step.user);
      case Stage::kAddUser:
        return client_.add_user(step.user, Secret());
      case Stage::kAddRole:
        return client_.add_role(step.role);
      case Stage::kFillRole:
      case Stage::kSetRules:
        return client_.set_rules(step.role, step.rules);
      case Stage::kGrantEarly:
      case Stage::kGrantLate:
        return client_.grant_role(step.user, step.role);
      case Stage::kRevokeEarly:
      case Stage::kRevokeLate:
        return client_.revoke_role(step.user, step.role, {}, Gain::kAllow);
      case Stage::kUnsetEarly:
      case Stage::kUnsetRules:
        return client_.unset_rules(step.role, step.rules);
      case Stage::kRemoveRole:
        return client_.remove_role(step.role, {}, Gain::kAllow);
      case Stage::kAddIdentity:
        break;
    }
    return client_.add_identity(step.user, step.identity);
  }

  void record(const auto& changed) {
    has_changed_ = has_changed_ || changed.ok() || changed.error().outcome == Outcome::kUnknown;
    if (changed) unconfirmed_.insert(changed->unconfirmed.begin(), changed->unconfirmed.end());
    if (!changed && status_) status_ = changed.error();
  }

  Client& client_;
  const Printer& out_;
  Rights current_;
  Names set_by_members_;  // settings that would return to a member's own value if they were unset
  Status status_;         // the first failure, after which no call begins
  bool has_changed_ = false;
  Names unconfirmed_;
};

void note_likely_mistakes(const Printer& out, const Rights& rights) {
  for (const auto& [name, user] : rights.users) {
    for (const std::string& identity : user.identities) {
      const Status pattern = validate_sasl_pattern(identity);
      if (!identity.contains('*')) {
        if (!pattern.ok()) out.note(pattern.error().message);
      } else if (!pattern.ok() || !identity.starts_with(kSaslIdentityPrefix)) {
        out.note(
            fmt::format("the identity {} is matched exactly: * is no pattern", brief(identity)));
      }
    }
  }
  for (const QuotaKind& kind : kQuotaKinds) {
    if (kind.subject != "user" || !rights.quotas.contains(kind.setting)) continue;
    for (const auto& [name, limit] : rights.quotas.at(kind.setting)) {
      if (!rights.users.contains(name))
        out.note(fmt::format("{} names {}, which is no user", kind.setting, brief(name)));
    }
  }
}

}  // namespace

ExitCode auth_export(Context& context) {
  ClusterRights cluster(context);
  if (const Status loaded = cluster.load(); !loaded) return context.out().fail(loaded.error());
  context.out().line(print_rights(cluster.current(), notation_of(context.out())));
  return ExitCode::kOk;
}

ExitCode auth_apply(Context& context, const AuthApplyArguments& arguments) {
  const Printer& out = context.out();
  const Result<InputFile> input = InputFile::open(arguments.file);
  if (!input) return out.fail(input.error());
  const Result<std::string> rest = read_value(input->descriptor(), input->name());
  if (!rest) return out.fail(rest.error());
  const auto refuse = [&](const Error& error) {
    return out.usage(fmt::format("{}:{}; nothing was changed", input->name(), error.message));
  };
  const Result<YamlNode> file = parse_yaml(std::string(input->first_bytes()) + *rest);
  if (!file) return refuse(file.error());

  ClusterRights cluster(context);
  if (const Status loaded = cluster.load(); !loaded) return out.fail(loaded.error());
  const Result<AuthStatus> login = context.client().auth_status();
  if (!login) return out.fail(login.error());
  const RightsOptions options{
      .prune = arguments.prune,
      .caller = login->enabled ? login->user : "",
      .caller_has_password =
          context.has_password() && !looks_like_jwt(context.globals().password.reveal())};
  const Result<Rights> wanted = read_rights(*file, cluster.current(), options);
  if (!wanted) return refuse(wanted.error());
  const Result<Plan> plan = make_plan(cluster.current(), *wanted, options.caller);
  if (!plan) return out.fail(plan.error());

  const auto lines = print_difference(cluster.current(), *wanted, notation_of(out));
  for (const std::string& line : lines) out.line(line);
  note_likely_mistakes(out, *wanted);
  if (!login->enabled)
    out.note("access control is off, so roles have no effect: coordctl auth enable");
  const char* const done = lines.empty() ? "unchanged" : arguments.dry_run ? "planned" : "applied";
  return report_auth_change(
      out, arguments.dry_run ? AuthChanged() : cluster.change(*wanted, *plan),
      json_done(done).number("changes", lines.size()),
      lines.empty()
          ? "unchanged: the cluster matches the file"
          : fmt::format("{} {} change{}{}", done, lines.size(), lines.size() == 1 ? "" : "s",
                        arguments.dry_run ? "; nothing was changed" : ""));
}

}  // namespace coord::ctl
