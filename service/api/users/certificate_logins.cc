#include "service/api/users/certificate_logins.h"

#include <algorithm>
#include <chrono>
#include <ranges>

#include "schema/login_certificate.h"
#include "service/api/activity/client_activity.h"
#include "service/api/ask_members.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

// For the calls in progress, and for a protocol's own way to end a connection between requests.
constexpr seconds kLeavingTime{2};
// Spread, so that a fleet with a stale file does not dial in step.
constexpr std::uint64_t kRefusedMsMin = 5000;
constexpr std::uint64_t kRefusedMsMax = 7500;
// Of the whole cluster. Each costs a handshake.
constexpr std::size_t kReconnectionsPerSecond = 200;
// Each takes about 0.1 ms, so a fleet's connections in one turn would cause an election.
constexpr std::size_t kClosingsPerTurn = 8;
constexpr milliseconds kShortLifetime = std::chrono::days(7);

}  // namespace

void CertificateLogins::add(const Caller& caller,
                            std::shared_ptr<const LoginCertificate> certificate) {
  MeteredLink& link = *caller.link;
  if (!link.is_listed()) return;
  link.certificate_login = nullptr;
  const std::string reference =
      certificate_reference(certificate->fingerprint, certificate->issued_ms);
  const auto entry = logins_.try_emplace({caller.user, reference, caller.proof.added_at}).first;
  Login& login = entry->second;
  login.certificate = std::move(certificate);
  login.caller = {.user = caller.user, .proof = caller.proof, .certificate = caller.certificate};
  login.links.emplace(link.number, &link);
  link.certificate_login =
      std::shared_ptr<void>(&login, [this, entry, number = link.number](void*) {
        entry->second.links.erase(number);
        if (entry->second.links.empty()) logins_.erase(entry);
      });
}

void CertificateLogins::refuse(MeteredLink& link) {
  if (!link.is_listed() || std::exchange(link.was_refused, true)) return;
  const milliseconds delay(kRefusedMsMin + link.number * 97 % (kRefusedMsMax - kRefusedMsMin));
  refused_.emplace(api_.deps.clock.now() + delay, link.number);
}

void CertificateLogins::refuse_revoked(MeteredLink& link) {
  if (!link.is_listed() || link.has_other_login || link.opened >= rules_changed_)
    return refuse(link);
  link.close->fulfill();
}

void CertificateLogins::reconnect(std::string_view user) {
  for (auto [at, end] = logins_of(user); at != end; ++at) {
    for (const auto& [number, link] : at->second.links) {
      if (!std::exchange(link->is_queued, true)) reconnecting_.push_back(number);
    }
  }
}

UserLogins CertificateLogins::list(std::string_view user) const {
  UserLogins all;
  for (auto [at, end] = logins_of(user); at != end; ++at) {
    const Login& login = at->second;
    ConnectedLogin row{.user = login.caller.user, .connections = login.links.size()};
    for (const MeteredLink* link : login.links | std::views::values) {
      all.leaving += link->is_queued ? 1 : 0;
      const std::string_view host = ip_of(link->address);
      if (row.hosts.size() < kListedHostsMax && !std::ranges::contains(row.hosts, host))
        row.hosts.emplace_back(host);
    }
    all.more = all.logins.size() == kListedLoginsMax;
    if (all.more) continue;
    row.certificate = *login.certificate;
    if (const UserRecord* owner = api_.deps.state.access().user(row.user)) {
      row.identity = owner->identity_of(login.caller.proof.added_at);
      row.kept = std::ranges::contains(owner->cut_off.kept, login.caller.certificate);
    }
    all.logins.push_back(std::move(row));
  }
  return all;
}

std::optional<std::uint64_t> CertificateLogins::first_expiry_ms() const {
  std::optional<std::uint64_t> first;
  for (const Login& login : logins_ | std::views::values) {
    const auto& [fingerprint, issued_ms, expires_ms, issuer] = *login.certificate;
    const bool is_short = milliseconds(expires_ms) - milliseconds(issued_ms) < kShortLifetime;
    if (login.caller.certificate.empty() || is_short) continue;
    first = std::min(first.value_or(expires_ms), expires_ms);
  }
  return first;
}

// The gate serves no request of an ended login, so the closing may take its time.
void CertificateLogins::follow_rules() {
  const std::uint64_t version = api_.gate.rules_version();
  if (std::exchange(rules_version_, version) == version || !api_.gate.enabled()) return;
  rules_changed_ = api_.deps.clock.now();
  for (const Login& login : logins_ | std::views::values) {
    if (api_.gate.check_login(login.caller).ok()) continue;
    for (MeteredLink* link : login.links | std::views::values) {
      // An administrator who has ended the own login still gets the response.
      if (link->changing_rights > 0) {
        leave(*link);
      } else if (!std::exchange(link->has_ended, true)) {
        ended_.push_back(link->number);
      }
    }
  }
  if (!ended_.empty() && (!closing_ || closing_->done())) closing_.emplace(close_ended());
}

bool CertificateLogins::close_if_ended(MeteredLink& link) {
  if (link.has_ended && link.is_listed()) link.close->fulfill();
  return link.has_ended;
}

rpc::Task<void> CertificateLogins::close_ended() {
  for (std::size_t count = 1; !ended_.empty(); ++count) {
    if (MeteredLink* link = find_link(ended_.front())) link->close->fulfill();
    ended_.pop_front();
    if (count % kClosingsPerTurn == 0) co_await api_.deps.clock.timer.afterDelay(0 * kj::SECONDS);
  }
}

void CertificateLogins::poll() {
  follow_rules();  // after a snapshot, which no entry may follow
  const Instant now = api_.deps.clock.now();
  const Duration passed = std::min<Duration>(now - std::exchange(polled_, now), seconds(1));
  for (; !refused_.empty() && refused_.begin()->first <= now; refused_.erase(refused_.begin())) {
    MeteredLink* link = find_link(refused_.begin()->second);
    if (link == nullptr) continue;
    link->was_refused = false;
    if (!link->has_other_login && link->certificate_login == nullptr) leave(*link);
  }
  if (!reconnecting_.empty()) {
    const std::size_t members = members_to_ask(api_, {}).size();
    auto left = static_cast<std::size_t>(passed * kReconnectionsPerSecond / seconds(members)) + 1;
    for (; left > 0 && !reconnecting_.empty(); reconnecting_.pop_front()) {
      MeteredLink* link = find_link(reconnecting_.front());
      if (link == nullptr) continue;
      leave(*link);
      --left;
    }
  }
  for (; !leaving_.empty() && leaving_.front().first <= now; leaving_.pop_front()) {
    if (MeteredLink* link = find_link(leaving_.front().second)) link->close->fulfill();
  }
}

auto CertificateLogins::logins_of(std::string_view user) const
    -> std::pair<Logins::const_iterator, Logins::const_iterator> {
  if (user.empty()) return {logins_.begin(), logins_.end()};
  return {logins_.lower_bound({std::string(user), "", Index()}),
          logins_.lower_bound({std::string(user) + '\0', "", Index()})};
}

MeteredLink* CertificateLogins::find_link(std::uint64_t number) const {
  const auto found = api_.activity->links().find(number);
  return found == api_.activity->links().end() ? nullptr : found->second.get();
}

void CertificateLogins::leave(MeteredLink& link) {
  if (std::exchange(link.is_leaving, true)) return;
  leaving_.emplace_back(api_.deps.clock.now() + kLeavingTime, link.number);
  if (link.on_leaving) link.on_leaving();
}

}  // namespace coord::service
