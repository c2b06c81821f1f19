#include "service/settings/config.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <initializer_list>
#include <iterator>
#include <string_view>
#include <utility>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/rpc/busy_poll.h"
#include "schema/rpc/tls/cipher_suites.h"
#include "service/directory/data_directory.h"
#include "service/etcd/command/command.h"
#include "service/settings/addresses.h"
#include "service/settings/cluster_file.h"
#include "service/settings/cluster_settings.h"
#include "service/settings/ignored_settings.h"
#include "service/settings/resource_limits.h"
#include "service/settings/settings.h"
#include "service/settings/settings_file.h"
#include "service/state/access/accounts.h"

#ifndef COORD_VERSION
#define COORD_VERSION "development"
#endif

namespace coord::service {

namespace {

constexpr int kUsageError = 2;
constexpr const char* kDefaultPeerAddress = "127.0.0.1:4702";

template <class... Arguments>
Error invalid(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  return make_error(ErrorCode::kInvalidArgument, format, std::forward<Arguments>(arguments)...);
}

PrintAndExit usage_error(const Error& error) {
  return {"coordd: " + error.message + " (see coordd --help)\n", kUsageError};
}

// A setting's value and its source.
struct Value {
  std::string text;
  std::string source = "default";  // or "--name", "COORD_NAME", "coord.conf:3"
  bool in_file = false;
  bool is_translated = false;  // from etcd's flags, and not written by the operator
};

// The value of every setting, by name.
class Values {
 public:
  void set(const std::string& name, Value value) { values_[name] = std::move(value); }

  const Value& operator[](const std::string& name) const {
    const auto found = values_.find(name);
    CHECK(found != values_.end(), "there is no setting {}", name);
    return found->second;
  }
  const std::string& text(const std::string& name) const { return (*this)[name].text; }
  bool has(const std::string& name) const { return !text(name).empty(); }
  bool is_written(const std::string& name) const {
    return has(name) && !(*this)[name].is_translated;
  }
  std::uint64_t number(const std::string& name) const {
    const std::string& digits = text(name);
    std::uint64_t number = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), number);
    return number;
  }

  bool file_is_empty = false;  // see SettingsFile

 private:
  std::map<std::string, Value> values_;
};

// The prefix of an error message: where the user finds the setting.
std::string location_of(const std::string& name, const Value& value) {
  if (value.in_file) return value.source + ": " + name;
  return value.source == "default" ? "--" + name : value.source;
}

// For an error that involves several settings: the location of the first one that was set.
std::string location_of(const Values& values, std::initializer_list<const char*> names) {
  for (const char* name : names) {
    if (values[name].source != "default") return location_of(name, values[name]);
  }
  return location_of(*names.begin(), values[*names.begin()]);
}

// ---- Reading flags, environment and file

// `what` is "setting" or "flag". `prefix` goes before the suggested name.
std::string unknown(std::string_view what, std::string_view prefix, std::string_view written) {
  const std::string meant = suggest_name(written);
  const std::string advice =
      meant.empty() || meant == written ? "" : fmt::format("; did you mean {}{}?", prefix, meant);
  return fmt::format("there is no {} {}{}", what, printable(written), advice);
}

// Applies find_input() to the files that a value in `settings_file` names to be read.
Result<std::string> with_inputs_found(const Setting& setting, const std::string& value,
                                      const std::string& settings_file) {
  if (setting.kind == Setting::Kind::kFile && setting.name != "audit-log") {
    const auto found = find_input(value, settings_file);
    return found ? Result<std::string>(found->string()) : found.error();
  }
  if (setting.kind != Setting::Kind::kIssuers || value.empty()) return value;
  std::vector<std::string> items = *split_list(value);
  for (std::string& item : items) {
    const std::size_t path = item.find('=') + 1;
    const auto found = find_input(item.substr(path), settings_file);
    if (!found) return found.error();
    item = item.substr(0, path) + found->string();
  }
  return fmt::format("{}", fmt::join(items, ","));
}

struct SettingsFile {
  std::map<std::string, Value> values;  // by their canonical names
  bool is_empty = false;                // it has not even a comment, as after a failed write
};

