#include "service/etcd/command/command.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <optional>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "schema/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/tls/cipher_suites.h"
#include "service/etcd/command/flags.h"
#include "service/etcd/version.h"

namespace coord::service::etcd {

namespace {

std::string port_of(const std::string& address) {
  return address.substr(address.rfind(':'));
}

struct Url {
  bool https = false;
  std::string address;

  bool is_local() const { return rpc::reach_of(address) == rpc::Reach::kThisMachine; }
  bool is_wildcard() const { return rpc::reach_of(address) == rpc::Reach::kNowhere; }
  // Go listens on both address families for either wildcard.
  std::string to_listen_on() const { return is_wildcard() ? "*" + port_of(address) : address; }
  // Go dials a wildcard as this machine.
  std::string to_dial() const {
    return is_wildcard() ? rpc::with_host_of("127.0.0.1:1", address) : address;
  }
};

bool are_mixed(const std::vector<Url>& urls) {
  return std::ranges::any_of(urls, &Url::https) && !std::ranges::all_of(urls, &Url::https);
}

// Each step records its first error and goes on with a stand-in, so the steps read straight down.
class Translator {
 public:
  Translator(GivenFlags given, const Variables& variables)
      : given_(std::move(given)), variables_(variables) {}

  Result<Translation> run() {
    const std::string name = text("name", "default");
    set("name", name, has("name"));
    set("data-dir", text("data-dir", name + ".etcd"), has("data-dir"));
    set("etcd-metrics", "true", false);
    client_ports();
    metrics_ports();
    http();
    cipher_suites();
    cluster(name, peer_port(name));
    history();
    limits();
    quota();
    request_size();
    log_and_tokens();
    if (error_) return *error_;
    for (auto& [setting, value] : given_.own) settings_[setting] = value;
    Translation translation{.notes = std::move(given_.notes)};
    for (const auto& [setting, value] : settings_) {
      translation.arguments.push_back("--" + setting + (value ? "=" + *value : ""));
      if (!given_.own.contains(setting)) translation.settings.insert(setting);
    }
    return translation;
  }

 private:
  void client_ports() {
    std::vector<Url> listened = urls("listen-client-urls", "http://localhost:2379");
    std::ranges::copy(urls("listen-client-http-urls"), std::back_inserter(listened));
    std::vector<std::string> secure;
    std::vector<std::string> plain;
    for (const Url& url : listened) {
      auto& list = url.https ? secure : plain;
      if (!std::ranges::contains(list, url.to_listen_on())) list.push_back(url.to_listen_on());
    }
    const bool serves_tls = !secure.empty();
    tls("", serves_tls);
    // With a CA, etcd demands a certificate even without --client-cert-auth.
    const bool demands = serves_tls && (is_on("client-cert-auth") || has("trusted-ca-file"));
    if (demands) set("tls-client-certs", "required");
    if (demands && !is_on("client-cert-auth")) {
      note("trusted-ca-file",
           "requires a certificate even without --client-cert-auth, but its name is then no user");
      set("tls-cert-login", "false", has("client-cert-auth"));
    }
    if (serves_tls && std::ranges::is_permutation(secure, plain)) {
      set("tls-mode", "optional");
      plain.clear();
    }
    if (!serves_tls) secure.swap(plain);
    set("listen-client", secure.front());
    secure.erase(secure.begin());
    set_list("listen-etcd", secure);
    set_list("listen-plain", plain);
    // Otherwise Coord takes the host of the peer address.
    const Url advertised = only_url("advertise-client-urls", listened.front());
    if (!advertised.is_wildcard()) {
      set("advertise-client", advertised.address);
      set("advertise-etcd", (advertised.https ? "https://" : "http://") + advertised.address);
    }
  }

  void metrics_ports() {
    const std::vector<Url> listened = urls("listen-metrics-urls");
    if (are_mixed(listened)) fail("listen-metrics-urls", "give only http:// or only https:// URLs");
    std::vector<std::string> monitoring;
    for (const Url& url : listened) {
      if (url.https) set("metrics-tls-mode", "required");
      if (url.https && settings_.contains("tls-client-certs")) {
        fail("listen-metrics-urls",
             "that port would not demand a certificate: use http://, or get /metrics from a client "
             "URL");
      }
      if (url.https && !settings_.contains("tls-cert")) {
        fail("listen-metrics-urls",
             "https needs a client URL with https, whose certificate it uses");
      }
      monitoring.push_back(url.to_listen_on());
    }
    set_list("listen-metrics", monitoring);
  }

