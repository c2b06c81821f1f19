#include "service/etcd/command/flags.h"

#include <yaml.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstdio>
#include <memory>
#include <set>
#include <system_error>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"

namespace coord::service::etcd {

namespace {

enum class Treatment { kTranslated, kIgnored, kRefused };

struct FlagGroup {
  Treatment treatment;
  // etcd 3.6 has dropped the prefix "experimental-", so it is optional here. A switch ends in '?'.
  std::string_view names;
  std::string_view reason;
  std::string_view harmless = "false";  // the value with which a refused flag is accepted
};

constexpr FlagGroup kFlagGroups[] = {
    {Treatment::kTranslated,
     "help? h? version? config-file name data-dir listen-client-urls listen-client-http-urls "
     "advertise-client-urls listen-peer-urls initial-advertise-peer-urls listen-metrics-urls "
     "initial-cluster initial-cluster-state heartbeat-interval election-timeout "
     "auto-compaction-mode auto-compaction-retention max-request-bytes max-txn-ops cert-file "
     "key-file trusted-ca-file client-cert-auth? auto-tls? peer-cert-file peer-key-file "
     "peer-trusted-ca-file peer-client-cert-auth? peer-auto-tls? auth-token "
     "auth-token-ttl log-level log-format debug? initial-cluster-token quota-backend-bytes "
     "enable-grpc-gateway? host-whitelist cipher-suites tls-min-version tls-max-version "
     "max-concurrent-streams bcrypt-cost",
     "see --coord-check-config for the result"},

    {Treatment::kIgnored, "wal-dir", "the log is in the data directory"},
    {Treatment::kIgnored, "unsafe-no-fsync?", "Coord always syncs"},
    {Treatment::kIgnored,
     "snapshot-count snapshot-catchup-entries max-snapshots max-wals backend-batch-interval "
     "backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes "
     "compaction-batch-limit compaction-sleep-interval memory-mlock? stop-grpc-service-on-defrag? "
     "txn-mode-write-with-shared-buffer?",
     "it tunes etcd's storage engine"},
    {Treatment::kIgnored,
     "initial-corrupt-check? corrupt-check-time compact-hash-check-enabled? "
     "compact-hash-check-time enable-lease-checkpoint? enable-lease-checkpoint-persist? pre-vote? "
     "strict-reconfig-check?",
     "this is always on in Coord"},
    {Treatment::kIgnored, "watch-progress-notify-interval", "the interval is 5 s"},
    {Treatment::kIgnored,
     "grpc-keepalive-min-time grpc-keepalive-interval "
     "grpc-keepalive-timeout raft-read-timeout raft-write-timeout socket-reuse-port? "
     "socket-reuse-address? set-member-localaddr? initial-election-tick-advance? max-learners "
     "wait-cluster-ready-timeout downgrade-check-time feature-gates metrics "
     "client-cert-file client-key-file self-signed-cert-validity warning-apply-duration "
     "peer-skip-client-san-verification? warning-unary-request-duration",
     "Coord has no such setting"},
    {Treatment::kIgnored, "cors", "pages of all other origins are refused"},
    {Treatment::kIgnored, "enable-v2? enable-v2v3 v2-deprecation", "the v2 API is not served"},
    {Treatment::kIgnored,
     "logger log-outputs log-output log-package-levels enable-log-rotation? "
     "log-rotation-config-json",
     "the log goes to standard error"},
    {Treatment::kIgnored,
     "enable-pprof? enable-distributed-tracing? distributed-tracing-address "
     "distributed-tracing-service-name distributed-tracing-instance-id "
     "distributed-tracing-sampling-rate",
     "Coord serves no profiles or traces"},
    {Treatment::kIgnored,
     "proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout "
     "proxy-read-timeout discovery-fallback discovery-proxy discovery-srv-name "
     "discovery-dial-timeout discovery-request-timeout discovery-keepalive-time "
     "discovery-keepalive-timeout discovery-insecure-transport? "
     "discovery-insecure-skip-tls-verify? discovery-cert discovery-key discovery-cacert "
     "discovery-user discovery-password",
     "there is neither a proxy nor discovery"},

    {Treatment::kRefused, "discovery discovery-srv discovery-token discovery-endpoints",
     "list the members in --initial-cluster instead"},
    {Treatment::kRefused, "proxy", "give the clients the members' URLs instead", "off"},
    {Treatment::kRefused, "force-new-cluster?",
     "remove it, and see coordctl snapshot recover --help to go on from one member's data"},
    {Treatment::kRefused, "client-crl-file peer-crl-file",
     "revoked certificates would be accepted. Replace the CA, or remove their users"},
    {Treatment::kRefused, "client-cert-allowed-hostname",
     "every certificate of the CA would be accepted. Use a CA for these clients alone, or enable "
     "access control"},
    {Treatment::kRefused, "peer-cert-allowed-cn peer-cert-allowed-hostname",
     "Coord does not check these names. Use a CA for the members alone"},
    {Treatment::kRefused, "peer-client-cert-file peer-client-key-file",
     "give --peer-cert-file a certificate with both serverAuth and clientAuth instead"},
};

struct KnownFlag {
  std::string name;
  bool is_switch = false;
  const FlagGroup* group = nullptr;
};

std::optional<KnownFlag> find_flag(std::string_view name) {
  constexpr std::string_view kPrefix = "experimental-";
  if (name.starts_with(kPrefix)) name.remove_prefix(kPrefix.size());
  for (const FlagGroup& group : kFlagGroups) {
    for (std::string& known : split(group.names, ' ')) {
      const bool is_switch = known.ends_with('?');
      if (is_switch) known.pop_back();
      if (known == name) return KnownFlag{known, is_switch, &group};
    }
  }
  return std::nullopt;
}

// Images set ETCD_VERSION, which must not keep a member from starting.
std::optional<KnownFlag> flag_of_variable(std::string_view variable) {
  constexpr std::string_view kPrefix = "ETCD_";
  if (!variable.starts_with(kPrefix)) return std::nullopt;
  std::string name = lower_case(variable.substr(kPrefix.size()));
  std::ranges::replace(name, '_', '-');
  return name == "version" || name == "help" || name == "h" ? std::nullopt : find_flag(name);
}

template <class... Arguments>
Error bad_flag(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  return make_error(ErrorCode::kInvalidArgument, format, std::forward<Arguments>(arguments)...);
}

// Go's spellings, and YAML's.
std::optional<bool> parse_switch(std::string_view text) {
  const std::string word = lower_case(text);
  if (std::ranges::contains(split("1 t true y yes on", ' '), word)) return true;
  if (std::ranges::contains(split("0 f false n no off", ' '), word)) return false;
  return std::nullopt;
}

using FlagValues = std::map<std::string, GivenFlag>;

Status read_arguments(const std::vector<std::string>& arguments, FlagValues& values,
                      GivenFlags& given) {
  constexpr std::string_view kOwn = "coord-";
  for (auto next = arguments.begin(); next != arguments.end();) {
    std::string_view text = *next++;
    if (text == "--" && next == arguments.end()) break;
    if (!text.starts_with('-')) {
      return bad_flag(
          "unexpected argument {}: this is Coord, which has none of etcd's subcommands. "
          "A switch takes its value after '='",
          printable(text));
    }
    text.remove_prefix(text.starts_with("--") ? 2 : 1);
    const std::string name(text.substr(0, text.find('=')));
    std::optional<std::string> value;
    if (name.size() < text.size()) value = text.substr(name.size() + 1);
    if (name.starts_with(kOwn)) {
      if (!value && next != arguments.end() && !next->starts_with('-')) value = *next++;
      given.own[name.substr(kOwn.size())] = value;
      continue;
    }
    const auto flag = find_flag(name);
    if (!flag) return bad_flag("there is no flag {}", printable("--" + name));
    if (!value && !flag->is_switch && next == arguments.end()) {
      return bad_flag("--{} needs a value", name);
    }
    if (!value) value = flag->is_switch ? "true" : *next++;
    values[flag->name] = {*value, "--" + name};
  }
  return {};
}

// The scripts of Bitnami's image act on variables that etcd does not have. Returns what to do
// instead if this one would protect there, and does not here.
std::string replace_bitnami_variable(std::string_view name, const std::string& value,
                                     const Variables& variables) {
  constexpr std::string_view kFile = "_FILE";
  // The scripts export this one, and unset each *_FILE that they have read.
  const bool in_file = name.ends_with(kFile) && !name.starts_with("ETCD_CFG_");
  if (flag_of_variable(name) || (variables.contains("BITNAMI_ROOT_DIR") && !in_file)) return {};
  if (in_file) name.remove_suffix(kFile.size());
  const std::optional<bool> on = parse_switch(value);
  if (name == "ETCD_ROOT_PASSWORD" || (name == "ALLOW_NONE_AUTHENTICATION" && on != true &&
                                       !variables.contains("COORD_FIRST_ADMIN"))) {
    return "use COORD_FIRST_ADMIN=root and COORD_FIRST_ADMIN_PASSWORD_FILE";
  }
  if ((name == "ETCD_START_FROM_SNAPSHOT" || name == "ETCD_DISASTER_RECOVERY") && on != false) {
    return "an empty cluster would start. Use coordctl snapshot restore";
  }
  if (name.starts_with("ETCD_CFG_")) return "use etcd's own variable or --config-file";
  return flag_of_variable(name) ? fmt::format("give the value in {}", name) : "";
}

Status check_bitnami_variables(const Variables& variables) {
  for (const auto& [name, value] : variables) {
    const std::string advice =
        value.empty() ? "" : replace_bitnami_variable(name, value, variables);
    if (!advice.empty())
      return bad_flag("{} is not supported by Coord: {} instead", printable(name), advice);
  }
  return {};
}

void read_variables(const Variables& variables, FlagValues& values, GivenFlags& given) {
  for (const auto& [name, value] : variables) {
    if (!name.starts_with("ETCD_") || value.empty()) continue;
    if (const auto flag = flag_of_variable(name)) {
      const auto [earlier, added] = values.try_emplace(flag->name, GivenFlag{value, name});
      if (!added) given.notes.push_back(earlier->second.source + " overrides " + name);
    } else if (!name.contains("_PORT") && !name.starts_with("ETCD_SERVICE_")) {
      // Those others come from a Kubernetes service named etcd.
      given.notes.push_back(printable(name) + " has no effect: it is not a setting of etcd");
    }
  }
}

// etcd's configuration file: a mapping of flags, in which TLS has two sections.
class YamlFile {
 public:
  YamlFile(std::string path, FlagValues& values, GivenFlags& given)
      : path_(std::move(path)), values_(values), given_(given) {}
  ~YamlFile() { yaml_document_delete(&document_); }
  YamlFile(const YamlFile&) = delete;

