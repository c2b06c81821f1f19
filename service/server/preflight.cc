#include "service/server/preflight.h"

#include <fmt/ranges.h>
#include <unistd.h>

#include <chrono>
#include <vector>

#include "raft/storage/files.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/sasl.h"
#include "service/directory/data_directory.h"
#include "service/server/applicant.h"
#include "service/server/first_admin.h"
#include "service/settings/cluster_file.h"
#include "service/settings/settings_file.h"
#include "service/tls/member_tls.h"

namespace coord::service {

namespace {

// The numeric address that rpc::listen() would bind. Empty if the name does not resolve.
std::string address_to_bind(rpc::Loop& loop, const std::string& address) {
  try {
    auto found = loop.network().parseAddress(address.c_str()).wait(loop.wait_scope());
    const std::string all = found->toString().cStr();
    return all.substr(0, all.find(','));
  } catch (const kj::Exception&) {
    return {};
  }
}

// The files that are read only to found a cluster, and may be deleted afterwards.
Status check_founding_files(const ServerConfig& config, const ClusterFile& file, bool may_found) {
  const auto password = read_admin_password(config.first_admin_password_file);
  if (!password) return password.error();
  if (!may_found || file.restore_from.empty()) return {};
  const auto path = find_input(file.restore_from, config.cluster_file);
  const auto backup = path ? Applicant::real_storage({}).verify_backup(*path) : path.error();
  if (backup) return {};
  return make_error(backup.error().code, "restore-from is unusable: {}", backup.error().message);
}

bool may_found_cluster(const ServerConfig& config, const ClusterFile& file) {
  const auto identity = DataDirectory::read_identity(config.data_dir);
  if (!identity || *identity || config.joins() || config.rebuild) return false;
  const std::chrono::system_clock::duration now =
      std::chrono::system_clock::now().time_since_epoch();
  const auto now_ms = static_cast<std::uint64_t>(now / milliseconds(1));
  return config.cluster_file.empty() || now_ms < file.found_before_ms.value_or(0);
}

// It is not opened, which would create it.
Status check_audit_log(const ServerConfig& config) {
  std::error_code error;
  const std::filesystem::path& log = config.audit_log;
  const auto target = std::filesystem::exists(log, error) ? log : "." / log.parent_path();
  if (log == config.data_dir / log.filename() || ::access(target.c_str(), W_OK) == 0) return {};
  return file_error("write the audit log", log);
}

}  // namespace

Status check_plain_ports(rpc::Loop& loop, const ServerConfig& config, Unresolved unresolved) {
  std::vector<std::string> open;
  for (const auto& [address, setting] : config.loopback_only) {
    const std::string bound = address_to_bind(loop, address);
    if (bound.empty() ? unresolved == Unresolved::kNetwork
                      : rpc::reach_of(bound) != rpc::Reach::kThisMachine) {
      open.push_back(fmt::format("{} {}{}", setting, address,
                                 bound.empty() ? ", whose name does not resolve" : ""));
    }
  }
  if (open.empty()) return {};
  return make_error(
      ErrorCode::kInvalidArgument,
      "{} ({}). To secure a new cluster, run `coordctl init`, which writes its certificates and "
      "settings; or give {}. To let anybody who reaches these ports read and change all data, set "
      "insecure: {} or COORD_INSECURE=true",
      kLacksTls, fmt::join(open, "; "),
      config.as_etcd ? "https:// URLs with their certificates" : "tls-cert, tls-key and tls-ca",
      config.as_etcd ? "--coord-insecure" : "--insecure");
}

Result<std::string> check_start(const ServerConfig& config) {
  rpc::Loop loop;
  for (const Status& status :
       {check_plain_ports(loop, config, Unresolved::kNetwork),
        Issuers::check_files(config.jwt_issuers), Sasl::check_files(config.sasl)}) {
    if (!status.ok()) return status.error();
  }
  const auto tls = MemberTls::load(
      config, loop.network(), [&loop] { return loop.now(); }, &loop.timer());
  if (!tls) return tls.error();
  const ClusterFile file =
      config.cluster_file.empty()
          ? ClusterFile()
          : parse_cluster_file(config.cluster_text, config.cluster_file).value();
  const bool may_found = may_found_cluster(config, file);
  const Status founding = check_founding_files(config, file, may_found);
  if (may_found && !founding.ok()) return founding.error();
  std::string warnings;
  for (const Status& status : {founding, check_audit_log(config)}) {
    if (!status.ok()) warnings += "# Warning: " + status.error().message + "\n";
  }
  return warnings;
}

}  // namespace coord::service
