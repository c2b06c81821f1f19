// Maintenance.logins: the member that a client calls asks the others, and merges their lists.
#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include "raft/base/printable.h"
#include "schema/records_codec.h"
#include "service/api/ask_members.h"
#include "service/api/calls.h"
#include "service/api/users/certificate_logins.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

using LoginsResults = schema::Maintenance::LoginsResults;

void encode_logins(const UserLogins& all, schema::UserLogins::Builder out) {
  out.setMore(all.more);
  out.setLeaving(all.leaving);
  out.setCutOffMs(all.cut_off_ms);
  auto rows = out.initLogins(list_size(all.logins.size()));
  for (unsigned i = 0; i < rows.size(); ++i) {
    const ConnectedLogin& login = all.logins[i];
    rows[i].setUser(to_text(login.user));
    rows[i].setIdentity(to_text(login.identity));
    encode_certificate(login.certificate, rows[i].initCertificate());
    rows[i].setKept(login.kept);
    rows[i].setConnections(login.connections);
    encode(login.hosts, rows[i].initHosts(list_size(login.hosts.size())));
  }
}

UserLogins merge_logins(const std::vector<MemberAnswer<LoginsResults>>& answers) {
  UserLogins all;
  std::map<std::tuple<std::string, std::uint64_t, std::string>, ConnectedLogin> merged;
  for (const auto& answer : answers) {
    if (answer.response == nullptr) continue;
    const UserLogins part = to_user_logins(*answer.response);
    all.more = all.more || part.more;
    all.leaving += part.leaving;
    for (const ConnectedLogin& row : part.logins) {
      const auto [sum, is_new] = merged.try_emplace(
          {row.user, row.certificate.issued_ms, row.certificate.fingerprint}, row);
      if (is_new) continue;
      sum->second.connections += row.connections;
      sum->second.hosts.insert(sum->second.hosts.end(), row.hosts.begin(), row.hosts.end());
    }
  }
  for (auto& [key, row] : merged) {
    if (all.logins.size() == kListedLoginsMax) break;
    std::ranges::sort(row.hosts);
    row.hosts.erase(std::ranges::unique(row.hosts).begin(), row.hosts.end());
    row.hosts.resize(std::min(row.hosts.size(), kListedHostsMax));
    all.logins.push_back(std::move(row));
  }
  all.more = all.more || merged.size() > kListedLoginsMax;
  return all;
}

// A mistyped name would otherwise look like a user whose clients have all gone.
Status check_logins_query(const State& state, schema::Maintenance::LoginsParams::Reader params) {
  const std::string_view user = view(params.getUser());
  if (user.empty() && !params.getReconnect()) return Status::success();
  if (Status valid = validate_user_name(user); !valid.ok()) return valid;
  if (state.access().user(user) != nullptr) return Status::success();
  return make_error(ErrorCode::kUserNotFound, "there is no user {}", printable(user));
}

}  // namespace

rpc::Task<void> serve_logins(Context& api, Flow& flow, LoginsCall call, CallerPtr caller) {
  const auto params = call.getParams();
  const std::string_view user = view(params.getUser());
  if (caller->kind == Caller::Kind::kMember) {
    if (params.getReconnect()) api.certificate_logins->reconnect(user);
    co_return encode_logins(api.certificate_logins->list(user), respond(api, call).initLogins());
  }
  if (Status valid = check_logins_query(api.deps.state, params); !valid.ok())
    co_return refuse(api, call, valid.error());
  // One at a time for each connection, which bounds the memory of the answers.
  const rpc::FifoMutex::Guard guard =
      co_await flow.reads[static_cast<std::size_t>(Lane::kListings)].lock();
  const auto make_request = [&](auto& member) {
    auto request = member.loginsRequest();
    request.setUser(params.getUser());
    request.setReconnect(params.getReconnect());
    return request;
  };
  const auto answers = co_await ask_members<LoginsResults>(api, {}, make_request);
  UserLogins all = merge_logins(answers);
  if (const UserRecord* named = api.deps.state.access().user(user))
    all.cut_off_ms = named->cut_off.time_ms;
  auto out = respond(api, call);
  encode_logins(all, out.initLogins());
  encode_missing(answers, out);
}

}  // namespace coord::service
