// The commands for the cluster's settings: config, and auth trust and untrust.
#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/input_file.h"
#include "raft/base/limits.h"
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

}  // namespace

std::string difference_text(const SettingStatus& setting) {
  std::vector<std::string> values;
  for (const SettingStatus::AtMember& at : setting.members) {
    values.push_back(
        fmt::format("{} has {}", escape(at.member), at.value.empty() ? "none" : brief(at.value)));
  }
  return fmt::format(
      "{0} differs between the members{1}; `coordctl config set {0} VALUE` gives all the same",
      escape(setting.name), setting.hidden ? "" : fmt::format(": {}", fmt::join(values, ", ")));
}

ExitCode config_set(Context& context, const SettingArguments& arguments) {
  auto [name, value] = arguments;
  if (const std::size_t equals = name.find('='); !value && equals != std::string::npos) {
    value = name.substr(equals + 1);
    name.resize(equals);
  }
  if (!value) return context.out().usage("VALUE is missing: coordctl config set NAME VALUE");
  return report_setting(context.out(), context.client().set_setting(name, *value), /*sets=*/true);
}

ExitCode config_unset(Context& context, std::string name) {
  return report_setting(context.out(), context.client().unset_setting(std::move(name)),
                        /*sets=*/false);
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
