#include "service/settings/settings.h"

#include <arpa/inet.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <filesystem>
#include <type_traits>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "service/admission/request_limits.h"
#include "service/auth/sasl/auth_to_local.h"
#include "service/settings/addresses.h"
#include "service/settings/config.h"
#include "service/settings/settings_file.h"
#include "service/state/access/accounts.h"

namespace coord::service {

namespace {

using Kind = Setting::Kind;
using Field = Setting::Field;

// Stands for "no upper bound".
constexpr std::uint64_t kUnbounded = std::uint64_t{1} << 62;
// Well below the range of a 64-bit count of nanoseconds.
constexpr std::chrono::hours kDurationMax{100 * 365 * 24};
constexpr std::uint64_t kRateMax = 100'000'000;
// A connection renews its session every sixth of the timeout, and each renewal needs a commit.
constexpr std::uint64_t kSessionTimeoutMsMin = 100;
constexpr std::uint64_t kSessionTimeoutMsMax = 7 * 24 * 3'600'000;

constexpr const char* kHistory = "History (`coordctl config set` overrides these)";
constexpr const char* kLimits = "Request limits (`coordctl config set` overrides these)";
constexpr const char* kQuotas = "Quotas (`coordctl config set` overrides these)";
constexpr const char* kZooKeeper = "ZooKeeper's clients (`coordctl config set` overrides these)";
constexpr const char* kOther = "Other flags";

std::vector<Setting> table() {
  std::vector<Setting> all;
  const char* group = nullptr;
  const auto add = [&](Setting setting) {
    setting.group = group;
    all.push_back(std::move(setting));
  };

  group = "This member";
  add({.name = "name",
       .kind = Kind::kName,
       .field = [](auto& c) -> Field { return &c.name; },
       .help = "Name of this member, unique in the cluster",
       .default_value = "n1"});
  add({.name = "data-dir",
       .kind = Kind::kPath,
       .help = "Directory for the log and the state",
       .default_help = "coord-data/NAME in the current directory"});
  add({.name = "storage-reserve",
       .kind = Kind::kBytes,
       .help = "Disk space to keep free. Below it, history is compacted and then new data is "
               "refused; 0 disables this",
       .default_help = "288 MiB, at most a quarter of the disk",
       .max = kUnbounded});
  add({.name = "scrub-interval",
       .kind = Kind::kDuration,
       .field = [](auto& c) -> Field { return &c.scrub_interval; },
       .help = "Longest time for one background check of all stored data; a small state is checked "
               "more often. 0 checks only that the files are in place",
       .default_value = "1d"});
  add({.name = "client-memory",
       .kind = Kind::kBytes,
       .help = "Memory for the requests, responses and watch events of all clients. Slow clients "
               "are disconnected to stay within it",
       .default_help = "up to a third of the machine's or cgroup's memory, at most 1 GiB",
       .min = kClientMemoryMin,
       .max = kUnbounded});

  group = "Addresses";
  add({.name = "listen-client",
       .kind = Kind::kAddress,
       .field = [](auto& c) -> Field { return &c.listen_client; },
       .help = "Address to listen on for clients; 0.0.0.0:PORT listens on all interfaces",
       .default_value = "127.0.0.1:4701"});
  add({.name = "listen-peer",
       .kind = Kind::kAddress,
       .help = "Address to listen on for the other members",
       .default_help = "this member's address in --initial-cluster, or 127.0.0.1:4702"});
  add({.name = "advertise-client",
       .kind = Kind::kAddress,
       .help = "Address at which clients reach this member, if it is not --listen-client",
       .default_help =
           "--listen-client; if that is 0.0.0.0:PORT, the host at which the other members "
           "reach this one"});
  add({.name = "advertise-peer",
       .kind = Kind::kAddress,
       .help = "Address at which the other members reach this one, if it is not --listen-peer",
       .default_help = "this member's address in --initial-cluster, or --listen-peer"});
  add({.name = "listen-etcd",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.listen_etcd; },
       .help = "Additional addresses that work like --listen-client, for clients that expect "
               "etcd's port 2379"});
  add({.name = "listen-zookeeper",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.listen_zookeeper; },
       .help = "Additional addresses that serve only ZooKeeper's protocol, for clients that expect "
               "port 2181"});
  add({.name = "listen-plain",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.listen_plain; },
       .help = "Additional client addresses that serve plain text even if TLS and client "
               "certificates are required elsewhere"});
  add({.name = "insecure",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.insecure; },
       .help = "Whether ports beyond loopback may lack TLS, and serve anybody while access control "
               "is off. The flag alone means true",
       .default_value = "false",
       .choices = {"true", "false"}});
  add({.name = "advertise-etcd",
       .kind = Kind::kUrl,
       .field = [](auto& c) -> Field { return &c.advertise_etcd; },
       .help = "URL of this member in the member list that etcd's clients get",
       .default_help =
           "--advertise-client with the port of --listen-etcd, and https if TLS is required"});
  add({.name = "listen-metrics",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.listen_metrics; },
       .help = "Additional addresses that serve only metrics and health checks, without a login"});
  add({.name = "etcd-metrics",
       .kind = Kind::kChoice,
       .help = "Whether /metrics also has the metrics of etcd's alerts and dashboard, under their "
               "names",
       .default_help = "from the first call of an etcd client on",
       .choices = {"true", "false"}});
  add({.name = "http-hosts",
       .kind = Kind::kHosts,
       .field = [](auto& c) -> Field { return &c.http_hosts; },
       .help = "Host names under which HTTP clients may reach this member, besides localhost, IP "
               "addresses and the names in its own addresses"});
  add({.name = "plain-http-hosts",
       .kind = Kind::kWords,
       .field = [](auto& c) -> Field { return &c.plain_http_hosts; },
       .help = "The only names and IP addresses that HTTP requests without TLS may have as their "
               "Host, on every path of the client ports",
       .default_help = "no such limit"});
  add({.name = "http-api",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.http_api; },
       .help = "Whether the HTTP API, the console and etcd's JSON gateway are served. Health "
               "checks and metrics always are",
       .default_value = "true",
       .choices = {"true", "false"}});
  add({.name = "etcd-max-streams",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.etcd_streams_max; },
       .help = "Maximum number of gRPC calls at once on one connection",
       .default_value = "32768",
       .min = 1,
       .max = 32'768});
  add({.name = "etcd-version",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.etcd_version; },
       .help = "The version of etcd that this member reports to etcd's clients",
       .default_value = "3.7",
       .choices = {"3.7", "3.5"}});

  group = "Cluster (all but the cluster file are for the first start)";
  add({.name = "cluster-file",
       .kind = Kind::kFile,
       .help = "File with the line `members = NAME=HOST:PORT,...`, the same on each member. By it, "
               "members found, join and leave the cluster, and replace lost data. A line "
               "`learners` lists members that do not vote, and founding needs a line "
               "`found-before = TIME`. Read again when it changes"});
  add({.name = "initial-cluster",
       .kind = Kind::kMembers,
       .help = "Peer addresses of all members of a new cluster, including this one; must be the "
               "same on each",
       .default_help = "this member alone"});
  add({.name = "initial-cluster-token",
       .kind = Kind::kName,
       .help = "Members found a cluster together only if this is the same on each"});
  add({.name = "join",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.join; },
       .help = "Client addresses of a running cluster to join. Start with an empty data directory, "
               "then run `coordctl member add`"});
  add({.name = "join-peers",
       .kind = Kind::kAddresses,
       .field = [](auto& c) -> Field { return &c.join_peers; },
       .help = "Peer addresses of all members of a running cluster to which `etcdctl member add` "
               "has added this member's peer address"});

  group = "Timing";
  add({.name = "heartbeat-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.heartbeat; },
       .help = "Interval between the leader's heartbeats",
       .default_value = "50",
       .min = 1,
       .max = 60'000});
  add({.name = "election-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.election; },
       .help = "Election timeout, randomized between N and 2N; at least 5 heartbeats",
       .default_value = "500",
       .min = 5,
       .max = 600'000});
  add({.name = "leader-priority",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.leader_priority; },
       .help = "The leader hands over to a healthy voter that has a higher priority",
       .default_value = "0",
       .max = 1000});
  add({.name = "busy-poll-us",
       .kind = Kind::kMicroseconds,
       .help = "How long to poll for work before sleeping, under load. Lowers latency and uses up "
               "to one processor; 0 disables it",
       .default_help = "400, or 0 if this process may use less than two processors",
       .max = 10'000});
  add({.name = "io-threads",
       .kind = Kind::kCount,
       .help = "Threads for the sockets and TLS of clients; 0 leaves those to the main loop. If it "
               "is not set, that loop keeps 16 clients",
       .default_help = "half of the processors that this process may use, at most 4",
       .max = 16});

  group = "Log";
  add({.name = "log-level",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.log_level; },
       .help = "Minimum level of the messages logged to standard error",
       .default_value = "info",
       .choices = {"trace", "debug", "info", "warn", "error"}});
  add({.name = "log-format",
       .kind = Kind::kChoice,
       .help = "Plain text, or one JSON object per line",
       .default_value = "text",
       .choices = {"text", "json"}});
  add({.name = "slow-request-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.slow_request; },
       .help = "Log requests that take at least this long; 0 disables this",
       .default_value = "500",
       .max = 3'600'000});

  group = kHistory;
  add({.name = "history-keep",
       .kind = Kind::kDuration,
       .field = [](auto& c) -> Field { return &c.history_keep; },
       .help = "How long old values can be read and watched: 90s, 30m, 1h, 7d",
       .default_value = "1h"});
  add({.name = "history-revisions",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.history_revisions; },
       .help = "Number of newest revisions to keep even if they are older than --history-keep",
       .default_value = "10000",
       .max = kUnbounded});
  add({.name = "history-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.history_bytes; },
       .help = "Maximum size of the history; overrides the two settings above. 0 means no limit",
       .default_value = std::to_string(8 * 1024 * std::uint64_t{limits::kMiB}),
       .max = kUnbounded});
  add({.name = "log-bytes-kept",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.log_bytes_kept; },
       .help = "Size of the Raft log to keep for lagging members, at most 1/16 of the disk. A "
               "member that is further behind gets a snapshot",
       .default_value = std::to_string(limits::kLogBytesKept),
       .max = kUnbounded});

  group = kLimits;
  add({.name = "max-key-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.limits.key_bytes_max; },
       .help = "Maximum size of a key",
       .default_value = std::to_string(limits::kKeyBytesMax),
       .min = 1,
       .max = limits::kConfigurableKeyBytesMax});
  add({.name = "max-value-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.limits.value_bytes_max; },
       .help = "Maximum size of a value",
       .default_value = std::to_string(limits::kValueBytesMax),
       .min = 1,
       .max = limits::kConfigurableRequestBytesMax});
  add({.name = "max-request-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.limits.request_bytes_max; },
       .help = "Maximum size of a write or transaction",
       .default_value = std::to_string(limits::kRequestBytesMax),
       .min = limits::kConfigurableRequestBytesMin,
       .max = limits::kConfigurableRequestBytesMax});
  add({.name = "max-txn-operations",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.transaction_operations_max; },
       .help = "Maximum number of comparisons and operations in a transaction",
       .default_value = std::to_string(limits::kTransactionOperationsMax),
       .min = 1,
       .max = limits::kConfigurableTransactionOperationsMax});

  group = kQuotas;
  add({.name = "max-prefix-keys",
       .kind = Kind::kPrefixCounts,
       .field = [](auto& c) -> Field { return &c.limits.prefixes.keys; },
       .help = "Maximum number of keys under each of these prefixes. Each holder, waiter, shard, "
               "worker and job there counts as one",
       .default_help = "no limit"});
  add({.name = "max-prefix-bytes",
       .kind = Kind::kPrefixBytes,
       .field = [](auto& c) -> Field { return &c.limits.prefixes.bytes; },
       .help = "Maximum size of the keys, values, locks, elections, groups and jobs under each of "
               "these prefixes, without history",
       .default_help = "no limit"});
  add({.name = "max-user-leases",
       .kind = Kind::kUserCounts,
       .field = [](auto& c) -> Field { return &c.limits.prefixes.leases; },
       .help = "Maximum number of leases and sessions of each of these users",
       .default_help = "no limit"});
  add({.name = "max-client-rate",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.client_operations_per_second; },
       .help = "Maximum operations per second at this member for each user, or for each address "
               "without a login; 0 means no limit",
       .default_value = "0",
       .max = kRateMax});
  add({.name = "max-user-rate",
       .kind = Kind::kUserRates,
       .field = [](auto& c) -> Field { return &c.limits.clients.user_rates; },
       .help = "The same for these users, instead of --max-client-rate"});
  add({.name = "max-host-rate",
       .kind = Kind::kHostRates,
       .field = [](auto& c) -> Field { return &c.limits.clients.host_rates; },
       .help = "The same for all clients at each of these addresses together, with or without a "
               "login; IP:PORT is one connection, and PROGRAM@IP one program"});
  add({.name = "max-connections",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.connections; },
       .help = "Maximum number of client connections to this member",
       .default_help = "30000, or what the limit on open files allows",
       .min = 1,
       .max = kUnbounded});
  add({.name = "max-client-connections",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.client_connections; },
       .help = "Maximum number of connections to this member from each address; 0 means no limit",
       .default_value = "0",
       .max = kUnbounded});
  add({.name = "write-window-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.limits.write_window_bytes; },
       .help = "Size of the writes that this member admits at a time; 0 lets it measure that",
       .default_value = "0",
       .max = limits::kUncommittedBytesMax / 8});
  add({.name = "max-watches",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.watches; },
       .help = "Maximum number of watches at this member",
       .default_value = std::to_string(kWatchesMax),
       .min = 1,
       .max = kUnbounded});
  add({.name = "max-client-watches",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.client_watches; },
       .help = "Maximum number of watches at this member for each user, or for each address "
               "without a login; 0 means no limit",
       .default_value = "0",
       .max = kUnbounded});

  group = kZooKeeper;
  add({.name = "zookeeper-max-packet-bytes",
       .kind = Kind::kBytes,
       .field = [](auto& c) -> Field { return &c.limits.tree.packet_bytes_max; },
       .help = "Maximum size of a request, as jute.maxbuffer; a larger one closes the connection",
       .default_value = std::to_string(TreeLimits().packet_bytes_max),
       .min = limits::kKiB,
       .max = limits::kConfigurableRequestBytesMax - limits::kMiB});
  add({.name = "zookeeper-max-watches",
       .kind = Kind::kCount,
       .field = [](auto& c) -> Field { return &c.limits.clients.tree_watches; },
       .help = "Maximum number of their watches at this member, which --max-watches does not count",
       .default_value = std::to_string(ClientLimits().tree_watches),
       .min = 1,
       .max = kUnbounded});
  add({.name = "zookeeper-min-session-timeout-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.limits.tree.session_timeout_min_ms; },
       .help = "Shortest session timeout; a client that requests less gets this",
       .default_value = std::to_string(TreeLimits().session_timeout_min_ms),
       .min = kSessionTimeoutMsMin,
       .max = kSessionTimeoutMsMax});
  add({.name = "zookeeper-max-session-timeout-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.limits.tree.session_timeout_max_ms; },
       .help = "Longest session timeout; a client that requests more gets this",
       .default_value = std::to_string(TreeLimits().session_timeout_max_ms),
       .min = kSessionTimeoutMsMin,
       .max = kSessionTimeoutMsMax});
  add({.name = "zookeeper-container-keep-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.limits.tree.container_keep_ms; },
       .help = "How long a container node stays after its last child was deleted",
       .default_value = std::to_string(TreeLimits().container_keep_ms),
       .max = kSessionTimeoutMsMax});

  group = "TLS (PEM files, read again when they change)";
  add({.name = "tls-cert",
       .kind = Kind::kFile,
       .help =
           "Certificate of this member, followed by any intermediates. Turns TLS on for clients "
           "and members"});
  add({.name = "tls-key", .kind = Kind::kFile, .help = "Private key of --tls-cert, not encrypted"});
  add({.name = "tls-ca",
       .kind = Kind::kFile,
       .help = "Authorities that issue the certificates of clients and members"});
  add({.name = "tls-client-certs",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.client_certificates_required; },
       .help = "Whether clients must present a certificate",
       .default_value = "optional",
       .choices = {"optional", "required"}});
  add({.name = "tls-mode",
       .kind = Kind::kChoice,
       .help = "TLS on the client port; optional also serves plain text, while clients move to TLS",
       .default_help = "required with a certificate, otherwise off",
       .choices = {"required", "optional", "off"}});
  add({.name = "tls-cert-login",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.certificates_log_in; },
       .help = "Whether a client certificate logs in, by its URI name or its common name",
       .default_value = "true",
       .choices = {"true", "false"}});
  add({.name = "tls-close-expired",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.tls_close_expired; },
       .help = "Whether any client's connection closes when its certificate expires. One that has "
               "logged in by its certificate always does",
       .default_value = "false",
       .choices = {"true", "false"}});
  add({.name = "tls-ciphers",
       .kind = Kind::kWords,
       .field = [](auto& c) -> Field { return &c.tls_ciphers; },
       .help = "The cipher suites to use on all ports, by their IANA names. A version of TLS "
               "without one is off",
       .default_help = "all that Coord has"});
  add({.name = "metrics-tls-mode",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.metrics_require_tls; },
       .help = "TLS on the ports of --listen-metrics; optional also serves plain text",
       .default_value = "optional",
       .choices = {"optional", "required"}});
  add({.name = "peer-tls-cert",
       .kind = Kind::kFile,
       .help = "Certificate for connections between members",
       .default_help = "--tls-cert"});
  add({.name = "peer-tls-key",
       .kind = Kind::kFile,
       .help = "Private key of --peer-tls-cert",
       .default_help = "--tls-key"});
  add({.name = "peer-tls-ca",
       .kind = Kind::kFile,
       .help = "Authorities that issue the certificates of members",
       .default_help = "--tls-ca"});
  add({.name = "peer-tls-mode",
       .kind = Kind::kChoice,
       .help = "TLS between members; optional also uses plain text with members that have no "
               "certificate yet, and on-demand with all that do not require TLS",
       .default_help = "required with a certificate, otherwise off",
       .choices = {"required", "optional", "on-demand", "off"}});

  group = "Access control";
  add({.name = "first-admin",
       .kind = Kind::kUser,
       .help = "Create this administrator and turn access control on before serving any client, "
               "unless it has been on before"});
  add({.name = "first-admin-password-file",
       .kind = Kind::kFile,
       .help = "File with the password of --first-admin, read only to create that user"});
  add({.name = "zookeeper-default-user",
       .kind = Kind::kUser,
       .field = [](auto& c) -> Field { return &c.zookeeper_default_user; },
       .help = "User for the clients of --listen-zookeeper that have no login; ignored while it is "
               "an administrator"});
  add({.name = "zookeeper-jaas-file",
       .kind = Kind::kFile,
       .field = [](auto& c) -> Field { return &c.sasl.jaas_file; },
       .help = "JAAS file whose section Server lists the users for ZooKeeper's DIGEST-MD5, a weak "
               "mechanism. It is read again when it changes"});
  add({.name = "zookeeper-keytab",
       .kind = Kind::kFile,
       .field = [](auto& c) -> Field { return &c.sasl.keytab; },
       .help = "Keytab for ZooKeeper's clients that log in by Kerberos. It is read again when it "
               "changes"});
  add({.name = "zookeeper-kerberos-auth-to-local",
       .kind = Kind::kNameRules,
       .field = [](auto& c) -> Field { return &c.sasl.auth_to_local; },
       .help = "Rules that give principals their short names, as in ZooKeeper's property "
               "zookeeper.security.auth_to_local",
       .default_help = "DEFAULT"});
  add({.name = "zookeeper-kerberos-remove-host",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.sasl.remove_host; },
       .help = "Whether ACLs name the principals that have a short name without their host",
       .default_value = "false",
       .choices = {"true", "false"}});
  add({.name = "zookeeper-kerberos-remove-realm",
       .kind = Kind::kChoice,
       .field = [](auto& c) -> Field { return &c.sasl.remove_realm; },
       .help = "Whether ACLs name the principals that have a short name without their realm",
       .default_value = "false",
       .choices = {"true", "false"}});
  add({.name = "audit-log",
       .kind = Kind::kFile,
       .help = "File for logins, refusals and administration, one JSON object per line",
       .default_help = "audit.log in the data directory"});
  add({.name = "jwt-issuers",
       .kind = Kind::kIssuers,
       .field = [](auto& c) -> Field { return &c.jwt_issuers; },
       .help = "The issuers whose signed tokens can log in, each with the file of its public keys "
               "(JWKS). The files are read again when they change"});
  add({.name = "jwt-audience",
       .kind = Kind::kWord,
       .field = [](auto& c) -> Field { return &c.jwt_audience; },
       .help = "The audience that a signed token must have; required with --jwt-issuers"});
  add({.name = "token-ttl-ms",
       .kind = Kind::kMilliseconds,
       .field = [](auto& c) -> Field { return &c.token_ttl; },
       .help = "How long a login's token is valid unless it is renewed",
       .default_value = "3600000",
       .min = 1000,
       .max = 30ull * 24 * 3'600'000});
  return all;
}

