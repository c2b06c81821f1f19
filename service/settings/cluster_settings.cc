#include "service/settings/cluster_settings.h"

#include <algorithm>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/model.h"
#include "service/api/codec.h"
#include "service/auth/stored_issuer.h"
#include "service/settings/resource_limits.h"
#include "service/settings/settings_file.h"

namespace coord::service {

namespace {

constexpr std::size_t kSettingBytesMax = 16 * limits::kKiB;

Result<std::string> read_stored(const std::string& name, const std::string& value) {
  const Setting* setting = find_setting(name);
  if (setting != nullptr && belongs_to_cluster(*setting)) return read_value(*setting, value);
  return make_error(ErrorCode::kUnsupported, "this version does not have it");
}

// So that 60m and 1h do not count as a difference.
std::string comparable(const Setting& setting, const std::string& value) {
  return setting.kind == Setting::Kind::kDuration ? format_duration(*parse_duration(value))
                                                  : abbreviated(value);
}

std::string ignored_setting(const std::string& name, const Error& why) {
  return fmt::format("the cluster's setting {} is ignored: {}", printable(name), why.message);
}

// Cuts off the items with which both lists begin or end, but for one at each side.
std::pair<std::string_view, std::string_view> differing_parts(std::string_view a,
                                                              std::string_view b) {
  auto head = static_cast<std::size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
  const auto common = std::mismatch(a.rbegin(), a.rend(), b.rbegin(), b.rend()).first - a.rbegin();
  std::size_t end =
      a.size() - std::min({static_cast<std::size_t>(common), a.size() - head, b.size() - head});
  head = a.substr(0, head).rfind(',') + 1;
  if (head > 0) head = a.substr(0, head - 1).rfind(',') + 1;
  end = std::min(a.find(',', end), a.size());
  const std::size_t tail = a.size() - std::min(a.find(',', end + 1), a.size());
  return {a.substr(head, a.size() - head - tail), b.substr(head, b.size() - head - tail)};
}

// As read_value(). A list is in normal form if the part that differs from the stored one is.
Result<std::string> read_change(const Setting& setting, std::string_view written,
                                const StoredSettings& stored) {
  if (setting.has_limits_by_name() && stored.contains(setting.name)) {
    const std::string_view part = differing_parts(stored.at(setting.name), written).second;
    if (const auto normal = read_value(setting, part); normal && *normal == part)
      return std::string(written);
  }
  return read_value(setting, written);
}

std::size_t count_issuers(const StoredSettings& stored) {
  return static_cast<std::size_t>(
      std::ranges::count_if(stored, [](const auto& entry) { return names_issuer(entry.first); }));
}

Result<SettingChange> check_issuer(const StoredSettings& stored, const SettingChange& written) {
  if (!written.value) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "the cluster has no keys of that issuer; `coordctl config list` shows its issuers");
  }
  if (!stored.contains(written.name) && count_issuers(stored) >= kStoredIssuersMax) {
    return make_error(ErrorCode::kInvalidArgument, "the cluster has {} issuers, which is the limit",
                      kStoredIssuersMax);
  }
  const Result<Issuer> issuer = read_stored_issuer(written.name, *written.value);
  if (!issuer) return issuer.error();
  return SettingChange{written.name, stored_value(*issuer)};
}

}  // namespace

Status check_request_limits(const RequestLimits& limits) {
  if (limits.key_bytes_max + limits.value_bytes_max < limits.request_bytes_max) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "max-request-bytes ({}) must be more than max-key-bytes ({}) and "
                    "max-value-bytes ({}) together",
                    limits.request_bytes_max, limits.key_bytes_max, limits.value_bytes_max);
}

Status check_session_timeouts(const RequestLimits& limits) {
  if (limits.tree.session_timeout_min_ms <= limits.tree.session_timeout_max_ms) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "zookeeper-min-session-timeout-ms ({}) must not be more than "
                    "zookeeper-max-session-timeout-ms ({})",
                    limits.tree.session_timeout_min_ms, limits.tree.session_timeout_max_ms);
}

std::string too_few_descriptors(std::uint64_t connections) {
  return fmt::format(
      "max-connections is {}, but the limit of {} open files allows only {}: raise it (ulimit -n, "
      "LimitNOFILE)",
      connections, descriptor_limit(), connection_limits(descriptor_limit(), connections).logins);
}

ServerConfig with_cluster_settings(ServerConfig own, const StoredSettings& stored) {
  own.warnings.clear();
  for (const auto& [name, text] : stored) {
    if (name == kUpgradeHoldSetting || names_issuer(name)) continue;
    if (const Setting* known = find_setting(name); known && known->has_limits_by_name()) continue;
    if (const auto value = read_stored(name, text)) {
      assign_setting(*find_setting(name), *value, own);
    } else {
      own.warnings.push_back(ignored_setting(name, value.error()));
    }
  }
  if (const Status status = check_request_limits(own.limits); !status.ok()) {
    own.warnings.push_back(
        fmt::format("the largest values are refused, because {}: see `coordctl config list`",
                    status.error().message));
  }
  if (const Status status = check_session_timeouts(own.limits); !status.ok()) {
    own.warnings.push_back(
        fmt::format("all sessions get the maximum timeout, because {}: see `coordctl config list`",
                    status.error().message));
  }
  return own;
}