  Status read() {
    const auto close = [](std::FILE* open) { std::fclose(open); };
    const std::unique_ptr<std::FILE, decltype(close)> file(std::fopen(path_.c_str(), "rbe"), close);
    if (!file) {
      return bad_flag("cannot read {}: {}", path_, std::generic_category().message(errno));
    }
    yaml_parser_t parser;
    yaml_parser_initialize(&parser);
    yaml_parser_set_input_file(&parser, file.get());
    Status status;
    if (yaml_parser_load(&parser, &document_) == 0) {
      status = bad_flag("{}:{}: {}", path_, parser.problem_mark.line + 1,
                        parser.problem != nullptr ? parser.problem : "out of memory");
    }
    yaml_parser_delete(&parser);
    const yaml_node_t* root = status.ok() ? yaml_document_get_root_node(&document_) : nullptr;
    if (root == nullptr) return status;
    if (root->type != YAML_MAPPING_NODE) return bad_flag("{} is not of NAME: VALUE lines", path_);
    return read_mapping(*root, "");
  }

 private:
  Status read_mapping(const yaml_node_t& mapping, const std::string& section) {
    const auto& pairs = mapping.data.mapping.pairs;
    for (const yaml_node_pair_t* pair = pairs.start; pair != pairs.top; ++pair) {
      const std::string key = lower_case(text_of(node(pair->key)));
      const yaml_node_t& value = node(pair->value);
      // Only one level, because an alias can make a mapping contain itself.
      const bool is_section = value.type == YAML_MAPPING_NODE && section.empty() && !find_flag(key);
      Status status = is_section ? read_mapping(value, key) : read_setting(section, key, value);
      if (!status.ok()) return status;
    }
    return {};
  }