// "COORD_DATA_DIR" -> "data-dir"
std::string canonical_name(std::string_view written) {
  std::string name = lower_case(written);
  std::replace(name.begin(), name.end(), '_', '-');
  for (const std::string_view prefix : {"--", "coord-", "coordd-"}) {
    if (name.starts_with(prefix)) name.erase(0, prefix.size());
  }
  return name;
}

struct Unit {
  std::string name;
  std::uint64_t factor;
};

std::vector<Unit> units_of(Kind kind) {
  if (kind == Kind::kMilliseconds) return {{"ms", 1}, {"s", 1000}, {"m", 60'000}, {"h", 3'600'000}};
  if (kind == Kind::kMicroseconds) return {{"us", 1}, {"ms", 1000}};
  if (kind == Kind::kBytes) {
    return {{"KiB", limits::kKiB}, {"MiB", limits::kMiB}, {"GiB", 1024 * limits::kMiB}};
  }
  return {};
}

// Returns a range such as "1 to 60000 ms"; empty for a non-numeric setting.
std::string range_of(const Setting& setting) {
  if (setting.max == 0) return "";
  const std::string unit = setting.kind == Kind::kMilliseconds   ? " ms"
                           : setting.kind == Kind::kMicroseconds ? " us"
                           : setting.kind == Kind::kBytes        ? " bytes"
                                                                 : "";
  return setting.max == kUnbounded ? fmt::format("{} or more{}", setting.min, unit)
                                   : fmt::format("{} to {}{}", setting.min, setting.max, unit);
}

// Parses a decimal or 0x-prefixed hexadecimal number with an optional unit.
std::optional<std::uint64_t> parse_number(std::string_view text, const std::vector<Unit>& units) {
  const bool hexadecimal = text.starts_with("0x") || text.starts_with("0X");
  if (hexadecimal) text.remove_prefix(2);
  std::uint64_t number = 0;
  const auto [end, error] =
      std::from_chars(text.data(), text.data() + text.size(), number, hexadecimal ? 16 : 10);
  if (error != std::errc()) return std::nullopt;
  text.remove_prefix(static_cast<std::size_t>(end - text.data()));
  if (text.empty()) return number;
  text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
  for (const Unit& unit : units) {
    // Kubernetes writes MiB as Mi.
    const std::string name = lower_case(unit.name);
    if (lower_case(text) != name && lower_case(text) + "b" != name) continue;
    if (number > kUnbounded / unit.factor) return std::nullopt;
    return number * unit.factor;
  }
  return std::nullopt;
}

Result<std::string> read_number(const Setting& setting, std::string_view text) {
  const std::vector<Unit> units = units_of(setting.kind);
  const auto number = parse_number(text, units);
  if (number && *number >= setting.min && *number <= setting.max) return std::to_string(*number);
  if (number) {
    return make_error(ErrorCode::kInvalidArgument, "{} is too {} ({})", printable(text),
                      *number < setting.min ? "small" : "large", range_of(setting));
  }
  std::string allowed;
  for (const Unit& unit : units)
    allowed += (allowed.empty() ? "; with a unit: " : ", ") + unit.name;
  return make_error(ErrorCode::kInvalidArgument, "{} is not a whole number ({}{})", printable(text),
                    range_of(setting), allowed);
}

Result<std::string> read_choice(const Setting& setting, std::string_view text) {
  std::string choice = lower_case(text);
  if (choice == "warning") choice = "warn";
  if (setting.choices.front() == "true" && (choice == "1" || choice == "0")) {
    choice = choice == "1" ? "true" : "false";
  }
  std::string all;
  for (const std::string& known : setting.choices) {
    if (choice == known) return choice;
    all += (all.empty() ? "" : ", ") + known;
  }
  return make_error(ErrorCode::kInvalidArgument, "{} is not one of {}", printable(text), all);
}

Result<std::string> read_duration(std::string_view written) {
  std::string text(written);
  std::erase(text, ' ');
  const auto duration = parse_duration(text);
  if (!duration) return duration.error();
  if (*duration <= kDurationMax) return text;
  return make_error(ErrorCode::kInvalidArgument, "{} is longer than a hundred years",
                    printable(text));
}

// Whether the path contains a shell expansion: ~, $HOME, ${HOME}, $(pwd).
bool has_shell_expansion(std::string_view path) {
  if (path.starts_with('~')) return true;
  for (std::size_t at = 0; (at = path.find('$', at)) != std::string_view::npos; ++at) {
    const char next = at + 1 < path.size() ? path[at + 1] : ' ';
    if (std::string_view("{(_").contains(next)) return true;
    if (std::isalpha(static_cast<unsigned char>(next)) != 0) return true;
  }
  return false;
}

// Never creates a path with an unexpanded ~ or $, but accepts one that already exists.
Result<std::string> read_path(std::string_view text) {
  std::error_code error;
  if (has_shell_expansion(text) && !std::filesystem::exists(text, error)) {
    // Anything else may be a password in place of its file.
    const bool is_path = text.find_first_of("~$") == 0 && text.contains('/');
    return make_error(ErrorCode::kInvalidArgument,
                      "{} has a ~ or a $ that only a shell expands: write the full path",
                      is_path ? printable(text) : "the path");
  }
  const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7F; };
  if (std::any_of(text.begin(), text.end(), is_control)) {
    return make_error(ErrorCode::kInvalidArgument, "{} has a control character", printable(text));
  }
  return std::string(text);
}

Result<std::string> read_issuers(std::string_view written) {
  auto items = split_list(written);
  if (!items) return items.error();
  for (std::string& item : *items) {
    const std::string_view text = item;
    const std::size_t equals = text.find('=');
    if (equals == 0 || equals >= text.size() - 1 || text.find_first_of("#\"'") < equals) {
      return make_error(ErrorCode::kInvalidArgument,
                        "expected ISSUER=FILE, without a subject or quotes, but got {}",
                        printable(text));
    }
    const auto path = read_path(trim(text.substr(equals + 1)));
    if (!path) return path.error();
    item = fmt::format("{}={}", trim(text.substr(0, equals)), *path);
  }
  return fmt::format("{}", fmt::join(*items, ","));
}

// Returns the address as a connection reports it, which has brackets around IPv6.
Result<std::string> read_ip(std::string_view written) {
  const bool bracketed = written.starts_with('[') && written.ends_with(']');
  const std::string text(bracketed ? written.substr(1, written.size() - 2) : written);
  std::array<char, INET6_ADDRSTRLEN> normal{};
  in6_addr address{};
  if (::inet_pton(AF_INET, text.c_str(), &address) == 1) return text;
  if (::inet_pton(AF_INET6, text.c_str(), &address) == 1) {
    const std::string ip = ::inet_ntop(AF_INET6, &address, normal.data(), normal.size());
    return IN6_IS_ADDR_V4MAPPED(&address) ? ip.substr(ip.rfind(':') + 1) : "[" + ip + "]";
  }
  return make_error(
      ErrorCode::kInvalidArgument,
      "{} is not an IP address, as in 10.0.0.7=100, 10.0.0.7:51234=100 or curl@10.0.0.7=100",
      printable(written));
}

// IP, IP:PORT or PROGRAM@IP.
Result<std::string> read_sender(std::string_view written) {
  if (const std::size_t at = written.rfind('@'); at != written.npos && at != 0) {
    // `coordctl top` shows PROGRAM[PID], and a copy of that would limit nobody.
    const std::size_t open = written.rfind('[', at);
    if (open != written.npos && written[at - 1] == ']' &&
        coord::parse_number(written.substr(open + 1, at - open - 2))) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} has a process id: leave it out, or limit one connection with IP:PORT",
                        printable(written));
    }
    const auto ip = read_ip(written.substr(at + 1));
    return ip ? fmt::format("{}@{}", written.substr(0, at), *ip) : ip;
  }
  const auto whole = read_ip(written);
  const auto [host, port] = rpc::split_port(written);
  const auto ip = read_ip(host);
  return whole || !ip || !port ? whole : fmt::format("{}:{}", *ip, *port);
}