std::vector<QuotaChange> follow_quota_lists(const ServerConfig& own, const StoredSettings& stored,
                                            StoredSettings& in_force,
                                            std::vector<std::string>& warnings) {
  std::vector<QuotaChange> changes;
  for (const Setting& setting : settings()) {
    if (!setting.has_limits_by_name()) continue;
    const std::string& name = setting.name;
    const std::string mine = own.own_settings.contains(name) ? own.own_settings.at(name).value : "";
    const std::string& wanted = stored.contains(name) ? stored.at(name) : mine;
    std::string& current = in_force.try_emplace(name, mine).first->second;
    if (current == wanted) continue;
    const auto [before, after] = differing_parts(current, wanted);
    if (auto added = parse_prefix_limits(setting.kind, after)) {
      changes.push_back({name, *parse_prefix_limits(setting.kind, before), std::move(*added)});
      current = wanted;
    } else {
      warnings.push_back(ignored_setting(name, added.error()));
    }
  }
  return changes;
}

std::string abbreviated(const std::string& value) {
  if (value.size() <= kSettingBytesMax) return value;
  return fmt::format("(a list of {} bytes, with the hash {:016x})", value.size(), hash64(value));
}

void encode_settings(const ServerConfig& own, const StoredSettings& stored,
                     const StoredSettings& issuer_summaries,
                     schema::Maintenance::SettingsResults::Builder out) {
  auto all = out.initSettings(
      static_cast<unsigned>(std::ranges::count_if(settings(), belongs_to_cluster)) +
      list_size(issuer_summaries.size()));
  unsigned next = 0;
  for (const Setting& setting : settings()) {
    if (!belongs_to_cluster(setting)) continue;
    const auto given = own.own_settings.find(setting.name);
    const OwnSetting mine =
        given != own.own_settings.end() ? given->second : OwnSetting{setting.default_value};
    OwnSetting in_force = mine;
    if (const auto found = stored.find(setting.name); found != stored.end()) {
      if (const auto value = setting.has_limits_by_name()
                                 ? Result<std::string>(abbreviated(found->second))
                                 : read_value(setting, found->second))
        in_force = {*value, "cluster"};
    }
    auto item = all[next++];
    item.setName(to_text(setting.name));
    item.setHidden(setting.has_limits_by_name());
    auto here = item.initMembers(1)[0];
    here.setValue(to_text(comparable(setting, in_force.value)));
    here.setSource(to_text(in_force.source));
    here.setOwn(to_text(comparable(setting, mine.value)));
  }
  for (const auto& [name, summary] : issuer_summaries) {
    all[next].setName(to_text(name));
    auto here = all[next++].initMembers(1)[0];
    here.setValue(to_text(summary));
    here.setSource("cluster");
  }
}

Result<SettingChange> check_setting(const ServerConfig& own, StoredSettings stored,
                                    const SettingChange& written) {
  constexpr ErrorCode kInvalid = ErrorCode::kInvalidArgument;
  // Also one that another version has set.
  if (!written.value && stored.contains(written.name)) return written;
  if (names_issuer(written.name)) return check_issuer(stored, written);
  const std::string_view name =
      trim(std::string_view(written.name).substr(0, limits::kNameBytesMax));
  const Setting* setting = find_setting(name);
  if (setting == nullptr) {
    const std::string meant = suggest_name(name);
    return make_error(
        kInvalid, "there is no setting {}; {}", printable(name),
        meant.empty() ? "`coordctl config list` shows them" : "did you mean " + meant + "?");
  }
  if (!belongs_to_cluster(*setting)) {
    return make_error(
        kInvalid, "{} is each member's own, unlike the limits, quotas and history: {}",
        setting->name,
        setting->name == "log-level" ? "use `coordctl log-level`"
                                     : "change it in the members' settings, and restart them");
  }
  if (!written.value) return SettingChange{setting->name, std::nullopt};
  const std::size_t bytes_max =
      setting->has_limits_by_name() ? limits::kQuotaListBytesMax : kSettingBytesMax;
  const Error too_long =
      make_error(kInvalid, "{}: the value has more than {} bytes", setting->name, bytes_max);
  if (written.value->size() > bytes_max) return too_long;
  const auto value = read_change(*setting, strip_quotes_and_space(*written.value), stored);
  if (!value) return make_error(kInvalid, "{}: {}", setting->name, value.error().message);
  if (value->size() > bytes_max) return too_long;
  const RequestLimits before = with_cluster_settings(own, stored).limits;
  stored[setting->name] = *value;
  const RequestLimits after = with_cluster_settings(own, stored).limits;
  for (const auto check : {check_request_limits, check_session_timeouts}) {
    // A conflict that is already there must not block every other change.
    if (const Status status = check(after); !status.ok() && check(before).ok()) {
      return make_error(kInvalid, "{}; change the other one first", status.error().message);
    }
  }
  return SettingChange{setting->name, *value};
}

}  // namespace coord::service