Result<SettingsFile> read_settings(const std::string& path) {
  const auto text = read_file(path);
  if (!text) return text.error();
  std::error_code error;
  if (!*text || std::filesystem::is_directory(path, error)) {
    return invalid("there is no settings file {}", printable(path));
  }
  const auto lines = parse_settings(**text);
  if (!lines) return invalid("{}:{}", path, lines.error().message);
  std::map<std::string, Value> values;
  for (const FileSetting& line : *lines) {
    const std::string location = fmt::format("{}:{}", path, line.line);
    const Setting* setting = find_setting(line.name);
    if (setting == nullptr) return invalid("{}: {}", location, unknown("setting", "", line.name));
    if (line.values.size() > 1 && !setting->is_list()) {
      return invalid("{}: {} takes one value, not {} (a comma at the end of a line continues it)",
                     location, setting->name, line.values.size());
    }
    const std::string value = fmt::format("{}", fmt::join(line.values, ","));
    const auto [earlier, added] = values.try_emplace(setting->name, Value{value, location, true});
    if (!added && earlier->second.text != value) {
      return invalid("{}: {} was already set to a different value at {}", location, setting->name,
                     earlier->second.source);
    }
  }
  // /dev/null is empty on purpose.
  return SettingsFile{std::move(values),
                      (*text)->find_first_not_of(" \t\r\n") == std::string::npos &&
                          !std::filesystem::is_character_file(path, error)};
}

Error needs_value(const std::string& flag) {
  return invalid("{} needs a value", flag);
}

// Looks up a setting on the command line, then in the environment.
Result<std::optional<Value>> find_outside_file(const std::string& name, const CLI::App& flags,
                                               Environment environment) {
  const std::string flag = "--" + name;
  const std::vector<std::string>& given = flags.get_option(flag)->results();
  if (given.size() > 1) return invalid("{} is given {} times", flag, given.size());
  if (!given.empty()) {
    // `--join $NOTHING --name=n1`
    if (given.front().starts_with("--")) return needs_value(flag);
    return std::optional(Value{strip_quotes_and_space(given.front()), flag});
  }
  const std::string variable = variable_of(name);
  const char* value = environment(variable.c_str());
  // An empty variable counts as unset.
  if (value == nullptr || *value == '\0') return std::optional<Value>();
  return std::optional(Value{strip_quotes_and_space(value), variable});
}

Result<Values> read_all(const CLI::App& flags, Environment environment,
                        const std::set<std::string>& translated,
                        std::vector<std::string>& warnings) {
  std::map<std::string, Value> in_file;
  const auto file = find_outside_file("config", flags, environment);
  if (!file) return file.error();
  Values values;
  values.set("config", file->value_or(Value()));
  if (*file && !(*file)->text.empty()) {
    const auto path = read_value({.name = "config", .kind = Setting::Kind::kPath}, (*file)->text);
    if (!path) return invalid("{}: {}", (*file)->source, path.error().message);
    auto found = read_settings(*path);
    if (!found) return found.error();
    in_file = std::move(found->values);
    values.file_is_empty = found->is_empty;
    if (in_file.empty()) {
      warnings.push_back(fmt::format("the settings file {} sets nothing", *path));
    }
  }
  for (const Setting& setting : settings()) {
    auto outside = find_outside_file(setting.name, flags, environment);
    if (!outside) return outside.error();
    Value value{setting.default_value};
    if (*outside) {
      value = std::move(**outside);
      // A translated flag may only repeat what the operator wrote in a variable or in the file.
      const char* variable = environment(setting.variable().c_str());
      value.is_translated =
          translated.contains(setting.name) &&
          value.text != (variable != nullptr ? variable : in_file[setting.name].text);
    } else if (const auto found = in_file.find(setting.name); found != in_file.end()) {
      value = std::move(found->second);
    }
    auto text = read_value(setting, value.text);
    if (text && value.in_file) text = with_inputs_found(setting, *text, (*file)->text);
    if (!text) return invalid("{}: {}", location_of(setting.name, value), text.error().message);
    value.text = *text;
    values.set(setting.name, std::move(value));
  }
  return values;
}