  void http() {
    const std::vector<std::string> hosts = split(text("host-whitelist"), ',');
    if (!std::ranges::contains(hosts, "*")) set_list("plain-http-hosts", hosts);
    if (text("enable-grpc-gateway") != "false") return;
    // Coord's own routes would lead to the same data.
    set("http-api", "false");
    if (has("listen-client-http-urls")) {
      fail("listen-client-http-urls",
           "without the gateway etcd serves no keys there, but Coord would serve gRPC: use "
           "--listen-metrics-urls");
    }
  }

  // As in Go, the list selects only among the suites of TLS 1.2.
  void cipher_suites() {
    for (const char* flag : {"tls-min-version", "tls-max-version"}) {
      if (has(flag) && text(flag) != "TLS1.2" && text(flag) != "TLS1.3") {
        fail(flag, printable(text(flag)) + " is not TLS1.2 or TLS1.3");
      }
    }
    std::vector<std::string> wanted = split(text("cipher-suites"), ',');
    for (std::string& suite : wanted) {
      if (suite.ends_with("_POLY1305")) suite += "_SHA256";  // Go's older name
    }
    std::vector<std::string> suites;
    if (text("tls-min-version") != "TLS1.3") {
      for (const std::string_view suite : rpc::kTls12Suites) {
        if (wanted.empty() || std::ranges::contains(wanted, suite)) suites.emplace_back(suite);
      }
      if (suites.empty())
        note("cipher-suites", "turns TLS 1.2 off: Coord has only ECDHE with AES-GCM or ChaCha20");
    }
    if (text("tls-max-version") != "TLS1.2") {
      for (const std::string_view suite : rpc::kTls13Suites) suites.emplace_back(suite);
    }
    if (suites.empty()) {
      fail("tls-max-version",
           "no cipher suite is left: allow TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20");
    }
    if (suites.size() < rpc::kTls12Suites.size() + rpc::kTls13Suites.size())
      set_list("tls-ciphers", suites);
  }

  // Returns the address to advertise, unless --initial-cluster says another.
  std::string peer_port(const std::string& name) {
    std::vector<Url> listened = urls("listen-peer-urls", "http://localhost:2380");
    std::vector<Url> advertised = urls("initial-advertise-peer-urls");
    if (advertised.empty()) advertised = listed_members()[name];
    if (advertised.empty())
      advertised = listened.front().https ? std::vector{listened.front()} : listened;
    const bool https = advertised.front().https;
    std::stable_partition(listened.begin(), listened.end(),
                          [https](const Url& url) { return url.https == https; });
    const Url used = listened.front();
    if (are_mixed(advertised)) {
      fail("initial-advertise-peer-urls",
           "a member has one peer URL: give either the http:// or the https:// one");
    } else if (https && !used.https) {
      fail("listen-peer-urls", "the advertised peer URL is https, so this must be https too");
    }
    if (listened.size() > 1)
      note("listen-peer-urls", "has several URLs, and Coord uses only " + used.address);
    set("listen-peer", used.to_listen_on());
    tls("peer-", used.https);
    return only_url("initial-advertise-peer-urls", used).to_dial();
  }

  // The scheme of the URLs decides what a port requires. A member with an http URL still needs its
  // files for the peers that have https.
  void tls(const std::string& prefix, bool https) {
    const bool on_demand = prefix == "peer-" && has("peer-cert-file") && has("peer-key-file") &&
                           has("peer-trusted-ca-file");
    set(prefix + "tls-mode", https ? "required" : on_demand ? "on-demand" : "off", https);
    if (!https && is_on(prefix + "client-cert-auth")) {
      note(prefix + "client-cert-auth", "has no effect on an http URL, as in etcd");
    }
    if (https && !has(prefix + "cert-file")) {
      fail(is_on(prefix + "auto-tls") ? prefix + "auto-tls" : prefix + "cert-file",
           "https needs a certificate, a key and a CA in files: coordctl cert --help shows how to "
           "make them");
    }
    for (const auto& [flag, setting] :
         {std::pair("cert-file", "tls-cert"), std::pair("key-file", "tls-key"),
          std::pair("trusted-ca-file", "tls-ca")}) {
      if (!has(prefix + flag)) continue;
      if (https || on_demand) {
        set(prefix + setting, text(prefix + flag));
      } else {
        note(prefix + flag, "has no effect, because no URL in use is https");
      }
    }
  }

