#include "tests/lint/rules.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <fstream>
#include <map>
#include <optional>
#include <regex>
#include <set>
#include <sstream>

namespace coord::lint {

namespace {

// One row of the dependency table. A folder may include itself, the folders and single headers in
// `may_use`, the external packages in `external`, and the standard library.
struct Row {
  std::string_view folder;
  std::vector<std::string_view> may_use;
  std::vector<std::string_view> external;
  bool pure = false;
};

const std::vector<Row>& table() {
  static const std::vector<Row> rows = {
      // fmt for CHECK and errors; only hash.cc uses xxHash, only base64 OpenSSL, and only CHECK
      // POSIX.
      {"raft/base", {}, {"fmt", "xxhash", "openssl", "posix"}},
      {"raft/core", {"raft/base"}, {"fmt"}, true},
      {"raft/storage", {"raft/base", "raft/core"}, {"posix", "aio", "fmt"}},
      {"raft/node", {"raft/base", "raft/core", "raft/storage"}, {"spdlog", "fmt"}},
      {"raft/transport",
       {"raft/base", "raft/core", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt"}},
      {"schema", {"raft/base"}, {"capnp", "kj", "fmt"}},
      {"schema/rpc", {"raft/base", "schema"}, {"asio", "kj", "capnp", "openssl", "posix", "fmt"}},
      {"service/state", {"raft/base", "raft/core", "schema"}, {"capnp", "kj", "fmt"}, true},
      // The tables' interface belongs to the state, which is written against it.
      {"service/store",
       {"raft/base", "raft/core", "raft/storage/file_system.h", "raft/storage/posix_file_system.h",
        "raft/storage/file_in_use.h", "raft/storage/files.h", "service/state/tables.h",
        "service/state/encoding.h"},
       {"lmdb", "absl", "posix", "fmt"}},
      {"service/migration",
       {"raft/base", "raft/core", "service/state", "service/store/layers.h",
        "service/store/lmdb/lmdb_free_list.h"},
       {"lmdb", "absl", "fmt"}},
      {"service/directory",
       {"raft/base", "schema/model.h", "schema/rpc/net/socket_address.h", "service/state/results.h",
        "raft/storage/files.h", "raft/storage/file_in_use.h"},
       {"fmt", "posix"}},
      // Works on files and directories, without a running member.
      {"service/backup",
       {"raft/base", "raft/core", "raft/storage", "raft/node/durable_log.h", "schema",
        "service/state", "service/store", "service/directory"},
       {"capnp", "fmt", "posix"}},
      {"service/backup/archive",
       {"raft/base", "raft/core", "raft/storage/files.h", "service/backup", "service/state",
        "service/store/database.h"},
       {"fmt", "posix"}},
      {"service/watch",
       {"raft/base", "raft/core", "raft/node", "service/state", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "absl"}},
      {"service/replica",
       {"raft/base", "raft/core", "raft/node", "service/state", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt"}},
      {"service/admission",
       {"raft/base", "raft/core", "raft/node", "service/state", "service/replica", "schema",
        "schema/rpc"},
       {"capnp", "kj", "fmt"}},
      {"service/health",
       {"raft/base", "raft/core", "raft/node", "service/state", "service/replica", "schema",
        "schema/rpc"},
       {"capnp", "kj", "fmt"}},
      {"service/upkeep",
       {"raft/base", "raft/core", "raft/node", "service/state", "service/replica",
        "service/admission", "service/health", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "absl"}},
      {"service/auth",
       {"raft/base", "raft/core", "service/state", "service/replica", "service/admission",
        "service/store/worker.h", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "openssl", "argon2", "xcrypt", "cjose", "krb5", "re2", "posix"}},
      {"service/api",
       {"raft/base", "raft/core", "raft/node", "service/state", "service/watch", "service/replica",
        "service/admission", "service/health", "service/upkeep", "service/auth", "schema",
        "schema/rpc", "raft/storage/log.h"},
       {"capnp", "kj", "fmt"}},
      // The front ends reach the state only through the API's capabilities.
      {"service/frontend",
       {"raft/base", "service/api/endpoint.h", "service/admission/pools.h", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "openssl", "absl"}},
      {"service/http",
       {"raft/base", "service/api/endpoint.h", "service/frontend", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "json", "openssl", "posix"}},
      {"service/etcd",
       {"raft/base", "service/api/endpoint.h", "service/frontend", "schema", "schema/rpc",
        "service/backup/etcd_snapshot/permissions.h"},
       {"capnp", "kj", "fmt", "nghttp2", "protobuf", "json", "yaml"}},
      // etcd's file format. It works on a whole state, like service/backup.
      {"service/backup/etcd_snapshot",
       {"raft/base", "raft/core", "schema", "service/backup", "raft/storage/files.h",
        "service/state", "service/store"},
       {"fmt", "openssl", "xcrypt", "posix"}},
      {"service/zookeeper",
       {"raft/base", "service/api/endpoint.h", "service/frontend", "schema", "schema/rpc"},
       {"capnp", "kj", "fmt", "openssl"}},
      // ZooKeeper's file formats. Like service/backup, it works on a whole state.
      {"service/backup/zookeeper_import",
       {"raft/base", "schema", "service/backup", "service/state", "service/store",
        "raft/storage/files.h", "service/zookeeper/jute.h"},
       {"fmt", "openssl", "posix"}},
      {"service/metrics", {"raft/base"}, {"fmt", "prometheus", "posix"}},
      {"service/packaging", {}, {"openssl", "posix"}},
      // The options of the other folders, and the checks of their values.
      {"service/settings",
       {"raft/base", "raft/core", "schema", "schema/rpc", "service/admission", "service/api",
        "service/auth", "service/backup/restore.h", "service/directory",
        "service/etcd/command/command.h", "service/frontend/zoned_time.h", "service/state"},
       {"cli11", "spdlog", "fmt", "posix"}},
      {"service/tls",
       {"raft/base", "raft/transport", "schema", "schema/rpc", "service/settings"},
       {"kj", "spdlog", "fmt"}},
      {"service/disk",
       {"raft/base", "raft/core", "raft/node", "raft/storage", "schema/rpc", "service/api",
        "service/backup", "service/backup/etcd_snapshot", "service/directory", "service/health",
        "service/migration", "service/state", "service/store", "service/upkeep"},
       {"kj", "asio", "spdlog", "fmt", "posix"}},
      {"service/membership",
       {"raft/base", "raft/core", "raft/node", "raft/storage", "raft/transport", "schema",
        "schema/rpc", "service/api", "service/directory", "service/settings", "service/state",
        "service/store/worker.h", "service/tls"},
       {"capnp", "kj", "spdlog", "fmt"}},
      {"service/server",
       {"raft", "schema", "schema/rpc", "service"},
       {"capnp", "kj", "asio", "spdlog", "fmt", "posix", "mimalloc"}},
      {"client",
       {"client", "schema", "schema/rpc", "raft/base", "coord"},
       {"capnp", "kj", "asio", "cli11", "fmt", "posix"}},
      // A black-box test: it uses the public library only.
      {"jepsen", {"coord"}, {"cli11", "fmt", "fuse", "posix"}},
      // The one part of the client that also works on files of the server.
      {"client/coordctl",
       {"client",
        "raft/base",
        "coord",
        "schema/identity.h",
        "schema/limits.h",
        "schema/records_json.h",
        "schema/rpc/net/socket_address.h",
        "service/backup",
        "service/directory/member_list.h",
        "service/backup/etcd_snapshot/reader.h",
        "service/backup/etcd_snapshot/accounts.h",
        "raft/storage/files.h",
        "schema/rpc/line_reader.h",
        "service/backup/zookeeper_import/export.h",
        "service/backup/zookeeper_import/import.h",
        "service/backup/archive",
        "service/settings/settings_file.h",
        "schema/rpc/secret_text.h",
        "schema/login_certificate.h",
        "schema/rpc/tls/tls.h"},
       {"capnp", "kj", "asio", "cli11", "fmt", "json", "openssl", "posix"}},
      // Checks a file by the state's own rules for names and limits.
      {"client/coordctl/rights",
       {"client/coordctl", "raft/base", "coord", "schema/identity.h", "schema/limits.h",
        "schema/model.h", "service/state/access/accounts.h", "service/state/limits.h"},
       {"kj", "fmt", "yaml"}},
  };
  return rows;
}

// The external package that a header belongs to; nullopt for the standard library.
std::optional<std::string_view> package_of(std::string_view header) {
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 31> kPrefixes = {{
      {"capnp/", "capnp"},
      {"kj/", "kj"},
      {"asio", "asio"},
      {"spdlog/", "spdlog"},
      {"fmt/", "fmt"},
      {"CLI/", "cli11"},
      {"absl/", "absl"},
      {"lmdb.h", "lmdb"},
      {"fuse3/", "fuse"},
      {"libaio.h", "aio"},
      {"xxhash.h", "xxhash"},
      {"mimalloc", "mimalloc"},
      {"openssl/", "openssl"},
      {"argon2.h", "argon2"},
      {"cjose/", "cjose"},
      {"jansson.h", "cjose"},
      {"gssapi/", "krb5"},
      {"krb5/", "krb5"},
      {"profile.h", "krb5"},
      {"re2/", "re2"},
      {"crypt.h", "xcrypt"},
      {"nlohmann/", "json"},
      {"nghttp2/", "nghttp2"},
      {"yaml.h", "yaml"},
      {"google/protobuf/", "protobuf"},
      {"boost/", "boost"},
      {"prometheus/", "prometheus"},
      {"gtest/", "gtest"},
      {"gmock/", "gtest"},
      {"rapidcheck", "rapidcheck"},
      {"sys/", "posix"},
  }};
  for (const auto& [prefix, package] : kPrefixes) {
    if (header.starts_with(prefix)) return package;
  }
  static const std::set<std::string_view> kPosix = {
      "unistd.h", "fcntl.h", "poll.h",  "pthread.h", "signal.h", "dirent.h",
      "netdb.h",  "spawn.h", "sched.h", "dlfcn.h",   "syslog.h", "termios.h",
      "pwd.h",    "grp.h",   "time.h",  "linux/fs.h"};
  if (kPosix.contains(header)) return "posix";
  if (header.starts_with("netinet/") || header.starts_with("arpa/") ||
      header.starts_with("linux/")) {
    return "posix";
  }
  return std::nullopt;
}

// Standard headers that give access to time, randomness, threads or I/O.
const std::set<std::string_view>& impure_headers() {
  static const std::set<std::string_view> headers = {
      "thread",        "mutex",         "shared_mutex", "condition_variable",
      "future",        "atomic",        "random",       "ctime",
      "iostream",      "fstream",       "ostream",      "istream",
      "cstdio",        "csignal",       "filesystem",   "semaphore",
      "latch",         "barrier",       "stop_token",   "locale",
      "unordered_map", "unordered_set", "syncstream",   "stdio.h",
      "time.h",        "stdlib.h",      "cstdlib"};
  return headers;
}

bool within(std::string_view path, std::string_view folder) {
  return path.starts_with(folder) && (path.size() == folder.size() || path[folder.size()] == '/');
}

const Row* row_of(std::string_view path) {
  const Row* best = nullptr;
  for (const Row& row : table()) {
    if (within(path, row.folder) && (best == nullptr || row.folder.size() > best->folder.size())) {
      best = &row;
    }
  }
  return best;
}

bool is_ours(std::string_view header) {
  for (const std::string_view top :
       {"raft/", "service/", "schema/", "client/", "tests/", "jepsen/", "coord/"}) {
    if (header.starts_with(top)) return true;
  }
  return false;
}

// service/api/endpoint.h and all that it reaches in service/. None may pull in the state or the
// node.
bool is_endpoint(std::string_view path) {
  static const std::set<std::string_view> headers = {
      "service/api/endpoint.h",    "service/api/direct_calls.h",
      "service/api/profile.h",     "service/watch/shared_watches.h",
      "service/api/tree/feed.h",   "service/auth/secrets.h",
      "service/replica/clock.h",   "service/admission/request_limits.h",
      "service/admission/pools.h", "service/watch/direct_sink.h"};
  return headers.contains(path);
}

bool may_include(const Row& row, std::string_view path, std::string_view header) {
  if (is_endpoint(path))
    return is_endpoint(header) || within(header, "raft/base") || within(header, "schema");
  // The JSON gateway is an extension of the HTTP server.
  if (within(path, "service/etcd/gateway") && within(header, "service/http")) {
    return !within(header, "service/http/routes");
  }
  // Compare the header's row, so that "schema" does not allow "schema/rpc".
  const Row* const owner = row_of(header);
  if (owner == &row) return true;
  for (const std::string_view allowed : row.may_use) {
    if (allowed == header || (owner != nullptr && allowed == owner->folder)) return true;
    // A top folder allows its whole tree: service/server, which wires everything up, names "raft".
    if (allowed.find('/') == std::string_view::npos && allowed != "schema" &&
        within(header, allowed)) {
      return true;
    }
  }
  return false;
}

struct Word {
  std::string text;
  int line = 0;
};

// Splits a text into lowercase words and punctuation marks. Comment markers, quotes and emphasis
// count as spaces, so that they do not hide a wrapped phrase.
std::vector<Word> split_words(std::string_view text) {
  std::vector<Word> words;
  int line = 1;
  bool in_word = false;
  for (const unsigned char c : text) {
    const bool letter = std::isalnum(c) != 0 || c == '_' || c == '-';
    const bool space = std::isspace(c) != 0 || c == '/' || c == '#' || c == '"' || c == '*';
    if (!space && !(letter && in_word)) words.push_back({.text = {}, .line = line});
    if (!space) words.back().text += static_cast<char>(std::tolower(c));
    in_word = letter;
    if (c == '\n') ++line;
  }
  return words;
}

// The lines of a Markdown page, with the lines of fenced code blocks left empty.
std::vector<std::string> prose_lines(const std::filesystem::path& page) {
  std::vector<std::string> lines;
  std::ifstream file(page);
  bool in_code = false;
  for (std::string line; std::getline(file, line);) {
    if (line.find("```") != std::string::npos) in_code = !in_code;
    lines.push_back(in_code ? std::string() : line);
  }
  return lines;
}

// Whether a heading of the page has this anchor, by GitHub's rule: lowercase, hyphens for spaces,
// no punctuation.
bool has_anchor(const std::filesystem::path& page, std::string_view anchor) {
  for (const std::string& line : prose_lines(page)) {
    if (!line.starts_with('#')) continue;
    std::string made;
    for (const unsigned char c : line.substr(line.find(' ') + 1)) {
      if (std::isalnum(c) != 0 || c == '-' || c == '_') made += static_cast<char>(std::tolower(c));
      if (c == ' ') made += '-';
    }
    if (made == anchor) return true;
  }
  return false;
}

}  // namespace

Findings check_includes(std::string_view path, std::string_view text) {
  const Row* row = row_of(path);
  if (row == nullptr) return {};
  static const std::regex include(R"re(^\s*#\s*include\s*[<"]([^>"]+)[>"])re");
  Findings findings;
  std::istringstream lines{std::string(text)};
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    std::smatch match;
    if (!std::regex_search(line, match, include)) continue;
    const std::string header = match[1];
    const auto complain = [&](std::string_view why) {
      findings.push_back(std::string(path) + ":" + std::to_string(number) + ": includes " + header +
                         ", " + std::string(why));
    };
    if (is_ours(header)) {
      if (!may_include(*row, path, header)) complain("which this folder may not use");
    } else if (const auto package = package_of(header)) {
      if (std::find(row->external.begin(), row->external.end(), *package) == row->external.end()) {
        complain("of a package that this folder may not use");
      }
    } else if (row->pure && impure_headers().contains(header)) {
      complain("which is not allowed in pure code");
    }
  }
  return findings;
}

Findings check_folder_sizes(const std::vector<std::string>& paths) {
  constexpr std::size_t kFilesMax = 35;
  constexpr std::array kGrouped = {"raft", "schema", "service", "client", "tests/integration"};
  // Pages have an index, and a released package keeps the names of its modules. Java's classes
  // can hide from users only within one package.
  constexpr std::array kFlat = {"service/docs", "client/docs", "client/go", "client/python",
                                "client/java"};
  std::map<std::string, std::size_t> counts;
  Findings findings;
  for (const std::string& path : paths) {
    const std::string folder = std::filesystem::path(path).parent_path();
    const auto has_folder = [&folder](std::string_view top) { return within(folder, top); };
    if (std::ranges::any_of(kGrouped, has_folder) && std::ranges::none_of(kFlat, has_folder) &&
        ++counts[folder] == kFilesMax + 1) {
      findings.push_back(folder + ": has more than " + std::to_string(kFilesMax) +
                         " files; group them by subject");
    }
  }
  return findings;
}

Findings check_pure_symbols(std::string_view library, std::string_view nm_output) {
  // Whole names, or prefixes if they end in a star.
  static const std::vector<std::string> forbidden = {"clock_gettime*",
                                                     "gettimeofday*",
                                                     "time",
                                                     "clock",
                                                     "nanosleep",
                                                     "usleep",
                                                     "sleep",
                                                     "rand",
                                                     "srand",
                                                     "random",
                                                     "srandom",
                                                     "drand48",
                                                     "getrandom",
                                                     "getentropy",
                                                     "arc4random*",
                                                     "getenv",
                                                     "secure_getenv",
                                                     "setenv",
                                                     "open",
                                                     "open64",
                                                     "openat*",
                                                     "read",
                                                     "write",
                                                     "pread*",
                                                     "pwrite*",
                                                     "close",
                                                     "fsync",
                                                     "fdatasync",
                                                     "mmap*",
                                                     "ioctl",
                                                     "fopen*",
                                                     "fread",
                                                     "fwrite",
                                                     "fclose",
                                                     "printf",
                                                     "puts",
                                                     "putchar",
                                                     "fprintf",
                                                     "vfprintf",
                                                     "fputs",
                                                     "syslog",
                                                     "socket",
                                                     "connect",
                                                     "accept*",
                                                     "bind",
                                                     "listen",
                                                     "send",
                                                     "sendto",
                                                     "sendmsg",
                                                     "recv*",
                                                     "poll",
                                                     "ppoll",
                                                     "select",
                                                     "epoll*",
                                                     "pthread_create*",
                                                     "pthread_mutex*",
                                                     "pthread_cond*",
                                                     "pthread_rwlock*",
                                                     "sem_*",
                                                     "fork",
                                                     "std::chrono::_V2::*",
                                                     "std::thread::*",
                                                     "std::random_device::*",
                                                     "std::mutex::*",
                                                     "std::condition_variable::*",
                                                     "std::cout",
                                                     "std::cerr",
                                                     "std::clog",
                                                     "std::cin",
                                                     "std::basic_ofstream*",
                                                     "std::basic_ifstream*",
                                                     "std::filesystem::*",
                                                     "kj::systemPreciseMonotonicClock*",
                                                     "kj::systemCoarseMonotonicClock*",
                                                     "kj::systemPreciseCalendarClock*",
                                                     "kj::systemCoarseCalendarClock*",
                                                     "kj::setupAsyncIo*",
                                                     "kj::Thread::*",
                                                     "spdlog::*"};
  Findings findings;
  std::istringstream lines{std::string(nm_output)};
  std::string line;
  while (std::getline(lines, line)) {
    const auto mark = line.find(" U ");
    if (mark == std::string::npos) continue;
    std::string symbol = line.substr(mark + 3);
    // Ignore a version suffix ("clock_gettime@GLIBC_2.17").
    symbol = symbol.substr(0, symbol.find('@'));
    for (const std::string& pattern : forbidden) {
      const bool hit = pattern.back() == '*'
                           ? symbol.starts_with(pattern.substr(0, pattern.size() - 1))
                           : symbol == pattern || symbol.starts_with(pattern + "(");
      if (hit) findings.push_back(std::string(library) + ": needs " + symbol);
    }
  }
  return findings;
}

Findings check_machine_paths(std::string_view path, std::string_view text) {
  // Spelled in pieces, so that this file passes its own rule.
  static const std::regex machine(
      R"re(/(h[o]me|w[o]rk|r[o]ot)/[a-z]|https?://(d[e]b|regi[s]try|secur[i]ty)[.])re");
  Findings findings;
  std::istringstream lines{std::string(text)};
  std::string line;
  for (int number = 1; std::getline(lines, line); ++number) {
    if (std::regex_search(line, machine)) {
      findings.push_back(std::string(path) + ":" + std::to_string(number) +
                         ": names a machine-specific path or a registry's host");
    }
  }
  return findings;
}

Findings check_words(std::string_view path, std::string_view text, std::string_view refused) {
  const std::vector<Word> words = split_words(text);
  const auto same = [](const Word& a, const Word& b) { return a.text == b.text; };
  Findings findings;
  std::istringstream rules{std::string(refused)};
  for (std::string rule; std::getline(rules, rule);) {
    if (rule.empty() || rule.starts_with('#')) continue;
    const std::vector<Word> phrase = split_words(rule.substr(0, rule.find(':')));
    auto at = words.begin();
    while ((at = std::search(at, words.end(), phrase.begin(), phrase.end(), same)) != words.end()) {
      findings.push_back(std::string(path) + ":" + std::to_string(at->line) + ": instead of " +
                         rule);
      ++at;
    }
  }
  return findings;
}

Findings check_links(const std::filesystem::path& root, std::string_view path) {
  static const std::regex code("`[^`]*`");
  // A target with a colon is a URL.
  static const std::regex link(R"re(\]\(([^)#: ]*)(?:#([^) ]*))?\))re");
  const std::filesystem::path page = root / path;
  Findings findings;
  int number = 0;
  for (const std::string& raw : prose_lines(page)) {
    ++number;
    const std::string line = std::regex_replace(raw, code, "");
    for (std::sregex_iterator it(line.begin(), line.end(), link), end; it != end; ++it) {
      const auto target = it->length(1) == 0 ? page : page.parent_path() / it->str(1);
      const bool names_heading = it->length(2) > 0 && target.extension() == ".md";
      if (!std::filesystem::exists(target) || (names_heading && !has_anchor(target, it->str(2)))) {
        findings.push_back(std::string(path) + ":" + std::to_string(number) + ": broken link " +
                           it->str().substr(1));
      }
    }
  }
  return findings;
}

Findings check_top_level(const std::vector<std::string>& names) {
  static const std::set<std::string_view> fixed = {"CMakeLists.txt", "CMakePresets.json",
                                                   "LICENSE",        "README.md",
                                                   "raft",           "service",
                                                   "schema",         "client",
                                                   "tests",          "jepsen",
                                                   "CHANGELOG.md"};
  Findings findings;
  for (const std::string& name : names) {
    if (!name.starts_with('.') && !fixed.contains(name) && name != "build") {
      findings.push_back(name + ": is not allowed at the top of the tree");
    }
  }
  return findings;
}

}  // namespace coord::lint