// ---- Deriving the configuration

// A bad edit must not keep members from restarting, so the copy in the data directory stands in.
Status derive_from_cluster_file(const Values& values, ServerConfig& config) {
  if (values.has("initial-cluster") || values.has("join")) {
    return invalid("{}: cluster-file replaces initial-cluster and join: remove them",
                   location_of(values, {values.has("join") ? "join" : "initial-cluster"}));
  }
  config.cluster_file = values.text("cluster-file");
  const auto current = read_cluster_file(config.cluster_file);
  const auto last = read_cluster_file(cluster_file_copy(config.data_dir));
  if (!current && !last) return current.error();
  const ClusterFile& file = current ? *current : *last;
  config.cluster_text = file.text;
  config.first_admin = file.first_admin;
  if (!values.has("first-admin-password-file")) {
    const auto found = find_input(file.first_admin_password_file, config.cluster_file);
    if (!found) return invalid("{}: {}", config.cluster_file.string(), found.error().message);
    config.first_admin_password_file = *found;
  }
  // An unlisted member may still be a voter. Without an address it needs no particular port.
  config.listen_peer = values.has("advertise-peer") ? values.text("advertise-peer") : "127.0.0.1:0";
  if (file.members.contains(config.name)) {
    config.listen_peer = config.advertise_peer = file.members.at(config.name);
  } else if (last && last->members.contains(config.name) && !values.has("advertise-peer")) {
    config.listen_peer = config.advertise_peer = last->members.at(config.name);
  }
  return {};
}

// Determines this member's cluster and its peer port.
Status derive_cluster(const Values& values, ServerConfig& config) {
  // A rebuild keeps the member's usual settings, and may need to be told where the others are.
  if (values.has("initial-cluster") && values.has("join") && !config.rebuild) {
    return invalid(
        "{}: initial-cluster starts a new cluster and join enters a running one: give "
        "one of them",
        location_of(values, {"join", "initial-cluster"}));
  }
  for (const char* other : {"initial-cluster", "join", "cluster-file"}) {
    if (!values.has("join-peers") || !values.has(other) || config.rebuild) continue;
    return invalid("{}: give either join-peers or {}", location_of(values, {"join-peers"}), other);
  }
  config.listen_peer = kDefaultPeerAddress;
  if (values.has("cluster-file")) {
    if (Status status = derive_from_cluster_file(values, config); !status.ok()) return status;
  } else if (values.has("initial-cluster")) {
    config.initial_cluster = *parse_cluster(values.text("initial-cluster"));
    config.initial_cluster_given = true;
    config.initial_cluster_token = values.text("initial-cluster-token");
    const auto self = config.initial_cluster.find(config.name);
    if (self == config.initial_cluster.end()) {
      return invalid("{}: there is no member named '{}', which is this member's --name",
                     location_of(values, {"initial-cluster"}), config.name);
    }
    config.listen_peer = config.advertise_peer = self->second;
  }
  if (values.has("listen-peer")) config.listen_peer = values.text("listen-peer");
  return {};
}