  std::map<std::string, std::vector<Url>> listed_members() {
    std::map<std::string, std::vector<Url>> listed;
    for (const std::string& item : split(text("initial-cluster"), ',')) {
      const std::size_t equals = item.find('=');
      if (equals == std::string::npos)
        fail("initial-cluster", printable(item) + " is not NAME=URL");
      listed[item.substr(0, equals)].push_back(url("initial-cluster", item.substr(equals + 1)));
    }
    return listed;
  }

  void cluster(const std::string& name, std::string own_address) {
    std::map<std::string, std::vector<Url>> listed = listed_members();
    const std::string state = text("initial-cluster-state", "new");
    if (state != "new" && state != "existing") {
      fail("initial-cluster-state", printable(state) + " is not new or existing");
    }
    // etcd ignores the list once it has data, so lists are left as they were at the first start.
    const bool has_data = directory_has("identity");
    if (listed.empty() || has_data) listed.try_emplace(name, std::vector{Url{false, own_address}});
    std::map<std::string, std::string> addresses;
    for (const auto& [member, its_urls] : listed) {
      if (are_mixed(its_urls) && (!has_data || member == name)) {
        fail("initial-cluster",
             "a member has one peer URL: list either the http:// or the https:// one");
      }
      // All members must choose the same one, whatever the order.
      const auto rank = [](const Url& each) { return std::pair(each.is_local(), each.address); };
      addresses[member] = std::ranges::min(its_urls, {}, rank).to_dial();
    }
    if (const auto own = addresses.find(name); own != addresses.end()) {
      // etcd accepts a host name in the list for the address that is advertised, or the reverse.
      const auto is_own = [&own_address](const auto& each) { return each.second == own_address; };
      const bool is_alias = !has_data && port_of(own->second) == port_of(own_address) &&
                            std::ranges::none_of(addresses, is_own);
      if (is_alias && has("initial-advertise-peer-urls")) {
        note("initial-advertise-peer-urls", "gives way to the list, which has " + own->second);
      }
      if (is_alias || listed[name].size() > 1 || !has("initial-advertise-peer-urls"))
        own_address = own->second;
      if (has_data) own->second = own_address;
    }
    std::vector<std::string> members;
    std::vector<std::string> peers;
    for (const auto& [member, address] : addresses) {
      peers.push_back(address);
      members.push_back(member + "=" + address);
    }
    if (has_own("cluster-file")) return;
    set("advertise-peer", own_address);
    if (has_own("join")) return;
    // coordd would compare the list with its data. It ignores join-peers then, and founds nothing.
    const bool is_founded = has_data && directory_has("begun") && !has_own("initial-cluster");
    if (state == "existing" || is_founded) return set_list("join-peers", peers);
    if (const std::string token = text("initial-cluster-token", "etcd-cluster");
        token != "etcd-cluster") {
      set("initial-cluster-token", fmt::format("{:016x}", hash64(token)));  // it may be any text
    }
    if (!has_data || members.size() > 1) set_list("initial-cluster", members);
  }

  // A new directory need not be empty: it may be the root of a file system, or hold certificates.
  bool directory_has(const char* file) const {
    const auto& settings = given_.own.contains("data-dir") ? given_.own : settings_;
    const std::filesystem::path directory = settings.contains("data-dir")
                                                ? settings.at("data-dir").value_or("")
                                                : variables_.at("COORD_DATA_DIR");
    std::error_code error;
    return std::filesystem::exists(directory / file, error);
  }

  void history() {
    const std::string mode = text("auto-compaction-mode", "periodic");
    const std::string retention = text("auto-compaction-retention", "0");
    const auto count = parse_number(retention);
    if (mode != "periodic" && mode != "revision") {
      fail("auto-compaction-mode", printable(mode) + " is not periodic or revision");
    } else if (count == 0U || parse_go_duration(retention) == milliseconds(0)) {
      set("history-keep", "36500d", false);
    } else if (mode == "revision" && !count && parse_go_duration(retention)) {
      note("auto-compaction-retention", "has no effect: in this mode it is a number of revisions");
      set("history-keep", "36500d", false);
    } else if (mode == "revision") {
      set("history-keep", "5m");  // etcd compacts that often
      set("history-revisions", fmt::to_string(number("auto-compaction-retention")));
    } else {
      set("history-keep",
          duration("auto-compaction-retention", count ? retention + "h" : retention));
      set("history-revisions", "0", false);
    }
  }