  Status read_setting(const std::string& section, std::string key, const yaml_node_t& value) {
    const std::string source =
        fmt::format("{} in {}", printable(section.empty() ? key : section + "." + key), path_);
    const bool is_security = section.ends_with("-transport-security");
    if (is_security && key.starts_with("allowed-")) key = "cert-" + key;
    // etcd ignores that misspelling, and Coord always demands a certificate of peers.
    if (section == "peer-transport-security" && key != "peer-client-cert-auth") key = "peer-" + key;
    if (key == "cert-allowed-cn" || key == "cert-allowed-hostname") {
      key = "client-cert-allowed-hostname";
    }
    std::string text = text_of(value);
    if (value.type == YAML_SEQUENCE_NODE) {
      const auto& items = value.data.sequence.items;
      for (const yaml_node_item_t* item = items.start; item != items.top; ++item) {
        if (node(*item).type != YAML_SCALAR_NODE && (key == "<<" || find_flag(key))) {
          return bad_flag("{} must list only plain values", source);
        }
        text += (text.empty() ? "" : ",") + text_of(node(*item));
      }
    }
    if (value.type == YAML_MAPPING_NODE) return bad_flag("{} must not be a mapping", source);
    if (const auto flag = find_flag(key)) {
      // etcd reads these only in their section, so a stray copy must not replace them.
      if (is_security && !text.empty()) secured_.insert(flag->name);
      if (is_security || !secured_.contains(flag->name)) values_[flag->name] = {text, source};
    } else if (!text.empty()) {
      if (is_security)
        return bad_flag("{} is unknown, and may be meant to protect: remove it", source);
      given_.notes.push_back(source + " has no effect: it is not a flag of etcd");
    }
    return {};
  }