// Determines the advertised addresses. If a listen address is a wildcard, the host is taken from
// the other port's address.
Status derive_addresses(const Values& values, ServerConfig& config) {
  for (const char* name : {"advertise-client", "advertise-peer"}) {
    if (!values.has(name) || rpc::reach_of(values.text(name)) != rpc::Reach::kNowhere) continue;
    return invalid(
        "{}: {} is a wildcard and cannot be advertised: use this machine's own address or name",
        location_of(values, {name}), values.text(name));
  }
  const std::string& given_peer = values.text("advertise-peer");
  const bool is_listed = !config.advertise_peer.empty();
  if (is_listed && !given_peer.empty() && given_peer != config.advertise_peer) {
    return invalid("{}: {} differs from the address of '{}' in {}, {}",
                   location_of(values, {"advertise-peer"}), given_peer, config.name,
                   config.initial_cluster_given ? "initial-cluster" : "the cluster file",
                   config.advertise_peer);
  }
  if (!config.listen_client.ends_with(":0")) {
    // The client port serves etcd's clients anyway.
    std::erase(config.listen_etcd, config.listen_client);
    // Not ignored likewise: the operator may count on that address serving nothing else.
    if (std::ranges::contains(config.listen_zookeeper, config.listen_client)) {
      return invalid(
          "{}: {} is also listen-client, which serves ZooKeeper's clients among others: remove "
          "listen-zookeeper, or give it another port",
          location_of(values, {"listen-zookeeper"}), config.listen_client);
    }
  }
  config.advertise_client =
      values.has("advertise-client") ? values.text("advertise-client") : config.listen_client;
  if (!is_listed) {
    config.advertise_peer = given_peer.empty() ? config.listen_peer : given_peer;
  }
  const bool peer_address_chosen = is_listed || !given_peer.empty();

  if (rpc::reach_of(config.advertise_peer) == rpc::Reach::kNowhere) {
    const bool known = rpc::reach_of(config.advertise_client) != rpc::Reach::kNowhere;
    config.advertise_peer = rpc::with_host_of(known ? config.advertise_client : kDefaultPeerAddress,
                                              config.listen_peer);
    if (rpc::reach_of(config.advertise_peer) == rpc::Reach::kThisMachine) {
      config.warnings.push_back(
          fmt::format("the advertised peer address {} is reachable from this machine only: add "
                      "--advertise-peer HOST:PORT",
                      config.advertise_peer));
    }
  }
  if (rpc::reach_of(config.advertise_client) == rpc::Reach::kNowhere) {
    const bool known =
        peer_address_chosen || rpc::reach_of(config.advertise_peer) == rpc::Reach::kNetwork;
    config.advertise_client =
        known ? rpc::with_host_of(config.advertise_peer, config.listen_client) : "";
    if (!known) {
      config.warnings.push_back(
          fmt::format("no client address is advertised, because {} names no host: add "
                      "--advertise-client HOST:PORT",
                      config.listen_client));
    } else if (rpc::reach_of(config.advertise_client) == rpc::Reach::kThisMachine) {
      config.warnings.push_back(
          fmt::format("the advertised client address {} is reachable from this machine only: add "
                      "--advertise-client HOST:PORT",
                      config.advertise_client));
    }
  }
  return {};
}

// `prefix` is "tls" or "peer-tls". Files that are not set come from `inherited`.
Result<PortTls> derive_port_tls(const Values& values, const std::string& prefix,
                                const rpc::TlsFiles& inherited) {
  const std::string cert = prefix + "-cert";
  const std::string key = prefix + "-key";
  const std::string mode = prefix + "-mode";
  if (values.has(cert) != values.has(key)) {
    return invalid("{}: {} and {} must be given together",
                   location_of(values, {values.has(cert) ? cert.c_str() : key.c_str()}), cert, key);
  }
  PortTls tls{.files = inherited};
  if (values.has(prefix + "-ca")) tls.files.ca = values.text(prefix + "-ca");
  if (values.has(cert)) {
    tls.files.certificate = values.text(cert);
    tls.files.key = values.text(key);
  }
  if (values.text(mode) == "off") return tls;
  if (!tls.files.certificate.empty()) {
    tls.mode = values.text(mode) == "optional" ? TlsMode::kOptional : TlsMode::kRequired;
    if (values.text(mode) == "on-demand") tls.mode = TlsMode::kOnDemand;
  } else if (values.has(mode)) {
    return invalid("{}: TLS needs {} and {}", location_of(values, {mode.c_str()}), cert, key);
  }
  return tls;
}

Status derive_tls_policy(const Values& values, ServerConfig& config) {
  if (config.metrics_require_tls && config.client_tls.mode == TlsMode::kOff) {
    return invalid("{}: that port uses the TLS of the client port: add tls-cert and tls-key",
                   location_of(values, {"metrics-tls-mode"}));
  }
  for (const std::string& suite : config.tls_ciphers) {
    if (!std::ranges::contains(rpc::kTls12Suites, suite) &&
        !std::ranges::contains(rpc::kTls13Suites, suite)) {
      return invalid("{}: {} is not one of {}, {}", location_of(values, {"tls-ciphers"}),
                     printable(suite), fmt::join(rpc::kTls12Suites, ", "),
                     fmt::join(rpc::kTls13Suites, ", "));
    }
  }
  return {};
}

