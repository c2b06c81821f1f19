// coordd's settings: its own flags and file, etcd's, the cluster file, and the cluster's settings.
#include "raft/base/ascii.h"
#include "raft/base/text.h"
#include "service/etcd/command/command.h"
#include "service/settings/cluster_file.h"
#include "service/settings/cluster_settings.h"
#include "service/settings/config.h"
#include "service/settings/settings.h"
#include "tests/fuzz/parsers.h"

namespace coord::fuzz {

namespace {

// A line of flags, and then the file. The fixed flags keep the input from naming a file to read.
bool accepts_own_settings(std::string_view input) {
  const std::string flags = take_part(input);
  const MemoryFile file(input);
  const auto parsed = service::parse_config(
      words_of("--check-config --cluster-file= --config=" + file.path + ' ' + flags),
      [](const char*) -> const char* { return nullptr; }, words_of(flags));
  const auto* printed = std::get_if<service::PrintAndExit>(&parsed);
  return printed != nullptr && printed->exit_code == 0;
}

// NAME=VALUE. This is many times as fast as a whole configuration.
bool accepts_value(std::string_view input) {
  const service::Setting* setting = service::find_setting(take_part(input, '='));
  if (setting == nullptr) return false;
  const auto value = service::read_value(*setting, input);
  service::ServerConfig config;
  if (value) service::assign_setting(*setting, *value, config);
  return value.ok();
}

// A name and two values, on a line each. Of a list of quotas, members parse only the part that
// changes, which must equal parsing all of it.
bool accepts_setting_change(std::string_view input) {
  const service::ServerConfig own{};
  const std::string name = take_part(input);
  service::StoredSettings stored;
  service::StoredSettings in_force;
  for (const std::string& value : {take_part(input), std::string(input)}) {
    const auto change = service::check_setting(own, stored, {name, value});
    const auto whole = service::check_setting(own, {}, {name, value});
    CHECK_EQ(change.ok(), whole.ok());
    if (!change) return false;
    CHECK_EQ(*change->value, *whole->value);
    stored[change->name] = *change->value;
    std::vector<std::string> warnings;
    service::follow_quota_lists(own, stored, in_force, warnings);
    CHECK(warnings.empty(), "{}", warnings.front());
  }
  return true;
}

bool accepts_cluster_file(std::string_view input) {
  const auto file = service::parse_cluster_file(std::string(input), "cluster");
  if (!file) return false;
  service::to_comments(*file);
  CHECK(service::list_difference(*file, *service::decode_list(encode_list(*file))).empty());
  return true;
}

// A line of flags, and then a variable on each line.
bool accepts_etcd_flags(std::string_view input) {
  if (lower_case(input).find("config") != std::string::npos)
    return false;  // it could read any file
  const std::vector<std::string> flags = words_of(take_part(input));
  service::etcd::Variables variables;
  while (!input.empty()) {
    const std::string name = take_part(input, '=');
    variables[name] = take_part(input);
  }
  return service::etcd::translate_command(flags, variables, "1").ok();
}

bool accepts_etcd_file(std::string_view input) {
  const MemoryFile file(input);
  return service::etcd::translate_command({"--config-file=" + file.path}, {}, "1").ok();
}

bool accepts_duration(std::string_view input) {
  const auto duration = parse_duration(input);
  CHECK(!duration || *parse_duration(format_duration(*duration)) == *duration);
  return duration.ok();
}

constexpr char kOwnSettings[] = R"(--name=n1 --heartbeat-ms 0x20 --listen-client=0.0.0.0:1
[coordd]  # a comment
DATA_DIR: "data #1"
initial-cluster = n1=[::1]:2, \
                  n2=b.example:2
listen-etcd = ['127.0.0.1:3', [::1]:3]
http-hosts:
  - a.example
tls-cert = c
tls-key = k
tls-ca = a
first-admin = root
)";

constexpr char kClusterFile[] = R"(members = a=10.0.0.1:2,
  b=[::1]:2
learners: [c=c.example:2]
found-before = 20270105T100000Z
restore-from = 'a backup'
restore-attempt = 2
)";

constexpr char kEtcdFlags[] = R"(--name a -debug --coord-log-format=json --auth-token=jwt,ttl=1.5m
ETCD_INITIAL_CLUSTER=a=http://localhost:2380,b=http://[::1]:2
ETCD_AUTO_COMPACTION_RETENTION=1h30m
ETCD_MAX_REQUEST_BYTES=2000000
ETCD_QUOTA_BACKEND_BYTES=8000000000
)";

constexpr char kEtcdFile[] = R"(listen-client-urls: https://:1,http://localhost:2
client-transport-security: &tls {cert-file: c, key-file: k, trusted-ca-file: a}
peer-transport-security: *tls
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]
initial-cluster-state: 'existing'
wal-dir: ~
)";

std::vector<Parser> settings_parsers() {
  return {
      {accepts_own_settings, {kOwnSettings}},
      {accepts_value,
       {"join=a.example:1, [::1]:2", "advertise-etcd=HTTPS://[::1]:1/", "http-hosts=a.example,B",
        "jwt-issuers=https://a.example=keys, b=$1", "client-memory=1 Gi", "log-level=Warning"}},
      {accepts_setting_change,
       {"max-prefix-bytes\na=1,b=2,c=3KiB,d=4,e=5\na=1,b=2,c/=6,d=4,e=5",
        "max-host-rate\n10.0.0.1=1,[::1]:2=2\n'curl@::ffff:10.0.0.1=3'",
        "max-user-rate\na=1,b=2\na=1,b=2,c=3", "history-keep\n1h 30m\n2d"}},
      {accepts_cluster_file, {kClusterFile}},
      {accepts_etcd_flags, {kEtcdFlags}},
      {accepts_etcd_file, {kEtcdFile}},
      {accepts_duration, {"1d2h3m4.5s6ms"}},
  };
}

}  // namespace

const Target settings_target = target_of<settings_parsers>();

}  // namespace coord::fuzz
