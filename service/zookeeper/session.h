// One connection's side of the services: its login, its ids for ACLs, its session's lease, and its
// calls with their retries. Knows nothing of packets. Loop thread.
//
// A client gives up after two thirds of its timeout T without a packet, and the lease lasts T from
// the start of a renewal (P6). So nothing may be sent more than T/3 after that start. What
// is due later needs a renewal first, which a client gets only within T of its last packet.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/frontend/logins.h"
#include "service/zookeeper/replies.h"
#include "service/zookeeper/shared.h"

namespace coord::service::zookeeper {

inline constexpr std::size_t kSessionPasswordBytes = 16;

inline Error left_handshake() {
  return make_error(ErrorCode::kConnectionLost, "it left during its handshake");
}

// A call, and its status after its retries. It has results if that is ok.
template <class Call>
struct Called : Call {
  using Call::Call;
  Status status;
};

class Session final {
 public:
  // `peer.tree` must be set.
  Session(Shared& shared, const ClientPeer& peer);
  ~Session() noexcept {}

  // Decides on a handshake. Fails with kSessionExpired if the client must learn that. If a
  // password may decide whose session it is, it only renews a resumed one, and authenticate() or
  // establish() does the rest. It resumes no session for a client that `has_left`.
  rpc::Task<Status> open(const Handshake& asked, std::function<bool()> has_left);
  // The answer to that handshake.
  const Handshake& granted() const { return granted_; }
  // Whether the session is granted or attached. The calls below authenticate() require that.
  bool is_established() const { return established_; }
  // Whether establish() may be called if no password comes: the default user gets the session.
  bool may_use_default() const { return may_use_default_; }
  rpc::Task<Status> establish();

  // Adds an id, and tries to log in with it. After an error the connection must close; it is
  // kInvalidArgument if the credentials themselves are unacceptable.
  rpc::Task<Status> authenticate(std::string_view scheme, Secret credentials);
  // Logs in after the last step of TreeFeed::answer_sasl. After an error the connection must close.
  rpc::Task<Status> finish_sasl(const TreeFeed::SaslReply& last);
  const std::vector<Identity>& identities() const { return identities_; }

  // Numbers the writes and sends them. They keep their numbers until they are acknowledged, so the
  // next call may repeat the last ones.
  rpc::Task<void> write(Called<DirectWrite>& called);
  Sequence next_sequence() const { return Sequence(sequence_); }
  // Whether an earlier attempt of the nth unacknowledged write may have been applied.
  bool is_in_doubt(std::size_t nth) const { return sequence_ + nth < doubted_end_; }
  void acknowledge(std::size_t writes) { sequence_ += writes; }

  rpc::Task<void> read(Called<DirectTreeRead>& called);
  // Both return the revision that the reply must show.
  rpc::Task<Result<Revision>> sync();
  rpc::Task<Result<Revision>> close();
  // The most operations that one call may have, by the limits and the client's rate.
  std::size_t operations_max() const;
  // How long a handshake or a renewal may wait for the cluster.
  Duration patience() const { return timeout() / 3; }

  // Renews the lease while the client is active. Returns when the connection must close. `renewed`
  // is called after each renewal. No deadline for the client passes while `is_input_late`.
  rpc::Task<void> keep_alive(std::function<void()> renewed, std::function<bool()> is_input_late);
  // Requests a renewal, which follows within T/6, or with `urgent` at once.
  void touch(bool urgent = false);
  // Once this is over, any renewal begins at once, so that of a ping can share a log entry.
  Duration until_renewal() const { return renewed_at_ + timeout() / 6 - boot_time(); }
  // Call around each wait for input. At other times, pings may lie unread behind requests.
  void begin_silence() { silent_since_ = std::min(silent_since_, shared_.now()); }
  void end_silence();
  bool may_send() const;

  // Revokes the token of a login by password, and a session that cannot be served. Call it last.
  rpc::Task<void> log_out();

 private:
  // Sends `attempt(deadline_ms)` until it succeeds, fails for good, or the time is up.
  enum class Needs { kLeader, kThisMember };
  template <class Call, class Attempt>
  rpc::Task<void> call(Needs needs, Attempt attempt, Called<Call>& out);
  template <class Call>
  kj::Promise<void> send(Called<Call>& called, std::uint32_t deadline_ms);

  rpc::Task<Status> check_member(std::int64_t last_zxid);
  rpc::Task<Result<TreeFeed::SessionCheck>> check_password();
  rpc::Task<Status> adopt(frontend::LoginPtr login, bool was_default);
  rpc::Task<Status> take_over();
  rpc::Task<Status> renew();
  bool add_id(std::string_view scheme, std::string_view id, std::string_view name);
  Duration timeout() const { return milliseconds(granted_.timeout_ms); }
  bool is_silent() const { return silent_since_ <= shared_.now() - timeout(); }
  // Counts a suspension of the machine, during which the lease runs out.
  Instant boot_time() const { return shared_.endpoint.clock().boot_clock(); }

  Shared& shared_;
  const std::shared_ptr<TreeFeed> feed_;
  const std::string host_;
  const bool port_has_default_user_;
  frontend::Logins logins_;
  frontend::LoginFor purpose_ = frontend::LoginFor::kAnyCall;  // decided by the handshake
  frontend::LoginPtr login_;  // null while access control refuses the client certificate
  std::vector<Identity> identities_;
  std::optional<rpc::Task<void>> keeping_token_;

  Handshake granted_;
  bool is_new_ = false;  // this connection creates the session
  // The attachments that the handshake saw. The attach fails after any other, so that a delayed one
  // cannot take the session from a later connection.
  std::uint64_t attachments_ = 0;
  bool established_ = false;
  bool may_use_default_ = false;
  bool closing_ = false;  // only a last reply follows, so the renewal may fail

  std::uint64_t sequence_ = 1;      // of the first unacknowledged write
  std::uint64_t sequence_end_ = 0;  // the next connection's numbers start here
  std::uint64_t doubted_end_ = 0;   // the writes below this had an attempt of unknown outcome

  Instant renewed_at_{};  // by boot_time(): when the last successful renewal began
  bool touched_ = false;  // these two: since the last renewal began
  bool urgent_ = false;
  Instant silent_since_ = Instant::max();
  rpc::Signal renewal_wanted_;
  rpc::Signal urged_;
};

}  // namespace coord::service::zookeeper