// A setting that would silently protect nothing is an error.
Status derive_tls(const Values& values, ServerConfig& config) {
  const auto clients = derive_port_tls(values, "tls", {});
  if (!clients) return clients.error();
  const auto peers = derive_port_tls(values, "peer-tls", clients->files);
  if (!peers) return peers.error();
  config.client_tls = *clients;
  config.peer_tls = *peers;
  if (peers->mode != TlsMode::kOff && peers->files.ca.empty()) {
    return invalid(
        "{}: members verify each other by a CA: add tls-ca or peer-tls-ca, or set peer-tls-mode to "
        "off for TLS with clients only",
        location_of(values, {"peer-tls-cert", "tls-cert"}));
  }
  if (values.has("peer-tls-ca") && peers->files.certificate.empty()) {
    return invalid("{}: a CA alone does not turn TLS on: add peer-tls-cert and peer-tls-key",
                   location_of(values, {"peer-tls-ca"}));
  }
  if (config.client_certificates_required &&
      (clients->mode != TlsMode::kRequired || clients->files.ca.empty())) {
    return invalid(
        "{}: requiring client certificates needs tls-cert, tls-key and tls-ca, and a tls-mode that "
        "refuses plain text",
        location_of(values, {"tls-client-certs"}));
  }
  // Not an error: a proxy may add TLS.
  if (clients->mode == TlsMode::kRequired && config.listen_plain.empty() &&
      config.advertise_etcd.starts_with("http://")) {
    config.warnings.push_back(fmt::format(
        "{}: clients that switch to this URL are refused, because TLS is required: use https://",
        location_of(values, {"advertise-etcd"})));
  }
  // Not an error: the variable may be meant for coordctl, which uses the same name.
  if (values.has("tls-ca") && peers->files.certificate.empty()) {
    config.warnings.push_back(fmt::format("{} has no effect without tls-cert and tls-key",
                                          location_of(values, {"tls-ca"})));
  }
  return derive_tls_policy(values, config);
}

// Plain text beyond loopback needs the operator's consent: insecure, or the port's own setting.
Status derive_loopback_only(const Values& values, ServerConfig& config) {
  if (config.insecure) return {};
  const auto add = [&config](const char* setting, const std::vector<std::string>& addresses) {
    for (const std::string& address : addresses) config.loopback_only.emplace(address, setting);
  };
  if (config.client_tls.mode != TlsMode::kRequired && !values.is_written("tls-mode")) {
    add("listen-client", {config.listen_client});
    add("listen-etcd", config.listen_etcd);
    add("listen-zookeeper", config.listen_zookeeper);
  }
  if (config.peer_tls.mode != TlsMode::kRequired && !values.is_written("peer-tls-mode")) {
    add("listen-peer", {config.listen_peer});
  }
  if (!values.is_written("listen-plain")) add("listen-plain", config.listen_plain);
  return {};
}

Status derive_cluster_settings(const Values& values, ServerConfig& config) {
  for (const Setting& setting : settings()) {
    if (!belongs_to_cluster(setting)) continue;
    const Value& value = values[setting.name];
    config.own_settings[setting.name] = {value.text, value.source};
  }
  if (const Status timeouts = check_session_timeouts(config.limits); !timeouts.ok()) {
    return invalid("{}: {}",
                   location_of(values, {"zookeeper-min-session-timeout-ms",
                                        "zookeeper-max-session-timeout-ms"}),
                   timeouts.error().message);
  }
  const Status status = check_request_limits(config.limits);
  if (status.ok()) return status;
  return invalid("{}: {}",
                 location_of(values, {"max-request-bytes", "max-value-bytes", "max-key-bytes"}),
                 status.error().message);
}

