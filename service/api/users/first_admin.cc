// The first administrator. Every member that has the setting refuses clients and proposes the same
// command, and the state applies the first (AuthCommand.firstAdmin).
#include <capnp/message.h>

#include <functional>
#include <string>
#include <utility>

#include "service/api/calls.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

using ReadPassword = std::function<Result<Secret>()>;

constexpr milliseconds kFirstAdminRetryDelay{200};

// Fails with kUserExists if there is nothing to do.
rpc::Task<Status> propose_first_admin(Context& api, const std::string& user,
                                      const ReadPassword& read_password) {
  const Instant deadline = api.deadline(0);
  // A member that is new or behind must not need the password: its file may be gone.
  const Status status = co_await api.barrier.wait(deadline);
  if (!status.ok()) co_return status;
  if (api.deps.state.access().was_ever_enabled()) {
    co_return make_error(ErrorCode::kUserExists, "access control was enabled before");
  }

  Result<Secret> password = read_password();
  if (!password) co_return password.error();
  capnp::MallocMessageBuilder message;
  auto command = message.initRoot<schema::AuthCommand>();
  command.initFirstAdmin().setUser(to_text(user));
  if (!password->view().empty()) {
    const Result<std::string> hash = co_await api.passwords.hash(*std::move(password));
    if (!hash) co_return hash.error();
    command.getFirstAdmin().setPassword(to_data(*hash));
  }
  const schema::Origin::Reader nobody;
  const AuthCommitted committed = co_await commit_auth(api, command.asReader(), nobody, deadline);
  co_return committed.status;
}

}  // namespace

rpc::Task<bool> create_first_admin(Context& api, std::string user, ReadPassword password) {
  const std::string closed = "this member serves no clients until the first administrator exists";
  api.gate.close_until_secured(closed);
  const State& state = api.deps.state;
  bool created = false;
  std::string problem;
  while (!state.access().was_ever_enabled()) {
    co_await api.deps.clock.timer.afterDelay(to_kj(kFirstAdminRetryDelay));
    if (state.access().was_ever_enabled() || api.drain.is_stopping()) continue;
    if (api.deps.node.leader().is_zero()) {
      api.gate.close_until_secured(closed + ": " + api.deps.peers.why_no_leader());
      continue;
    }
    const Status status = co_await propose_first_admin(api, user, password);
    if (status.ok()) {
      created = true;
      api.audit.add({AuditRecord::Event::kAdministration, user, "", "first-admin"}, status);
    } else if (status.error().code != ErrorCode::kUserExists) {
      const std::string why = closed + ": " + status.error().message;
      api.gate.close_until_secured(why);
      if (std::exchange(problem, why) != why) api.deps.process.warn(why);
    }
  }
  co_return created;
}

}  // namespace coord::service