  const yaml_node_t& node(int index) { return *yaml_document_get_node(&document_, index); }

  // Empty for null, and for what is not a scalar.
  static std::string text_of(const yaml_node_t& of) {
    if (of.type != YAML_SCALAR_NODE) return {};
    const auto& scalar = of.data.scalar;
    const std::string text(reinterpret_cast<const char*>(scalar.value), scalar.length);
    const bool is_null = text == "~" || lower_case(text) == "null";
    return is_null && scalar.style == YAML_PLAIN_SCALAR_STYLE ? "" : text;
  }

  const std::string path_;
  FlagValues& values_;
  GivenFlags& given_;
  std::set<std::string> secured_;  // the flags that a section for TLS has set
  yaml_document_t document_{};
};

Status treat(const KnownFlag& flag, GivenFlag found, GivenFlags& given) {
  if (flag.is_switch) {
    const auto on = parse_switch(found.value);
    if (!on) return bad_flag("{}: {} is not true or false", found.source, printable(found.value));
    found.value = *on ? "true" : "false";
  }
  const FlagGroup& group = *flag.group;
  if (group.treatment == Treatment::kTranslated) {
    given.translated[flag.name] = std::move(found);
  } else if (group.treatment == Treatment::kIgnored) {
    given.notes.push_back(fmt::format("{} has no effect: {}", found.source, group.reason));
  } else if (found.value != group.harmless) {
    return bad_flag("{} is not supported by Coord: {}", found.source, group.reason);
  }
  return {};
}

}  // namespace

Result<GivenFlags> read_flags(const std::vector<std::string>& arguments,
                              const Variables& variables) {
  GivenFlags given;
  FlagValues values;
  if (Status status = read_arguments(arguments, values, given); !status.ok()) return status.error();
  for (const char* question : {"help", "h", "version"}) {
    const auto asked = values.extract(question);
    if (asked.empty() || parse_switch(asked.mapped().value) == false) continue;
    return GivenFlags{.translated = {{question, {"true", asked.mapped().source}}},
                      .own = std::move(given.own)};
  }
  if (Status status = check_bitnami_variables(variables); !status.ok()) return status.error();
  read_variables(variables, values, given);
  if (const std::string path = values["config-file"].value; !path.empty()) {
    values.erase("config-file");
    for (const auto& [name, flag] : std::exchange(values, {})) {
      given.notes.push_back(flag.source + " has no effect beside a configuration file, as in etcd");
    }
    if (Status status = YamlFile(path, values, given).read(); !status.ok()) return status.error();
  }
  for (const auto& [name, flag] : values) {
    if (flag.value.empty()) continue;
    if (Status status = treat(*find_flag(name), flag, given); !status.ok()) return status.error();
  }
  return given;
}

bool is_setting_variable(std::string_view name) {
  return flag_of_variable(name) || name.starts_with("ETCD_ROOT_PASSWORD");
}

std::string help_text() {
  std::string text =
      "Usage: etcd [FLAGS]\n\n"
      "This is coordd, a member of a Coord cluster, in etcd's place. It takes etcd's flags, "
      "ETCD_*\n"
      "variables and --config-file. Give its own flags (coordd --help) as --coord-NAME=VALUE.\n";
  for (const FlagGroup& group : kFlagGroups) {
    text += fmt::format("\n{}: {}\n",
                        group.treatment == Treatment::kTranslated ? "Translated"
                        : group.treatment == Treatment::kIgnored  ? "No effect"
                                                                  : "Refused",
                        group.reason);
    for (const std::string& name : split(group.names, ' ')) {
      text += fmt::format("  --{}\n", name.substr(0, name.find('?')));
    }
  }
  return text;
}

std::optional<milliseconds> parse_go_duration(std::string_view text) {
  static const std::map<std::string_view, double> kUnits = {
      {"ns", 1e-6}, {"us", 1e-3}, {"µs", 1e-3}, {"ms", 1}, {"s", 1e3}, {"m", 6e4}, {"h", 3.6e6}};
  constexpr std::string_view kDigits = "0123456789.";
  constexpr double kMax = 100 * 365 * 24 * 3.6e6;
  if (text == "0") return milliseconds(0);
  double total = 0;
  do {
    const std::string_view digits = text.substr(0, text.find_first_not_of(kDigits));
    text.remove_prefix(digits.size());
    const auto unit = kUnits.find(text.substr(0, text.find_first_of(kDigits)));
    double number = 0;
    const auto [end, error] = std::from_chars(digits.begin(), digits.end(), number);
    if (error != std::errc() || end != digits.end() || unit == kUnits.end()) return std::nullopt;
    text.remove_prefix(unit->first.size());
    total += number * unit->second;
  } while (!text.empty());
  if (total > kMax) return std::nullopt;
  return std::chrono::round<milliseconds>(std::chrono::duration<double, std::milli>(total));
}

std::vector<std::string> split(std::string_view list, char separator) {
  std::vector<std::string> items;
  for (std::size_t begin = 0; begin < list.size();) {
    const std::size_t end = std::min(list.find(separator, begin), list.size());
    const std::string_view item = trim(list.substr(begin, end - begin));
    if (!item.empty()) items.emplace_back(item);
    begin = end + 1;
  }
  return items;
}

}  // namespace coord::service::etcd