Status derive_timing(const Values& values, ServerConfig& config) {
  if (values.has("busy-poll-us")) config.busy_poll = microseconds(values.number("busy-poll-us"));
  if (values.has("io-threads")) config.io_threads = values.number("io-threads");
  if (config.election >= 5 * config.heartbeat) return {};
  return invalid("{}: election-ms ({}) must be at least 5 times heartbeat-ms ({})",
                 location_of(values, {"election-ms", "heartbeat-ms"}), config.election.count(),
                 config.heartbeat.count());
}

Status derive_memory(const Values& values, ServerConfig& config) {
  const std::uint64_t allowed = memory_allowed();
  config.client_memory =
      values.has("client-memory") ? values.number("client-memory") : default_client_memory(allowed);
  if (config.client_memory <= allowed / 2) return {};
  config.warnings.push_back(fmt::format(
      "client-memory ({} MiB) is more than half of the {} MiB that this process may use: slow "
      "clients can make it run out of memory",
      config.client_memory / limits::kMiB, allowed / limits::kMiB));
  return {};
}

Status derive_first_admin(const Values& values, ServerConfig& config) {
  // The settings override the cluster file.
  if (values.has("first-admin")) config.first_admin = values.text("first-admin");
  if (values.has("first-admin-password-file")) {
    config.first_admin_password_file = values.text("first-admin-password-file");
  }
  const Status status = check_first_admin(config);
  if (status.ok()) return status;
  return invalid("{}: {}",
                 location_of(values, {"first-admin", "first-admin-password-file", "cluster-file"}),
                 status.error().message);
}

Status check_audience(const Values& values, ServerConfig& config) {
  if (config.jwt_issuers.empty() || !config.jwt_audience.empty()) return {};
  return invalid("{}: add jwt-audience, so that tokens for other services cannot log in",
                 location_of(values, {"jwt-issuers"}));
}

Status check_default_user(const Values& values, ServerConfig& config) {
  const std::string& user = config.zookeeper_default_user;
  if (user.empty() || (!config.listen_zookeeper.empty() && user != config.first_admin)) return {};
  return invalid("{}: {}", location_of(values, {"zookeeper-default-user"}),
                 user == config.first_admin
                     ? "it must not be an administrator, but it is also first-admin"
                     : "it applies only to listen-zookeeper: add that setting, or remove this one");
}

Result<ServerConfig> derive_config(const Values& values, bool rebuild) {
  ServerConfig config;
  config.rebuild = rebuild;
  for (const Setting& setting : settings())
    assign_setting(setting, values.text(setting.name), config);
  config.data_dir = values.has("data-dir") ? values.text("data-dir") : "coord-data/" + config.name;
  for (const auto part : {derive_cluster, derive_addresses, derive_tls, derive_loopback_only,
                          derive_timing, derive_cluster_settings, derive_memory, derive_first_admin,
                          check_default_user, check_audience}) {
    if (Status status = part(values, config); !status.ok()) return status.error();
  }
  if (!config.initial_cluster_given && !config.joins() && config.cluster_file.empty()) {
    config.initial_cluster = {{config.name, config.advertise_peer}};
  }
  config.log_format = values.text("log-format") == "json" ? LogFormat::kJson : LogFormat::kText;
  if (values.has("etcd-metrics")) config.etcd_metrics = values.text("etcd-metrics") == "true";
  config.audit_log = values.has("audit-log") ? std::filesystem::path(values.text("audit-log"))
                                             : config.data_dir / "audit.log";
  if (values.has("storage-reserve")) config.storage_reserve = values.number("storage-reserve");
  return config;
}

// Formats the effective settings as a settings file, with each value's source in a comment.
std::string format_effective_settings(const Values& values, const ServerConfig& config) {
  const std::map<std::string, std::string> derived = {
      {"data-dir", config.data_dir.string()},
      {"listen-peer", config.listen_peer},
      {"advertise-client", config.advertise_client},
      {"advertise-peer", config.advertise_peer},
      {"client-memory", fmt::to_string(config.client_memory)},
      {"busy-poll-us", fmt::to_string(std::chrono::duration_cast<microseconds>(
                                          config.busy_poll_with(processors_allowed()))
                                          .count())}};
  std::string text;
  for (const Setting& setting : settings()) {
    const Value& value = values[setting.name];
    const auto found = derived.find(setting.name);
    const bool is_derived = value.text.empty() && found != derived.end();
    text += fmt::format("{} = {}  # {}\n", setting.name,
                        to_file_value(is_derived ? found->second : value.text),
                        value.text.empty() ? "default" : value.source);
  }
  if (!config.cluster_file.empty()) {
    text += to_comments(parse_cluster_file(config.cluster_text, config.cluster_file).value());
  }
  for (const std::string& warning : config.warnings) text += "# Warning: " + warning + "\n";
  return text;
}