// The part before the = in an item of a setting that has_limits_by_name().
Result<std::string> read_limited_name(Kind kind, std::string_view written) {
  if (kind == Kind::kHostRates) return read_sender(written);
  if (kind == Kind::kUserRates || kind == Kind::kUserCounts) {
    if (Status status = validate_user_name(written); !status.ok()) return status.error();
  }
  return std::string(written);
}

std::string placeholder_of(const Setting& setting) {
  switch (setting.kind) {
    case Kind::kName:
    case Kind::kUser:
      return "NAME";
    case Kind::kPath:
      return "DIRECTORY";
    case Kind::kFile:
      return "FILE";
    case Kind::kHosts:
      return "HOST,...";
    case Kind::kWord:
      return "NAME";
    case Kind::kIssuers:
      return "ISSUER=FILE,...";
    case Kind::kNameRules:
      return "RULES";
    case Kind::kWords:
      return "NAME,...";
    case Kind::kPrefixCounts:
      return "PREFIX=N,...";
    case Kind::kPrefixBytes:
      return "PREFIX=BYTES,...";
    case Kind::kUserRates:
    case Kind::kUserCounts:
      return "USER=N,...";
    case Kind::kHostRates:
      return "IP=N,...";
    case Kind::kAddress:
      return "HOST:PORT";
    case Kind::kAddresses:
      return "HOST:PORT,...";
    case Kind::kUrl:
      return "URL";
    case Kind::kMembers:
      return "NAME=HOST:PORT,...";
    case Kind::kDuration:
      return "DURATION";
    case Kind::kMilliseconds:
      return "MS";
    case Kind::kMicroseconds:
      return "US";
    case Kind::kBytes:
      return "BYTES";
    case Kind::kCount:
      return "N";
    case Kind::kChoice:
      return fmt::format("{}", fmt::join(setting.choices, "|"));
  }
  return "";
}

