#include "service/server/first_admin.h"

#include <fcntl.h>
#include <spdlog/spdlog.h>

#include <filesystem>

#include "raft/storage/files.h"
#include "schema/identity.h"
#include "schema/rpc/line_reader.h"
#include "schema/rpc/secret_text.h"
#include "service/api/calls.h"

namespace coord::service {

Result<Secret> read_admin_password(const std::filesystem::path& path) {
  if (path.empty()) return Secret();
  // A pipe must not block the event loop.
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file.valid()) {
    const Error error = file_error("open the first-admin-password-file", path);
    const Status is_path =
        rpc::check_is_path("cannot open the first-admin-password-file: it", path);
    return is_path ? error : make_error(error.code, "{}", is_path.error().message);
  }
  Result<Secret> password = rpc::read_password_line<Secret>(file.get(), path.string());
  if (!password || password->view().size() <= Passwords::kPasswordBytesMax) return password;
  return make_error(ErrorCode::kInvalidArgument, "{}: a password may have at most {} bytes",
                    path.string(), Passwords::kPasswordBytesMax);
}

kj::Promise<void> start_first_admin(Context& api, const ServerConfig& config) {
  if (config.first_admin.empty()) {
    if (const Status open = api.gate.check_open(); !open) spdlog::warn("{}", open.error().message);
    return kj::READY_NOW;
  }
  return create_first_admin(
             api, config.first_admin,
             [path = config.first_admin_password_file] { return read_admin_password(path); })
      .promise()
      .then([user = config.first_admin](bool created) {
        if (created) spdlog::info("created the administrator {}; access control is on", user);
      })
      .eagerlyEvaluate([](kj::Exception&& error) {
        spdlog::error("cannot create the first administrator: {}", error.getDescription().cStr());
      });
}

// The Debian package looks for this line after an upgrade.
rpc::Task<void> warn_if_clients_are_shut_out(Context& api) {
  for (bool is_current = false; !is_current;) {
    co_await api.deps.clock.timer.afterDelay(200 * kj::MILLISECONDS);
    if (api.deps.node.leader().is_zero() || !api.gate.check_open().ok()) continue;
    const Status current = co_await api.gate.catch_up();
    is_current = current.ok();
  }
  if (!api.gate.enabled()) spdlog::warn("clients are shut out: {}", kShutOutText);
}

}  // namespace coord::service