// Formats a sample settings file that includes the explicitly set values.
std::string sample(const Values& values) {
  std::map<std::string, std::string> given;
  for (const Setting& setting : settings()) {
    const Value& value = values[setting.name];
    if (value.source != Value().source) given[setting.name] = value.text;
  }
  return sample_file(given);
}

// ---- The command line

// Without this, CLI11 would take the next argument as the value of "--join=" or of "--insecure".
std::vector<std::string> with_implied_values(std::vector<std::string> arguments,
                                             const CLI::App& flags) {
  for (auto it = arguments.begin(); it != arguments.end(); ++it) {
    const bool ends_here = it + 1 == arguments.end() || it[1].starts_with('-');
    if (*it == "--insecure" && ends_here) *it += "=true";
    if (!it->ends_with('=')) continue;
    if (flags.get_option_no_throw(it->substr(0, it->size() - 1)) == nullptr) continue;
    it->pop_back();
    it = arguments.insert(it + 1, "");
  }
  return arguments;
}

// Translates a CLI11 parse error into a clearer message where possible.
Error explain(const CLI::ParseError& error, const CLI::App& flags, const std::string& last) {
  // `--join $NOTHING --name n1`
  for (const CLI::Option* flag : flags.get_options()) {
    for (const std::string& value : flag->results()) {
      if (value.starts_with("--")) return needs_value(flag->get_name());
    }
  }
  if (const std::vector<std::string> rest = flags.remaining(); !rest.empty()) {
    const std::string flag = rest.front().substr(0, rest.front().find('='));
    if (flag.starts_with('-')) return invalid("{}", unknown("flag", "--", flag));
    return invalid("unexpected argument {}: coordd takes flags only, such as --config FILE",
                   printable(rest.front()));
  }
  if (dynamic_cast<const CLI::ArgumentMismatch*>(&error) != nullptr) {
    return needs_value(last);
  }
  return invalid("{}", error.what());
}

}  // namespace

std::string version_text() {
  return COORD_VERSION;
}

Status check_first_admin(const ServerConfig& config) {
  const bool has_password = !config.first_admin_password_file.empty();
  if (config.first_admin.empty()) {
    if (!has_password) return {};
    return invalid("a password alone does not turn access control on: add first-admin");
  }
  const bool takes_certificates = config.certificates_log_in &&
                                  config.client_tls.mode != TlsMode::kOff &&
                                  !config.client_tls.files.ca.empty();
  if (has_password || takes_certificates) return validate_user_name(config.first_admin);
  return invalid(
      "the first administrator could not log in: add first-admin-password-file, or TLS with tls-ca "
      "and tls-cert-login for a client certificate");
}

std::uint64_t default_client_memory(std::uint64_t allowed_bytes) {
  // The member's total, as the manual states it, is this and twice the budget.
  constexpr std::uint64_t kBaseMiB = 300;
  const std::uint64_t allowed_mib = std::max(allowed_bytes / limits::kMiB, kBaseMiB);
  const std::uint64_t mib = std::min(allowed_mib / 3, (allowed_mib - kBaseMiB) / 2);
  return std::clamp<std::uint64_t>(mib * limits::kMiB, kClientMemoryMin,
                                   ServerConfig().client_memory);
}

// A process that exhausts its cgroup CPU quota is throttled for the rest of the period, which is as
// long as two heartbeats. Lower latency is not worth that risk.
Duration ServerConfig::busy_poll_with(double processors) const {
  constexpr double kProcessorsWanted = 2;
  if (busy_poll) return *busy_poll;
  return processors < kProcessorsWanted ? Duration(0) : rpc::BusyPoll::kUsual;
}

