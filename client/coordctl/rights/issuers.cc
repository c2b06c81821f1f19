// The commands auth trust and auth untrust.
#include <fmt/format.h>

#include <string>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/input_file.h"
#include "schema/identity.h"
#include "schema/rpc/line_reader.h"

namespace coord::ctl {

namespace {

ExitCode report_issuer(const Printer& out, const std::string& issuer,
                       const Result<SettingChanged>& changed) {
  if (!changed) {
    const Error& error = changed.error();
    if (error.code != ErrorCode::kInvalidArgument) return out.fail(error);
    if (error.message.starts_with("there is no setting"))  // from a leader of 0.6
      return out.fail(make_error(ErrorCode::kUnsupported, "the leader is too old to store keys"));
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
