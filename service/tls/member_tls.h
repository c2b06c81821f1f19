// A member's use of TLS: the certificates of its ports, what it accepts, how it dials other
// members, and what it warns of. Without certificates, all of it is plain text. Loop thread.
#pragma once

#include <kj/async-io.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/tls/tls.h"
#include "service/settings/config.h"

namespace coord::service {

// The member that the other side of a peer connection says it is.
struct ClaimedMember {
  std::string name = {};  // empty if it is not in this member's configuration
  std::string peer_address = {};
  std::set<std::string> other_names = {};  // of the rest of the configuration
  // A member without a leader may have missed changes of the configuration, and must accept one
  // that it does not know. With a leader it receives them.
  bool may_be_unknown = true;
};

// Accepts a certificate that has the member's name. Since many authorities issue certificates only
// for hosts, it also accepts one for the member's host, unless it is named after another member.
// Error: kTls.
Status check_member_certificate(const rpc::Certificate& certificate, const ClaimedMember& claimed);

class MemberTls final {
 public:
  struct InUse {
    // "client" or "peer" for the port's own certificate. With "-chain": of the authorities that it
    // depends on, the one that expires first. With "-ca": of the CA file, the one that expires
    // last.
    std::string use;
    rpc::Certificate certificate;
  };

  // Reads the files. `network` must outlive the result, and so must `timer`, which only
  // TlsMode::kOnDemand needs. Error: kTls.
  static Result<std::unique_ptr<MemberTls>> load(const ServerConfig& config, kj::Network& network,
                                                 std::function<Instant()> now,
                                                 kj::Timer* timer = nullptr);
  MemberTls(const MemberTls&) = delete;

  // Notices changed files even while nobody connects, and logs certificates that are due. `self` is
  // this member as its peers know it: new files that they would refuse for it are not taken.
  void refresh(ClaimedMember self);
  // See TlsContext::close_untrusted(). Call it once, before the ports open.
  kj::Promise<void> close_untrusted(kj::Timer& timer);
  // How often the files of the peer port were replaced.
  std::uint64_t peer_reloads() const { return peers_ == nullptr ? 0 : peers_->reloads(); }

  rpc::AcceptorTls for_client_port();
  rpc::AcceptorTls for_peer_port();
  // Asks for no certificate. That port also accepts plain text by default, because probes cannot be
  // given a CA everywhere.
  rpc::AcceptorTls for_monitoring_port();

  // For dialling the peer ports and the client ports of other members.
  kj::Network& peer_network() { return peer_network_.get() ? *peer_network_ : network_; }
  kj::Network& client_network() { return client_network_.get() ? *client_network_ : network_; }

  // False, and logged, for plain text at a client port that requires TLS.
  bool admits_client(const rpc::Remote& remote);
  bool admits_monitor(const rpc::Remote& remote) const {
    return remote.encrypted || !config_.metrics_require_tls;
  }
  bool certificates_log_in() const { return config_.certificates_log_in; }
  bool closes_expired() const { return config_.tls_close_expired; }
  // Limits is_of_a_member() and admit_peer() to these names and peer addresses. Empty: no limit.
  using Listed = std::multimap<std::string, std::string>;
  void set_listed(Listed listed) { listed_ = std::move(listed); }
  // Whether a certificate that the client port has verified is a member's.
  bool is_of_a_member(const rpc::Certificate& certificate) const;
  // For a peer connection in either direction. Without a claim, any member passes. Logs a refusal.
  // Error: kTls.
  Status admit_peer(const rpc::Remote& remote, const std::optional<ClaimedMember>& claimed);

  std::vector<InUse> certificates() const;
  // The host names in the certificate of the client port.
  std::vector<std::string> client_hosts() const;
  // Names a certificate that has expired, of a port that requires TLS. Empty if there is none.
  // Considers only those whose InUse::use begins with `of`.
  std::string expired(std::uint64_t wall_ms, std::string_view of = {}) const;
  // Why files on disk are not in use. A restart would take them, or fail.
  std::vector<std::string> rejections() const;
  // The certificates that were due at the last refresh(), and rejections().
  std::vector<std::string> certificate_warnings() const;
  // For status.
  std::vector<std::string> warnings(bool access_control) const;
  // Logs, once, the ports that serve plain text and the certificates that others will refuse.
  void log_setup() const;

 private:
  MemberTls(const ServerConfig& config, kj::Network& network, std::function<Instant()> now);

  Status load_contexts(kj::Timer* timer);
  Status load_client_network();
  void guard_client_files();
  void guard_peer_files();
  bool is_listed(const rpc::Certificate& certificate) const;
  std::optional<std::string> plain_text_warning() const;
  std::vector<std::string> expiry_warnings() const;
  void log_refusal(const char* port, const std::string& address, const std::string& reason);

  const ServerConfig config_;
  kj::Network& network_;
  const std::function<Instant()> now_;
  // Null for a port without TLS. One context if both ports use the same files.
  std::shared_ptr<rpc::TlsContext> clients_;
  std::shared_ptr<rpc::TlsContext> peers_;
  kj::Own<kj::Network> client_network_;
  kj::Own<kj::Network> peer_network_;
  ClaimedMember self_;  // as of the last refresh()
  Listed listed_;
  // Of the certificate that each peer has shown last. Once that is the peer's own name, it stays.
  std::map<std::string, std::string> common_names_;
  std::vector<std::string> expiry_logged_;
  // The refusals that were logged since `refusals_since_`, without the clients' ports.
  std::set<std::string> refusals_logged_;
  Instant refusals_since_{};
};

}  // namespace coord::service