std::string description_of(const Setting& setting) {
  const std::string range = range_of(setting);
  return fmt::format("{} ({}default: {})", setting.help, range.empty() ? "" : range + "; ",
                     setting.default_value.empty() ? setting.default_help : setting.default_value);
}

// Wraps text. CLI11 indents the lines of a description but does not wrap them.
std::string wrap_text(std::string text) {
  constexpr std::size_t kWidth = 70;
  for (std::size_t begin = 0; text.size() - begin > kWidth;) {
    const std::size_t blank = text.rfind(' ', begin + kWidth);
    if (blank == std::string::npos || blank <= begin) break;
    text[blank] = '\n';
    begin = blank + 1;
  }
  return text;
}

class Formatter final : public CLI::Formatter {
 public:
  Formatter() { column_width(30); }

  // Leaves only one empty line between groups.
  std::string make_help(const CLI::App* app, std::string name,
                        CLI::AppFormatMode mode) const override {
    return CLI::detail::find_and_replace(CLI::Formatter::make_help(app, std::move(name), mode),
                                         "\n\n\n", "\n\n");
  }

  std::string make_option_desc(const CLI::Option* option) const override {
    return wrap_text(option->get_description());
  }
};

constexpr const char* kFooter =
    "Every setting can also come from the environment (COORD_NAME, COORD_DATA_DIR, ...) or from\n"
    "the file that --config names. A flag overrides the environment, which overrides the file.\n"
    "Numbers may have a unit: 2s, 100ms, 4MiB.\n\n"
    "Exit codes: 0 stopped by a signal; 1 failed; 2 wrong usage or settings; 4 this member was\n"
    "removed from its cluster; 5 its data is unusable (corrupt, lost or an older copy).\n"
    "Restarting does not help after 2, 4 and 5. After 4 and 5, use --rebuild.";

}  // namespace