// For the same reason, a quota keeps one processor spare. Three threads can fill the main loop.
std::size_t ServerConfig::io_threads_with(double processors, double quota) const {
  constexpr double kThreadsMax = 4;
  if (io_threads) return *io_threads;
  return static_cast<std::size_t>(
      std::clamp(std::min(processors, quota - 1) / 2, 0.0, kThreadsMax));
}

std::string ServerConfig::etcd_url(const std::string& client_address,
                                   const std::string& peer_address) const {
  if (!advertise_etcd.empty()) return advertise_etcd;
  std::string address = client_address;
  if (!listen_etcd.empty()) {
    const std::string& port = listen_etcd.front();
    const bool wildcard = rpc::reach_of(port) == rpc::Reach::kNowhere;
    // The client port may have been left on loopback.
    if (wildcard && rpc::reach_of(address) != rpc::Reach::kNetwork &&
        rpc::reach_of(peer_address) == rpc::Reach::kNetwork) {
      address = peer_address;
    }
    if (!wildcard && rpc::host_of(port) != rpc::host_of(listen_client)) address = port;
    if (!address.empty()) address = rpc::with_host_of(address, port);
  }
  if (address.empty()) return address;
  // Clients switch to this URL, so while TLS is optional it must suit those without TLS.
  return (client_tls.mode == TlsMode::kRequired ? "https://" : "http://") + address;
}

ClusterId ServerConfig::cluster_id() const {
  std::string canonical;
  for (const auto& [member, address] : initial_cluster) canonical += member + "=" + address + ",";
  const std::uint64_t id = hash64(canonical + initial_cluster_token);
  return ClusterId(id == 0 ? 1 : id);  // zero means none
}

MemberId ServerConfig::member_id(const std::string& member) const {
  const auto it = initial_cluster.find(member);
  CHECK(it != initial_cluster.end(), "{} is no member", member);
  return MemberId(static_cast<std::uint64_t>(std::distance(initial_cluster.begin(), it)) + 1);
}

ParsedConfig parse_config(std::vector<std::string> arguments, Environment environment,
                          const std::vector<std::string>& variables,
                          const std::set<std::string>& translated) {
  const auto flags = command_line();
  const std::string last = arguments.empty() ? "" : arguments.back();
  arguments = with_implied_values(std::move(arguments), *flags);
  std::reverse(arguments.begin(), arguments.end());  // CLI11 expects reverse order
  try {
    flags->parse(std::move(arguments));
  } catch (const CLI::CallForHelp&) {
    return PrintAndExit{flags->help(), 0};
  } catch (const CLI::ParseError& error) {
    return usage_error(explain(error, *flags, last));
  }
  if (flags->count("--version") > 0) return PrintAndExit{"coordd " + version_text() + "\n", 0};
  std::vector<std::string> warnings = misspelled_variables(variables);
  const auto values = read_all(*flags, environment, translated, warnings);
  if (!values) return usage_error(values.error());
  auto config = derive_config(*values, flags->count("--rebuild") > 0);
  if (!config) return usage_error(config.error());
  config->warnings.insert(config->warnings.begin(), warnings.begin(), warnings.end());
  const SettingSources sources{
      .of_setting = [&values](const std::string& name) { return (*values)[name].source; },
      .empty_file = values->file_is_empty ? values->text("config") : ""};
  const Status complete = check_ignored_settings(variables, environment, sources, *config);
  if (!complete.ok() && flags->count("--sample-config") == 0) return usage_error(complete.error());
  if (flags->count("--check-config") > 0) {
    if (!config->cluster_file.empty()) {
      const auto file = read_cluster_file(config->cluster_file);
      if (!file) return usage_error(file.error());
    }
    return PrintAndExit{format_effective_settings(*values, *config), 0, *config};
  }
  if (flags->count("--sample-config") > 0) return PrintAndExit{sample(*values), 0};
  return std::move(*config);
}

}  // namespace coord::service
