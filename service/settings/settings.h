// The table of coordd's settings and the parsing of their values. Flags, environment variables,
// settings file names, --help, the manual page and the sample configuration all derive from it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace CLI {
class App;
}

namespace coord::service {

// Half of it holds the largest request that any setting allows, twice over and as JSON.
inline constexpr std::uint64_t kClientMemoryMin = std::uint64_t{64} << 20;

// "data-dir" -> "COORD_DATA_DIR"
std::string variable_of(std::string_view name);

struct ServerConfig;

struct Setting {
  // The value's type.
  enum class Kind {
    kName,
    kUser,
    kPath,  // of a directory
    kFile,
    kHosts,  // HOST,...
    kWords,  // WORD,...
    kWord,
    kIssuers,    // ISSUER=FILE,...
    kNameRules,  // ZooKeeper's auth_to_local
    kAddress,    // HOST:PORT
    kAddresses,  // HOST:PORT,...
    kUrl,        // http://HOST:PORT, or https
    kMembers,    // NAME=HOST:PORT,...
    kDuration,   // with its unit: 90s, 1h
    kMilliseconds,
    kMicroseconds,
    kBytes,
    kCount,
    kChoice,
    kPrefixCounts,  // PREFIX=N,...
    kPrefixBytes,
    kUserRates,  // USER=N,...
    kUserCounts,
    kHostRates,  // IP=N,...
  };
  // A bool is set by the choices "true" and "required".
  using Field = std::variant<std::string*, bool*, std::uint32_t*, std::uint64_t*, milliseconds*,
                             std::vector<std::string>*, std::map<std::string, std::uint64_t>*>;

  std::string name;  // "data-dir": --data-dir, COORD_DATA_DIR
  Kind kind;
  // Where the value goes. Null if config.cc derives the field.
  Field (*field)(ServerConfig&) = nullptr;
  std::string group = {};  // the heading in --help
  std::string help = {};
  // The default, as a user would write it. Empty if it depends on other settings; `default_help`
  // then describes it.
  std::string default_value = {};
  std::string default_help = "none";
  // The range of a numeric setting.
  std::uint64_t min = 0;
  std::uint64_t max = 0;
  std::vector<std::string> choices = {};

  std::string flag() const { return "--" + name; }
  std::string variable() const { return variable_of(name); }
  bool is_list() const {
    return kind == Kind::kAddresses || kind == Kind::kMembers || kind == Kind::kHosts ||
           kind == Kind::kWords || kind == Kind::kIssuers || kind == Kind::kNameRules ||
           has_limits_by_name();
  }
  bool has_limits_by_name() const {
    return kind == Kind::kPrefixCounts || kind == Kind::kPrefixBytes || kind == Kind::kUserRates ||
           kind == Kind::kUserCounts || kind == Kind::kHostRates;
  }
};

const std::vector<Setting>& settings();
// Whether the cluster can have a value that overrides the members' own: see cluster_settings.h.
bool belongs_to_cluster(const Setting& setting);

// Looks up a setting by any spelling: data-dir, data_dir, DATA_DIR, COORD_DATA_DIR, --data-dir.
// Returns null if there is none.
const Setting* find_setting(std::string_view written);
// Returns the most similar setting name (or "config"); empty if none is close.
std::string suggest_name(std::string_view written);

// Validates and normalizes a value: numbers are converted to the setting's own unit, choices to the
// table's spelling. An empty value is valid only if `default_value` is empty, and selects the
// default. Error: kInvalidArgument.
Result<std::string> read_value(const Setting& setting, std::string_view written);

// Sets the setting's field, if it has one, to a result of read_value().
void assign_setting(const Setting& setting, const std::string& value, ServerConfig& config);

// Parses the value of a setting that has_limits_by_name(). Error: kInvalidArgument.
Result<std::map<std::string, std::uint64_t>> parse_prefix_limits(Setting::Kind kind,
                                                                 std::string_view text);

// Returns a settings file that lists and describes every setting. Those in `given` have that value;
// the others are commented out.
std::string sample_file(const std::map<std::string, std::string>& given);

// coordd's command line, for parsing and for documentation. An option's get_default_str() returns
// its default.
std::shared_ptr<CLI::App> command_line();

}  // namespace coord::service