  void limits() {
    set("heartbeat-ms", fmt::to_string(number("heartbeat-interval", "100")),
        has("heartbeat-interval"));
    set("election-ms", fmt::to_string(number("election-timeout", "1000")), has("election-timeout"));
    if (has("max-txn-ops")) {
      set("max-txn-operations",
          fmt::to_string(bounded("max-txn-ops", 1, limits::kConfigurableTransactionOperationsMax)));
    }
    if (number("max-concurrent-streams", "0") > 0) {
      set("etcd-max-streams", fmt::to_string(bounded("max-concurrent-streams", 1, 32'768)));
    }
  }

  // etcd counts the keys and their history together. A negative quota is none.
  void quota() {
    if (text("quota-backend-bytes").starts_with('-')) return;
    const std::uint64_t bytes = number("quota-backend-bytes", "0");
    if (bytes == 0) return;
    set("max-prefix-bytes", fmt::format("={}", bytes), false);
    if (has_own("max-prefix-bytes")) note("quota-backend-bytes", "gives way to max-prefix-bytes");
    constexpr std::uint64_t kDefaultHistoryBytes = std::uint64_t{8} << 30;
    if (bytes < kDefaultHistoryBytes) set("history-bytes", fmt::to_string(bytes), false);
  }

  void request_size() {
    if (!has("max-request-bytes")) return;
    const std::uint64_t wanted = number("max-request-bytes");
    if (wanted < limits::kConfigurableRequestBytesMin) {
      return fail("max-request-bytes",
                  "requests of 1 MiB would be accepted. Raise it to 1048576, and limit values with "
                  "--coord-max-value-bytes");
    }
    if (wanted < limits::kEtcdValueBytesMax) {
      set("max-value-bytes", fmt::to_string(wanted - limits::kEtcdKeyBytesMax - 1));
      return set("max-request-bytes", fmt::to_string(wanted));
    }
    // Coord limits keys, values and requests separately, and its requests have more overhead.
    constexpr std::size_t kSlack = limits::kEtcdRequestBytesMax - limits::kEtcdValueBytesMax;
    const std::uint64_t bytes = bounded("max-request-bytes", limits::kEtcdValueBytesMax,
                                        limits::kConfigurableRequestBytesMax - kSlack);
    set("max-value-bytes", fmt::to_string(bytes));
    set("max-request-bytes", fmt::to_string(bytes + kSlack));
  }

  void log_and_tokens() {
    const std::string level = is_on("debug") ? "debug" : text("log-level");
    if (!level.empty())
      set("log-level", level.ends_with("panic") || level == "fatal" ? "error" : level);
    if (text("log-format") == "json") set("log-format", "json");
    if (number("bcrypt-cost", "0") > 10) {  // etcd's default
      fail("bcrypt-cost",
           "Coord hashes passwords with argon2id at a fixed cost. Remove it if that is acceptable");
    }
    if (number("auth-token-ttl", "0") > 0) set("token-ttl-ms", text("auth-token-ttl") + "s");
    bool verifies = false;
    bool signs = false;
    for (const std::string& option : split(text("auth-token"), ',')) {
      verifies = verifies || option.starts_with("pub-key=");
      signs = signs || (option.starts_with("priv-key=") && option != "priv-key=");
      if (option == "jwt")
        note("auth-token",
             "sets only how long an unused token lasts: tokens are not JWTs, and can be revoked");
      if (option.starts_with("ttl=")) set("token-ttl-ms", duration("auth-token", option.substr(4)));
    }
    if (text("auth-token").starts_with("jwt") && verifies && !signs) {
      fail("auth-token",
           "pub-key without priv-key is for tokens that are signed elsewhere, and Coord accepts "
           "only its own. Give the clients passwords or certificates, and remove it");
    }
  }

  // --- Reading etcd's values ---------------------------------------------------------------------

  bool has(const std::string& flag) const { return given_.translated.contains(flag); }
  bool is_on(const std::string& flag) const { return text(flag) == "true"; }
  std::string text(const std::string& flag, const std::string& otherwise = "") const {
    return has(flag) ? given_.translated.at(flag).value : otherwise;
  }

  std::uint64_t number(const std::string& flag, const std::string& otherwise = "") {
    const auto parsed = parse_number(text(flag, otherwise));
    if (!parsed) fail(flag, printable(text(flag)) + " is not a whole number");
    return parsed.value_or(0);
  }

  std::uint64_t bounded(const std::string& flag, std::uint64_t min, std::uint64_t max) {
    const std::uint64_t used = std::clamp(number(flag), min, max);
    if (used != number(flag))
      note(flag, fmt::format("is beyond Coord's range: the limit is {}", used));
    return used;
  }

  std::string duration(const std::string& flag, const std::string& written) {
    const auto parsed = parse_go_duration(written);
    if (!parsed) fail(flag, printable(written) + " is not a duration such as 1h30m");
    return fmt::format("{}ms", parsed.value_or(milliseconds(0)).count());
  }

  Url url(const std::string& flag, const std::string& written) {
    const std::size_t end = std::min(written.find("://"), written.size());
    const std::string scheme = lower_case(written.substr(0, end));
    std::string address = written.substr(std::min(end + 3, written.size()));
    if (address.starts_with(':')) address = "0.0.0.0" + address;
    if ((scheme == "http" || scheme == "https") && rpc::check_address(address).ok()) {
      return {scheme == "https", address};
    }
    fail(flag, printable(written) + " is not http://HOST:PORT or https://HOST:PORT");
    return {false, "localhost:1"};
  }

  // Those on loopback come last.
  std::vector<Url> urls(const std::string& flag, const std::string& otherwise = "") {
    std::vector<Url> all;
    for (const std::string& item : split(text(flag), ',')) all.push_back(url(flag, item));
    if (all.empty() && !otherwise.empty()) all.push_back(url(flag, otherwise));
    std::stable_partition(all.begin(), all.end(), [](const Url& each) { return !each.is_local(); });
    return all;
  }

  Url only_url(const std::string& flag, const Url& otherwise) {
    const std::vector<Url> all = urls(flag);
    if (all.size() > 1) note(flag, "has several URLs, and Coord uses only " + all.front().address);
    return all.empty() ? otherwise : all.front();
  }

  // --- Writing Coord's settings ------------------------------------------------------------------

  bool has_own(const std::string& setting) const {
    std::string variable = "COORD_";
    for (const char c : setting) variable += c == '-' ? '_' : static_cast<char>(std::toupper(c));
    return given_.own.contains(setting) ||
           (variables_.contains(variable) && !variables_.at(variable).empty());
  }

  // What is merely etcd's default gives way to a COORD_* variable.
  void set(const std::string& setting, const std::string& value, bool is_given = true) {
    if (is_given || !has_own(setting)) settings_[setting] = value;
  }
  void set_list(const std::string& setting, const std::vector<std::string>& items) {
    if (!items.empty()) set(setting, fmt::format("{}", fmt::join(items, ",")));
  }

  std::string source(const std::string& flag) const {
    return has(flag) ? given_.translated.at(flag).source : "--" + flag;
  }
  void note(const std::string& flag, const std::string& what) {
    given_.notes.push_back(source(flag) + " " + what);
  }
  void fail(const std::string& flag, const std::string& why) {
    if (!error_) error_ = make_error(ErrorCode::kInvalidArgument, "{}: {}", source(flag), why);
  }

  GivenFlags given_;
  const Variables& variables_;
  std::map<std::string, std::optional<std::string>> settings_;
  std::optional<Error> error_;
};

}  // namespace

Result<Translation> translate_command(const std::vector<std::string>& arguments,
                                      const Variables& variables, std::string_view version) {
  auto given = read_flags(arguments, variables);
  if (!given) return given.error();
  const auto& flags = given->translated;
  if (flags.contains("help") || flags.contains("h")) return Translation{.answer = help_text()};
  // Scripts parse the first line.
  if (flags.contains("version")) {
    const auto flag = given->own.find("etcd-version");
    const auto variable = variables.find("COORD_ETCD_VERSION");
    std::string setting = variable != variables.end() ? variable->second : "";
    if (flag != given->own.end()) setting = flag->second.value_or("");
    return Translation{.answer = fmt::format("etcd Version: {}\nCoord Version: {}\n",
                                             version_for(setting).server, version)};
  }
  return Translator(std::move(*given), variables).run();
}

Status check_no_data_of_etcd(const std::filesystem::path& directory) {
  // What cannot be read may be etcd's, which keeps that folder to its own user.
  const auto may_exist = [&directory](const char* part) {
    std::error_code error;
    return std::filesystem::exists(directory / "member", error) &&
           (std::filesystem::exists(directory / "member" / part, error) || error);
  };
  if (!may_exist("snap") && !may_exist("wal")) return {};
  return make_error(
      ErrorCode::kInvalidArgument,
      "{0} holds etcd's data, which Coord cannot use in place. With etcd running, save a snapshot "
      "(etcdctl snapshot save), and stop all its members. On every member, move the directory "
      "away, and convert that snapshot: coordctl snapshot restore "
      "SNAPSHOT --data-dir {0} --name NAME --initial-cluster NAME=HOST:PORT,... (see \"Moving from "
      "etcd\" in service/docs/etcd-move.md)",
      directory.string());
}

}  // namespace coord::service::etcd
