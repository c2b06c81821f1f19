// The settings that belong to the cluster: limits, quotas and history. A value in the replicated
// state (State::settings()) overrides each member's own.
//
// The leader validates a change, but no stored value can make a member fail: members differ in
// their own values and in their versions.
#pragma once

#include <map>
#include <string>

#include "raft/base/result.h"
#include "service/admission/quota_lists.h"
#include "service/api/host.h"
#include "service/settings/config.h"
#include "service/settings/settings.h"

namespace coord::service {

using StoredSettings = std::map<std::string, std::string>;

// Fails with kInvalidArgument unless a request can hold the largest key and value.
Status check_request_limits(const RequestLimits& limits);
Status check_session_timeouts(const RequestLimits& limits);

// The warning for a max-connections that the limit on open files does not allow.
std::string too_few_descriptors(std::uint64_t connections);

// Leaves out the stored settings that this version cannot read. `warnings` of the result has those,
// and any conflict with the member's own values. The lists of quotas stay its own: see below.
ServerConfig with_cluster_settings(ServerConfig own, const StoredSettings& stored);

// Brings the lists of quotas in `in_force` up to date, where a missing one is the member's own.
// Parses only the part of a list that differs. Adds to `warnings` as above.
std::vector<QuotaChange> follow_quota_lists(const ServerConfig& own, const StoredSettings& stored,
                                            StoredSettings& in_force,
                                            std::vector<std::string>& warnings);

// For logs and reports: a value, or the length and a hash of a long list.
std::string abbreviated(const std::string& value);

// These two are for HostProcess.
void encode_settings(const ServerConfig& own, const StoredSettings& stored,
                     const StoredSettings& issuer_summaries,
                     schema::Maintenance::SettingsResults::Builder out);
Result<SettingChange> check_setting(const ServerConfig& own, StoredSettings stored,
                                    const SettingChange& written);

}  // namespace coord::service
