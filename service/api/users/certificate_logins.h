// The connections that are logged in by a certificate, and their end. A connection keeps the
// certificate of its handshake, so only a new one can present a client's current file. So the
// member closes a connection whose certificate no longer logs in, and clients need no rule for it.
//
// Context owns it. Loop thread.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "schema/records.h"
#include "schema/rpc/task.h"
#include "service/auth/gate.h"

namespace coord::service {

struct Context;

inline constexpr std::size_t kListedLoginsMax = 1000;
inline constexpr std::size_t kListedHostsMax = 32;

class CertificateLogins final {
 public:
  explicit CertificateLogins(Context& api) : api_(api) {}

  // The caller has logged in by that certificate.
  void add(const Caller& caller, std::shared_ptr<const LoginCertificate> certificate);
  // The certificate has not logged in. Closes the connection after 5 to 10 s, unless it has another
  // login by then. Closing it at once would make its client loop through handshakes.
  void refuse(MeteredLink& link);
  // The same for a revoked one. A connection from before the revocation, which had not been used,
  // closes at once like the others, because its client may have the new file.
  void refuse_revoked(MeteredLink& link);
  // Closes the connections of that user, a few at a time.
  void reconnect(std::string_view user);

  // Of this member. An empty name stands for all users.
  UserLogins list(std::string_view user) const;
  // Since 1970, among the logins by a common name. Omits a certificate that lasts under a week,
  // because a machine renews that one.
  std::optional<std::uint64_t> first_expiry_ms() const;

  // Closes the connections whose logins have ended, a few in each turn of the loop.
  void follow_rules();
  // Lets one of those skip the queue. Returns false for any other connection.
  static bool close_if_ended(MeteredLink& link);
  // Must be called periodically.
  void poll();

 private:
  struct Login {
    std::shared_ptr<const LoginCertificate> certificate = {};
    Caller caller = {};                                // only what Gate::check_login() reads
    std::map<std::uint64_t, MeteredLink*> links = {};  // by number; never empty
  };
  // The user, the certificate's reference, which begins with its time, and the identity's entry.
  using Logins = std::map<std::tuple<std::string, std::string, Index>, Login>;

  std::pair<Logins::const_iterator, Logins::const_iterator> logins_of(std::string_view user) const;
  MeteredLink* find_link(std::uint64_t number) const;
  void leave(MeteredLink& link);
  rpc::Task<void> close_ended();

  Context& api_;
  Logins logins_;
  std::uint64_t rules_version_ = 0;  // by which all logins were checked
  Instant rules_changed_;
  // These hold the numbers of links, which may have closed since.
  std::multimap<Instant, std::uint64_t> refused_;  // when each begins to leave
  std::deque<std::uint64_t> ended_;
  std::deque<std::uint64_t> reconnecting_;
  std::deque<std::pair<Instant, std::uint64_t>> leaving_;  // when each is closed in any case
  Instant polled_;
  std::optional<rpc::Task<void>> closing_;  // last: it uses the members above
};

}  // namespace coord::service
