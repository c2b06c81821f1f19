// A connection's login by SASL: throttles and audits it, and gives the connection its id for ACLs.
#include <fmt/format.h>

#include <utility>

#include "schema/identity.h"
#include "schema/rpc/net/socket_address.h"
#include "service/api/tree/hub.h"
#include "service/auth/sasl/sasl.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

constexpr seconds kSaslDelayMax{10};

// Delays the verdict instead of closing the connection, which kazoo takes for a final refusal.
rpc::Task<Status> throttle_sasl(Context& api, const AuditRecord& record, Status verdict) {
  const std::string host(rpc::split_port(record.address).host);
  const Instant deadline = api.deps.clock.now() + kSaslDelayMax;
  for (bool is_first = true;; is_first = false) {
    const auto attempt = api.throttle.admit({.user = record.user, .host = host});
    if (attempt && !verdict.ok()) api.throttle.charge(*attempt);
    if (attempt) co_return verdict;
    if (api.deps.clock.now() >= deadline) co_return attempt.error();
    if (is_first) api.gate.record_login(record, attempt.error());
    co_await api.deps.clock.timer.afterDelay(to_kj(attempt.error().retry_after));
  }
}

// Returns the identity that makes the client a user. Empty if it can go on as what it is.
rpc::Task<Result<std::string>> find_sasl_identity(Context& api, CallerPtr caller,
                                                  const SaslStep& step) {
  if (!caller->user.empty() && !caller->by_default) co_return std::string();
  const auto bound = [&] {
    for (const std::string& identity : sasl_identities(step, api.options.sasl)) {
      if (api.deps.state.access().user_with(identity) != nullptr) return identity;
    }
    return std::string();
  };
  if (bound().empty() && !api.gate.is_certainly_off()) {
    const Status current = co_await api.gate.catch_up();
    if (!current.ok() && api.gate.enabled()) co_return current.error();
  }
  if (!bound().empty() || !api.gate.enabled() || caller->by_default) co_return bound();
  co_return make_error(ErrorCode::kUnauthenticated,
                       "no user has the identity {:?}: see coordctl user bind",
                       std::string(kSaslIdentityPrefix) + step.name);
}

}  // namespace

kj::Promise<Result<TreeFeed::SaslReply>> TreeConnection::answer_sasl(
    std::optional<std::string_view> token) {
  if (caller() == nullptr) return Result<SaslReply>(shutting_down());
  if (!api_.sasl->is_enabled()) {
    return Result<SaslReply>(
        make_error(ErrorCode::kUnauthenticated,
                   "it uses SASL, which needs zookeeper-keytab or zookeeper-jaas-file"));
  }
  if (sasl_ == nullptr) sasl_ = std::make_shared<SaslExchange>();
  std::optional<std::string> copy;
  if (token) copy.emplace(token->substr(0, Sasl::kTokenBytesMax + 1));
  return step_sasl(caller(), std::move(copy)).promise();
}

rpc::Task<Result<TreeFeed::SaslReply>> TreeConnection::step_sasl(CallerPtr who,
                                                                 std::optional<std::string> token) {
  const SaslStep step = co_await api_.sasl->step(sasl_, std::move(token));
  std::string what = sasl_->is_kerberos ? "Kerberos" : "DIGEST-MD5";
  if (!step.name.empty()) what.append(" ").append(step.name);
  AuditRecord record{AuditRecord::Event::kLogin, step.name, who->address, what};
  Status status = step.status;
  // A valid ticket is no guess, and so never waits.
  if (status.ok() ? step.is_last && !sasl_->is_kerberos : is_refusal(status.error())) {
    status = co_await throttle_sasl(api_, record, status);
  }
  // Also before the last step, in which Java's client overlooks a refusal by Kerberos.
  std::string identity;
  if (status.ok() && !step.name.empty()) {
    const Result<std::string> found = co_await find_sasl_identity(api_, who, step);
    if (found) identity = *found;
    if (!found) status = found.error();
  }
  const std::string id = step.is_last ? sasl_id(step, api_.options.sasl) : "";
  if (status.ok() && step.is_last && !add_id(kUserScheme, id)) {
    status = make_error(ErrorCode::kUnauthenticated, "it has too many ids, or too long a name");
  }
  if (const UserRecord* user = api_.deps.state.access().user_with(identity)) {
    record.user = user->name;
  }
  if (!status.ok() || step.is_last) api_.gate.record_login(record, status);
  if (!status.ok()) co_return status.error();
  if (step.is_last) {
    sasl_identity_ = identity;
    for (const std::string& name : sasl_identities(step, api_.options.sasl)) note_name(name);
  }
  SaslReply reply{.token = step.reply, .id = id, .has_user = !identity.empty()};
  co_return reply;
}

}  // namespace coord::service