std::string variable_of(std::string_view name) {
  std::string variable = "COORD_" + std::string(name);
  std::transform(variable.begin(), variable.end(), variable.begin(), [](unsigned char c) {
    return c == '-' ? '_' : static_cast<char>(std::toupper(c));
  });
  return variable;
}

const std::vector<Setting>& settings() {
  static const std::vector<Setting> all = table();
  return all;
}

bool belongs_to_cluster(const Setting& setting) {
  return setting.group == kHistory || setting.group == kLimits || setting.group == kQuotas ||
         setting.group == kZooKeeper;
}

const Setting* find_setting(std::string_view written) {
  const std::string name = canonical_name(written);
  for (const Setting& setting : settings()) {
    if (setting.name == name) return &setting;
  }
  return nullptr;
}

std::string suggest_name(std::string_view written) {
  const std::string name = canonical_name(written);
  if (name == "conf" || name == "config-file") return "config";
  if (std::ranges::contains(settings(), name, &Setting::name)) return name;
  std::vector<std::string> names = {"config"};
  for (const Setting& setting : settings()) {
    if (setting.name.starts_with(name + "-")) return setting.name;
    names.push_back(setting.name);
  }
  return nearest(name, names);
}

Result<std::map<std::string, std::uint64_t>> parse_prefix_limits(Kind kind, std::string_view text) {
  std::map<std::string, std::uint64_t> by_prefix;
  if (text.empty()) return by_prefix;
  const auto items = split_list(text);
  if (!items) return items.error();
  const bool bytes = kind == Kind::kPrefixBytes;
  const bool of_users = kind == Kind::kUserCounts;
  const bool is_rate = kind == Kind::kUserRates || kind == Kind::kHostRates;
  for (const std::string& item : *items) {
    const std::size_t equals = item.rfind('=');
    const auto limit = equals == std::string::npos
                           ? std::nullopt
                           : parse_number(trim(std::string_view(item).substr(equals + 1)),
                                          units_of(bytes ? Kind::kBytes : Kind::kCount));
    if (is_rate && (!limit || *limit > kRateMax)) {
      return make_error(ErrorCode::kInvalidArgument, "{} is not {} with a rate of 0 to {}",
                        printable(item), kind == Kind::kUserRates ? "USER=N" : "IP=N", kRateMax);
    }
    if (!limit || *limit > kUnbounded) {
      return make_error(ErrorCode::kInvalidArgument, "{} is not {}=LIMIT, such as {}",
                        printable(item), of_users ? "USER" : "PREFIX",
                        of_users ? "billing=1000"
                        : bytes  ? "jobs/=64MiB"
                                 : "jobs/=10000");
    }
    const auto name = read_limited_name(kind, trim(item.substr(0, equals)));
    if (!name) return name.error();
    if (!by_prefix.emplace(*name, *limit).second) {
      return make_error(ErrorCode::kInvalidArgument, "{}{} is given twice",
                        is_rate || of_users ? "" : "the prefix ", printable(*name));
    }
  }
  return by_prefix;
}

