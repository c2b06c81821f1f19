// The commands for the cluster's settings: config, and auth trust and untrust.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <functional>
#include <optional>
#include <ranges>
#include <thread>
#include <utility>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/input_file.h"
#include "client/coordctl/rights/rights.h"
#include "raft/base/ascii.h"
#include "raft/base/limits.h"
#include "raft/base/text.h"
#include "schema/identity.h"
#include "schema/records_json.h"
#include "schema/rpc/line_reader.h"

namespace coord::ctl {

namespace {

std::string setting_text(const SettingStatus& setting, const std::string& value) {
  return setting.hidden ? "(hidden)" : value.empty() ? "-" : escape(value);
}

ExitCode report_setting(const Printer& out, const Result<SettingChanged>& changed, bool sets) {
  if (!changed) {
    const Error& error = changed.error();
    return error.code == ErrorCode::kInvalidArgument ? out.usage(error.message) : out.fail(error);
  }
  const std::vector<std::string>& late = changed->unconfirmed;
  JsonWriter json = json_object().bytes("name", changed->name);
  sets ? json.bytes("value", changed->value) : json.null("value");
  out.result(json.texts("unconfirmed", late),
             sets ? fmt::format("{} = {}", changed->name, escape(changed->value))
                  : escape(changed->name) + " is each member's own");
  for (const std::string& member : late)
    out.note(escape(member) + " has not confirmed, and follows when it catches up");
  return ExitCode::kOk;
}

ExitCode report_issuer(const Printer& out, const std::string& issuer,
                       const Result<SettingChanged>& changed) {
  if (!changed) {
    const Error& error = changed.error();
    if (error.code != ErrorCode::kInvalidArgument) return out.fail(error);
    return out.usage(error.message + "; nothing was changed");
  }
  const bool trusts = !changed->value.empty();
  AuthChanged result;
  result.unconfirmed = changed->unconfirmed;
  return report_auth_change(
      out, result, json_done(trusts ? "trusted" : "untrusted").bytes("issuer", issuer),
      trusts ? fmt::format("trusted {}: {}", escape(issuer), escape(changed->value))
             : "removed the keys of " + escape(issuer));
}

// The setting's name if it is a list of quotas. Accepts each spelling that coordd does.
std::optional<std::string> as_quota_list(std::string_view written) {
  std::string name = lower_case(trim(written));
  std::ranges::replace(name, '_', '-');
  for (const std::string_view prefix : {"--", "coord-", "coordd-"}) {
    if (name.starts_with(prefix)) name.erase(0, prefix.size());
  }
  const bool is_list =
      name == "max-host-rate" || std::ranges::contains(kQuotaKinds, name, &QuotaKind::setting);
  return is_list ? std::optional(name) : std::nullopt;
}

Result<QuotaList> list_in_force(const SettingStatus& setting) {
  if (setting.hidden) {
    return make_error(ErrorCode::kPermissionDenied, "only an administrator can change {}",
                      setting.name);
  }
  if (!setting.value && (setting.differs || setting.members.empty())) {
    Error error = make_error(ErrorCode::kInvalidArgument, "{}", difference_text(setting));
    // Only some of the members have applied another change yet.
    if (std::ranges::contains(setting.members, "cluster", &SettingStatus::AtMember::source))
      error.cause = ErrorCause::kSettingChanged;
    return error;
  }
  auto list = to_quota_list(setting.value ? *setting.value : setting.members.front().value);
  if (list) return *std::move(list);
  return make_error(ErrorCode::kInvalidArgument,
                    "the members' own {} is too long to read: set all of it, with --replace",
                    setting.name);
}

// Sets the value that `edit` makes of the list in force. Starts again if the list has changed.
ExitCode edit_quota_list(Context& context, const std::string& name,
                         const std::function<Result<std::string>(QuotaList)>& edit) {
  constexpr int kAttempts = 20;
  const auto attempt = [&]() -> Result<SettingChanged> {
    const Result<SettingsResult> all = context.client().settings();
    if (!all) return all.error();
    const auto seen = std::ranges::find(all->settings, name, &SettingStatus::name);
    if (seen == all->settings.end())
      return make_error(ErrorCode::kUnsupported, "the member has no setting {}", name);
    Result<QuotaList> list = list_in_force(*seen);
    if (!list) return list.error();
    const Result<std::string> value = edit(*std::move(list));
    if (!value) return value.error();
    return context.client().replace_setting(*seen, *value);
  };
  for (int tried = 1;; ++tried) {
    const Result<SettingChanged> changed = attempt();
    if (changed || changed.error().cause != ErrorCause::kSettingChanged || tried == kAttempts)
      return report_setting(context.out(), changed, /*sets=*/true);
    std::this_thread::sleep_for(milliseconds(10 * tried));  // the member that was read may lag
  }
}

// The members put an IPv6 address into brackets.
bool erase_quota(QuotaList& list, const std::string& name) {
  return list.erase(name) != 0 || (name.contains(':') && list.erase("[" + name + "]") != 0);
}

// The limits stay as they are written, because only the leader knows their units.
Result<std::string> merge_quotas(QuotaList list, std::string_view entries) {
  entries = trim(entries);
  const bool is_quoted = entries.size() > 1 && entries.front() == entries.back() &&
                         (entries.front() == '"' || entries.front() == '\'');
  if (is_quoted) entries = entries.substr(1, entries.size() - 2);
  if (entries.empty()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "VALUE is empty; to remove all entries, add --replace");
  }
  for (const auto item : std::views::split(entries, ',')) {
    const std::string_view entry(item);
    erase_quota(list, std::string(trim(entry.substr(0, entry.rfind('=')))));
  }
  return fmt::format("{}{}{}", to_setting(list), list.empty() ? "" : ",", entries);
}

}  // namespace

