// Changes and reports the settings that the cluster has for all members. What they mean is the
// server's business: see settings/cluster_settings.h.
#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "service/api/ask_members.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/auth/stored_issuer.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

constexpr std::uint32_t kSettingsTimeoutMs = 1000;

// SettingStatus.value, for a setting from HostProcess::list_settings(). Nothing: it is not set.
std::optional<std::string> cluster_value(const State& state, schema::SettingStatus::Reader own) {
  const auto here = own.getMembers()[0];
  if (view(here.getSource()) != "cluster") return std::nullopt;
  // A member's own report abbreviates a long list.
  const auto& stored = state.settings();
  const auto whole = stored.find(own.getName().cStr());
  const bool is_list = own.getHidden();
  return is_list && whole != stored.end() ? whole->second : std::string(view(here.getValue()));
}

Status check_expected(const Context& api, const SettingChange& change,
                      schema::ExpectedSetting::Reader expected) {
  // This overwrites nothing, and may be a retry.
  const auto& stored = api.deps.state.settings();
  if (stored.contains(change.name) ? stored.at(change.name) == change.value : !change.value)
    return Status::success();
  capnp::MallocMessageBuilder message;
  auto own = message.initRoot<schema::Maintenance::SettingsResults>();
  api.deps.process.list_settings(own);
  std::optional<std::string> current;
  for (const auto setting : own.asReader().getSettings()) {
    if (view(setting.getName()) == change.name) current = cluster_value(api.deps.state, setting);
  }
  if (expected.getIsSet() ? current == view(expected.getValue()) : !current)
    return Status::success();
  return make_error(ErrorCode::kInvalidArgument,
                    "{} was changed meanwhile: start again from its new value",
                    printable(change.name))
      .because(ErrorCause::kSettingChanged);
}

// Whether the log has a change of a setting that this leader has proposed, and not yet applied.
bool has_setting_in_flight(const Context& api) {
  return api.last_setting.term == api.deps.node.term() &&
         api.deps.state.position().applied.index < api.last_setting.index;
}

// Proposes before it first suspends.
rpc::Task<Status> commit_setting(Context& api, const SettingChange& change, Instant deadline) {
  Bytes command = encode_setting(change.name, change.value, api.deps.applier.stamp());
  auto appended = api.deps.applier.append(std::move(command), deadline);
  if (!appended) co_return appended.error();
  api.last_setting = api.deps.node.status().last;
  const auto applied = co_await kj::mv(appended->outcome);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  co_return Status::success();
}

// A timer repeats this call, so keys that have not changed leave no entry and no event.
rpc::Task<Status> commit_issuer(Context& api, const SettingChange& change, Instant deadline) {
  const auto& stored = api.deps.state.settings();
  if (stored.contains(change.name) && stored.at(change.name) == change.value)
    co_return Status::success();
  const Status status = co_await commit_setting(api, change, deadline);
  if (!status.ok()) co_return status;
  api.events.announce({.kind = event_kind::kSetting,
                       .text = fmt::format("{} has the {}", change.name,
                                           summarize_issuer(change.name, *change.value))});
  co_return status;
}

rpc::Task<Status> change_setting_locally(Context& api, ChangeSettingCall call, Instant deadline) {
  Status status = co_await api.barrier.wait(deadline);
  while (status.ok() && has_setting_in_flight(api)) {
    status = co_await api.deps.applier.applied(api.last_setting.index, deadline);
  }
  if (!status.ok()) co_return status;
  if (!api.deps.applier.is_current()) co_return api.not_leader();
  // The state now has every setting that the log has. Nothing may suspend before the proposal, so
  // that these checks still hold when it is applied.
  SettingChange written{std::string(view(call.getParams().getName())), std::nullopt};
  if (!call.getParams().getUnset()) written.value = view(call.getParams().getValue());
  const Result<SettingChange> change = api.deps.process.check_setting(written);
  if (!change) co_return change.error();
  if (call.getParams().hasExpected()) {
    status = check_expected(api, *change, call.getParams().getExpected());
    if (!status.ok()) co_return status;
  }
  const bool has_keys = change->value && names_issuer(change->name);
  const Status committed =
      co_await (has_keys ? commit_issuer : commit_setting)(api, *change, deadline);
  if (!committed.ok()) co_return committed;
  const std::vector<std::string> unconfirmed = co_await find_unconfirmed(api);
  auto out = respond(api, call);
  out.setName(to_text(change->name));
  if (change->value)
    out.setValue(
        to_text(has_keys ? summarize_issuer(change->name, *change->value) : *change->value));
  service::encode(unconfirmed, out.initUnconfirmed(list_size(unconfirmed.size())));
  co_return Status::success();
}