Result<std::string> read_value(const Setting& setting, std::string_view written) {
  if (written.empty()) {
    if (setting.default_value.empty()) return std::string();
    return make_error(ErrorCode::kInvalidArgument, "the value is missing");
  }
  const auto checked = [written](const Status& status) -> Result<std::string> {
    if (!status.ok()) return status.error();
    return std::string(written);
  };
  switch (setting.kind) {
    case Kind::kName:
      return checked(check_member_name(written));
    case Kind::kUser:
      return checked(validate_user_name(written));
    case Kind::kPath:
    case Kind::kFile:
      return read_path(written);
    case Kind::kUrl:
      return parse_url(written);
    case Kind::kWord:
      if (!written.contains(',')) return std::string(written);
      return make_error(ErrorCode::kInvalidArgument, "expected one name, not a list");
    case Kind::kIssuers:
      return read_issuers(written);
    case Kind::kNameRules: {
      const auto rules = parse_auth_to_local(written);
      if (!rules) return rules.error();
      std::string line(written);  // as --check-config prints it
      std::ranges::replace_if(
          line, [](char c) { return c == '\n' || c == '\r'; }, ' ');
      return line;
    }
    case Kind::kHosts:
    case Kind::kWords: {
      const auto items = setting.kind == Kind::kHosts ? parse_hosts(written) : split_list(written);
      if (!items) return items.error();
      return fmt::format("{}", fmt::join(*items, ","));
    }
    case Kind::kPrefixCounts:
    case Kind::kPrefixBytes:
    case Kind::kUserRates:
    case Kind::kUserCounts:
    case Kind::kHostRates: {
      const auto parsed = parse_prefix_limits(setting.kind, written);
      if (!parsed) return parsed.error();
      std::vector<std::string> items;
      for (const auto& [prefix, limit] : *parsed)
        items.push_back(fmt::format("{}={}", prefix, limit));
      return fmt::format("{}", fmt::join(items, ","));
    }
    case Kind::kAddress:
      return checked(rpc::check_address(written));
    case Kind::kAddresses: {
      const auto addresses = parse_addresses(written);
      if (!addresses) return addresses.error();
      return fmt::format("{}", fmt::join(*addresses, ","));
    }
    case Kind::kMembers: {
      const auto cluster = parse_cluster(written);
      if (!cluster) return cluster.error();
      std::string members;
      for (const auto& [name, address] : *cluster) {
        members += (members.empty() ? "" : ",") + name + "=" + address;
      }
      return members;
    }
    case Kind::kDuration:
      return read_duration(written);
    case Kind::kMilliseconds:
    case Kind::kMicroseconds:
    case Kind::kBytes:
    case Kind::kCount:
      return read_number(setting, written);
    case Kind::kChoice:
      return read_choice(setting, written);
  }
  return std::string(written);
}

