// coordd's effective configuration, derived from flags, COORD_... environment variables and a
// settings file, in that order of precedence. The table of settings is in settings.cc.
#pragma once

#include <cstdint>
#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/model.h"
#include "schema/rpc/tls/tls.h"
#include "service/api/validate.h"
#include "service/auth/passwords.h"
#include "service/auth/sasl/options.h"
#include "service/settings/addresses.h"

namespace coord::service {

enum class LogFormat { kText, kJson };

// kOptional serves both TLS and plain text, and dials plain text only where TLS is not spoken.
// kOnDemand, for peers, serves both too, and dials TLS only where plain text is refused.
enum class TlsMode { kOff, kOnDemand, kOptional, kRequired };

struct PortTls {
  TlsMode mode = TlsMode::kOff;
  rpc::TlsFiles files = {};  // unless the mode is kOff, with a certificate and a key
};

// A setting's value in normal form, and where it was given.
struct OwnSetting {
  std::string value;
  std::string source = "default";
};

struct ServerConfig {
  std::string name;
  std::filesystem::path data_dir;
  std::string listen_client;
  std::string listen_peer;
  // Advertised to clients and to peers; never a wildcard. The client address may be empty: clients
  // then get the host of this member's peer address, once the cluster has other members.
  std::string advertise_client;
  std::string advertise_peer;
  std::vector<std::string> listen_etcd;   // further client ports
  std::vector<std::string> listen_plain;  // further client ports, which do not require TLS
  std::string advertise_etcd;             // a URL; empty: see etcd_url()
  std::vector<std::string> listen_zookeeper;
  std::string zookeeper_default_user;  // of those ports; empty: none
  std::vector<std::string> listen_metrics;
  // Whether /metrics also has etcd's names. Unset: once a client of etcd has called.
  std::optional<bool> etcd_metrics;
  std::vector<std::string> http_hosts;
  std::vector<std::string> plain_http_hosts;  // see http::Options
  bool http_api = true;
  std::uint32_t etcd_streams_max = UINT32_MAX;
  std::string etcd_version;
  PortTls client_tls;
  PortTls peer_tls;
  // Ports beyond loopback may lack TLS, and serve anybody while access control is off.
  bool insecure = false;
  // The listen addresses that would serve plain text without the operator's consent, and so must be
  // on loopback. Each with the name of its setting.
  std::map<std::string, std::string> loopback_only;
  bool client_certificates_required = false;
  bool certificates_log_in = true;
  bool tls_close_expired = false;
  bool metrics_require_tls = false;
  std::vector<std::string> tls_ciphers;  // empty: all
  // Name to peer address of every initial member, including this one. Empty if this member joins.
  MemberList initial_cluster;
  bool initial_cluster_given = false;
  std::string initial_cluster_token;
  bool as_etcd = false;  // started under that name
  // Client addresses of members of the cluster to join.
  std::vector<std::string> join;
  // Peer addresses of a cluster that has reserved a place for this member.
  std::vector<std::string> join_peers;
  bool rebuild = false;  // see rebuild.h
  // See cluster_file.h. Empty: none. With one, `initial_cluster` and `join` are empty.
  std::filesystem::path cluster_file;
  std::string cluster_text;  // its content at startup, which is valid
  milliseconds heartbeat{50};
  // Timeouts are drawn from [election, 2 * election).
  milliseconds election{500};
  std::uint32_t leader_priority = 0;  // see Succession
  // Unset: the default applies, see busy_poll_with().
  std::optional<microseconds> busy_poll;
  // Likewise: see io_threads_with().
  std::optional<std::size_t> io_threads;
  std::string log_level = "info";
  LogFormat log_format = LogFormat::kText;
  milliseconds slow_request{500};
  std::filesystem::path audit_log;                  // empty: none
  std::string first_admin;                          // empty: none
  std::filesystem::path first_admin_password_file;  // empty: that user has only a certificate
  milliseconds token_ttl{std::chrono::hours(1)};
  std::vector<std::string> jwt_issuers = {};  // each ISSUER=FILE
  std::string jwt_audience = {};
  SaslOptions sasl = {};
  PasswordCost password_cost = {};  // no setting: the simulation makes it cheap
  // History retention: at least this long, and at least this many revisions. The leader's values
  // apply.
  milliseconds history_keep{std::chrono::hours(1)};
  std::uint64_t history_revisions = 10'000;
  std::uint64_t history_bytes = 8 * 1024 * std::uint64_t{limits::kMiB};  // upper bound; 0: none
  // Disk space to keep free. Unset: DiskBudget::reserve.
  std::optional<std::uint64_t> storage_reserve;
  milliseconds scrub_interval{0};                        // zero: no periodic scrub
  std::uint64_t log_bytes_kept = limits::kLogBytesKept;  // see raft::NodeOptions
  // Enforced only while this member leads. Entries that another leader accepted are never rejected.
  RequestLimits limits;
  std::uint64_t client_memory = 1024 * limits::kMiB;  // see frontend::MemoryBudget
  // This member's values of the settings that the cluster can override: see cluster_settings.h.
  std::map<std::string, OwnSetting> own_settings;
  // To be logged later: logging is not set up yet while the configuration is parsed.
  std::vector<std::string> warnings;

  bool joins() const { return !join.empty() || !join_peers.empty(); }

  // Both are derived from `initial_cluster`, which must be set, so that all members compute the
  // same origin (first_start.h) and member ids. A cluster of one has a random origin instead.
  ClusterId cluster_id() const;
  MemberId member_id(const std::string& member) const;

  // The URL that etcd's clients find in the list of members, given the addresses that this member
  // publishes. Empty if no host is known.
  std::string etcd_url(const std::string& client_address, const std::string& peer_address) const;

  // The busy-poll time for rpc::Loop in a process that may use this many processors.
  Duration busy_poll_with(double processors) const;
  // The number of I/O threads for such a process, whose cgroup has that quota of processors.
  std::size_t io_threads_with(double processors, double quota) const;
};

// Fails with kInvalidArgument unless the first administrator, if there is one, can log in.
Status check_first_admin(const ServerConfig& config);

// The default of client-memory for a process that may use this many bytes.
std::uint64_t default_client_memory(std::uint64_t allowed_bytes);

// The result of a command line that does not start a server: help, version or a usage error.
struct PrintAndExit {
  std::string text;
  int exit_code = 0;  // 0: print to standard output; otherwise to standard error
  // For --check-config: what the caller must still check on this machine. See preflight.h.
  std::optional<ServerConfig> to_check = {};
};
using ParsedConfig = std::variant<ServerConfig, PrintAndExit>;

// `environment` returns a variable's value, or null if it is unset. `variables` lists the names of
// all set variables, to notice those that look like misspelled settings. `translated` names
// the settings whose flags come from etcd's flags, and not from the operator.
using Environment = const char* (*)(const char* variable);
ParsedConfig parse_config(std::vector<std::string> arguments, Environment environment,
                          const std::vector<std::string>& variables = {},
                          const std::set<std::string>& translated = {});

std::string version_text();

}  // namespace coord::service