void answer_own_settings(const Context& api, SettingsCall& call) {
  api.deps.process.list_settings(call.getResults());
  for (auto setting : call.getResults().getSettings()) {
    setting.getMembers()[0].setMember(to_text(api.name_of(api.options.self)));
  }
}

using SettingsAnswers = std::vector<MemberAnswer<schema::Maintenance::SettingsResults>>;

void merge_setting(const SettingsAnswers& answers, schema::SettingStatus::Builder out) {
  std::vector<schema::MemberSetting::Reader> found;
  for (const auto& answer : answers) {
    if (!answer.response) continue;
    for (const auto setting : answer.response->getSettings()) {
      if (setting.getName() != out.asReader().getName()) continue;
      for (const auto member : setting.getMembers()) found.push_back(member);
    }
  }
  auto members = out.initMembers(list_size(found.size()));
  for (unsigned i = 0; i < members.size(); ++i) {
    if (found[i].getValue() != found.front().getValue()) out.setDiffers(true);
    members[i].setMember(found[i].getMember());
    members[i].setSource(found[i].getSource());
    if (out.getHidden()) continue;
    members[i].setValue(found[i].getValue());
    members[i].setOwn(found[i].getOwn());
  }
}

}  // namespace

rpc::Task<void> serve_change_setting(Context& api, Flow&, ChangeSettingCall call,
                                     CallerPtr caller) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  const bool has_keys = !params.getUnset() && names_issuer(view(params.getName()));
  // Also without access control, unlike other administration: this changes every client's limits.
  std::optional<AuditedCall> audited;
  if (caller->kind == Caller::Kind::kClient) {
    // A key file may be the private one by mistake.
    const std::string what =
        has_keys ? fmt::format("{:?}", view(params.getName()).substr(0, kIdentityBytesMax))
                 : describe(params);
    audited.emplace(api.audit, caller, "Maintenance.changeSetting " + what);
  }
  auto local = [&] { return change_setting_locally(api, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.changeSettingRequest();
    request.setName(params.getName());
    request.setValue(params.getValue());
    request.setUnset(params.getUnset());
    if (params.hasExpected()) request.setExpected(params.getExpected());
    request.setDeadlineMs(api.remaining_ms(deadline));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  const Status status = co_await api.forwarder.run_on_leader(deadline, forwarding_for(*caller),
                                                             std::ref(local), std::ref(remote));
  if (audited) audited->finish(status);
  if (!status.ok()) co_return refuse(api, call, status.error());
  if (!audited || has_keys) co_return;
  const auto made = call.getResults().asReader();
  api.events.announce(
      {.kind = event_kind::kSetting,
       .text = params.getUnset()
                   ? fmt::format("{} unset {}", caller->author, view(made.getName()))
                   : fmt::format("{} set {} to {}", caller->author, view(made.getName()),
                                 printable(view(made.getValue())))});
}

rpc::Task<void> serve_settings(Context& api, Flow&, SettingsCall call, CallerPtr caller) {
  if (caller->kind == Caller::Kind::kMember) co_return answer_own_settings(api, call);
  const std::uint32_t wanted_ms = call.getParams().getDeadlineMs();
  const milliseconds timeout(wanted_ms == 0 ? kSettingsTimeoutMs
                                            : std::min(wanted_ms, kSettingsTimeoutMs));
  const SettingsAnswers answers = co_await ask_members<schema::Maintenance::SettingsResults>(
      api, {.timeout = timeout},
      [](schema::Forward::Client& member) { return member.settingsRequest(); });
  auto out = respond(api, call);
  encode_missing(answers, out);
  api.deps.process.list_settings(out);
  for (auto setting : out.getSettings()) {
    const std::optional<std::string> value = cluster_value(api.deps.state, setting);
    setting.setHidden(setting.getHidden() && api.gate.restricts(*caller));
    setting.setIsSet(value.has_value());
    if (value && !setting.getHidden()) setting.setValue(to_text(*value));
    merge_setting(answers, setting);
  }
}

}  // namespace coord::service