void assign_setting(const Setting& setting, const std::string& value, ServerConfig& config) {
  const std::uint64_t number = parse_number(value, {}).value_or(0);
  const Kind kind = setting.kind;
  const auto assign = [&]<class T>(T* field) {
    if constexpr (std::is_same_v<T, std::string>) {
      *field = value;
    } else if constexpr (std::is_same_v<T, bool>) {
      *field = value == "true" || value == "required";
    } else if constexpr (std::is_integral_v<T>) {
      *field = static_cast<T>(number);
    } else if constexpr (std::is_same_v<T, milliseconds>) {
      *field = kind == Kind::kDuration ? *parse_duration(value) : milliseconds(number);
    } else if constexpr (std::is_same_v<T, std::vector<std::string>>) {
      *field = value.empty() ? T() : *split_list(value);
    } else {
      *field = *parse_prefix_limits(kind, value);
    }
  };
  if (setting.field != nullptr) std::visit(assign, setting.field(config));
}

std::string sample_file(const std::map<std::string, std::string>& given) {
  std::string text =
      "# coordd settings, one per line: NAME = VALUE. Commented-out lines show the defaults.\n";
  std::string group;
  for (const Setting& setting : settings()) {
    if (setting.group != group) text += fmt::format("\n# ---- {}\n", setting.group);
    group = setting.group;
    const std::string help =
        CLI::detail::find_and_replace(wrap_text(description_of(setting)), "\n", "\n# ");
    const auto found = given.find(setting.name);
    text += fmt::format("\n# {}\n", help);
    if (found != given.end()) {
      text += fmt::format("{} = {}\n", setting.name, to_file_value(found->second));
    } else {
      text += fmt::format(
          "# {} = {}\n", setting.name,
          setting.default_value.empty() ? placeholder_of(setting) : setting.default_value);
    }
  }
  return text;
}