std::string difference_text(const SettingStatus& setting) {
  std::vector<std::string> values;
  for (const SettingStatus::AtMember& at : setting.members) {
    values.push_back(
        fmt::format("{} has {}", escape(at.member), at.value.empty() ? "none" : brief(at.value)));
  }
  return fmt::format(
      "{0} differs between the members{1}; `coordctl config set {0} VALUE{2}` gives all the same",
      escape(setting.name), setting.hidden ? "" : fmt::format(": {}", fmt::join(values, ", ")),
      as_quota_list(setting.name) ? " --replace" : "");
}

ExitCode config_set(Context& context, const SettingArguments& arguments) {
  auto [name, value, replace] = arguments;
  if (const std::size_t equals = name.find('='); !value && equals != std::string::npos) {
    value = name.substr(equals + 1);
    name.resize(equals);
  }
  if (!value) return context.out().usage("VALUE is missing: coordctl config set NAME VALUE");
  if (const auto setting = as_quota_list(name); setting && !replace) {
    return edit_quota_list(context, *setting,
                           [&](QuotaList list) { return merge_quotas(std::move(list), *value); });
  }
  return report_setting(context.out(), context.client().set_setting(name, *value), /*sets=*/true);
}

ExitCode config_unset(Context& context, const SettingArguments& arguments) {
  if (!arguments.value) {
    return report_setting(context.out(), context.client().unset_setting(arguments.name),
                          /*sets=*/false);
  }
  const auto setting = as_quota_list(arguments.name);
  if (!setting) return context.out().usage(brief(arguments.name) + " is not a list of quotas");
  bool was_there = false;  // an attempt that was reported as a conflict may have removed it
  return edit_quota_list(context, *setting, [&](QuotaList list) -> Result<std::string> {
    was_there = erase_quota(list, *arguments.value) || was_there;
    if (was_there) return to_setting(list);
    return make_error(ErrorCode::kInvalidArgument, "{} has no entry {}; see coordctl config list",
                      *setting, brief(*arguments.value));
  });
}

ExitCode config_list(Context& context) {
  const Printer& out = context.out();
  const Result<SettingsResult> all = context.client().settings();
  if (!all) return out.fail(all.error());
  std::vector<TableRow> rows = {{"SETTING", "MEMBER", "SOURCE", "VALUE"}};
  for (const SettingStatus& setting : all->settings) {
    JsonWriter json = json_object();
    write_setting(json, setting);
    if (out.json()) out.object(json.objects("missing", all->missing, write_missing_member));
    const bool alike =
        !setting.differs && std::ranges::all_of(setting.members, [&setting](const auto& at) {
          return at.source == setting.members.front().source;
        });
    for (const SettingStatus::AtMember& at : setting.members) {
      rows.push_back({escape(setting.name), alike ? "*" : escape(at.member), escape(at.source),
                      setting_text(setting, at.value)});
      if (alike) break;
    }
  }
  if (!out.json()) print_table(out, rows);
  note_missing(out, all->missing);
  return ExitCode::kOk;
}

ExitCode auth_trust(Context& context, const TrustArguments& arguments) {
  const Printer& out = context.out();
  const Result<InputFile> input = InputFile::open(arguments.file);
  if (!input) return out.fail(input.error());
  rpc::LineReader reader(input->descriptor(), limits::kMiB, input->first_bytes());
  std::string value = arguments.audience;
  while (value.size() < limits::kMiB) {  // the leader refuses far less
    const auto line = reader.next();
    if (!line) return out.usage(fmt::format("{}: {}", input->name(), line.error().message));
    if (!*line) break;
    value.append("\n").append(**line);
  }
  if (value == arguments.audience)
    return out.usage(input->name() + " is empty; nothing was changed");
  return report_issuer(
      out, arguments.issuer,
      context.client().set_setting(std::string(kIssuerSettingPrefix) + arguments.issuer, value));
}

ExitCode auth_untrust(Context& context, std::string issuer) {
  return report_issuer(context.out(), issuer,
                       context.client().unset_setting(std::string(kIssuerSettingPrefix) + issuer));
}

}  // namespace coord::ctl