std::shared_ptr<CLI::App> command_line() {
  auto app = std::make_shared<CLI::App>("coordd: a member of a Coord cluster", "coordd");
  app->formatter(std::make_shared<Formatter>());
  app->footer(kFooter);
  for (const Setting& setting : settings()) {
    app->add_option(setting.flag(), CLI::callback_t(), description_of(setting))
        ->group(setting.group)
        ->default_str(setting.default_value)
        ->option_text(placeholder_of(setting))
        // Let CLI11 accept a repeated flag; parse_config() rejects it with a better message.
        ->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
  }
  app->add_option("--config", CLI::callback_t(),
                  "Settings file, with lines of NAME = VALUE, such as: name = n1")
      ->group(kOther)
      ->option_text("FILE")
      ->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
  app->add_flag("--rebuild")
      ->description(
          "Replace this member's data with the cluster's, and keep running. Use it after a disk "
          "was damaged, lost, or put back to an older copy")
      ->group(kOther);
  app->add_flag("--check-config")
      ->description(
          "Check the settings and the files that they name, print each setting with its source, "
          "and exit")
      ->group(kOther);
  app->add_flag("--sample-config")
      ->description("Print a settings file with the given values and all defaults, and exit")
      ->group(kOther);
  app->add_flag("--version")->description("Print the version and exit")->group(kOther);
  // Redefined here so that its group comes last.
  app->set_help_flag("-h,--help", "Print this help and exit")->group(kOther);
  return app;
}

}  // namespace coord::service
