#include "service/zookeeper/session.h"

#include <capnp/capability.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "raft/base/encoding.h"
#include "schema/codec.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/tree.h"
#include "service/frontend/retry.h"

namespace coord::service::zookeeper {

namespace {

constexpr kj::Duration kLoginTimeout = 10 * kj::SECONDS;
constexpr Backoff kResendBackoff(milliseconds(2), milliseconds(50));
constexpr std::size_t kSmallCallBytes = 256;

std::string hash_of(const EVP_MD* algorithm, std::string_view bytes) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> hash;
  unsigned size = 0;
  const int done = EVP_Digest(bytes.data(), bytes.size(), hash.data(), &size, algorithm, nullptr);
  CHECK(done == 1, "OpenSSL provides no SHA-1 or SHA-256");
  return std::string(reinterpret_cast<const char*>(hash.data()), size);
}

std::uint64_t random_id(const RandomSource& random) {
  std::uint64_t id = 0;
  std::memcpy(&id, random_secret(random, sizeof(id)).data(), sizeof(id));
  return std::max<std::uint64_t>(id >> 1, 1);  // clients hold it as a signed number
}

// `credentials` are USER:PASSWORD.
Status read_digest(std::string_view credentials, schema::Credentials::Builder out) {
  const std::size_t colon = credentials.find(':');
  auto account = out.initPassword();
  account.setUser(to_text(std::string(credentials.substr(0, colon))));
  account.setPassword(to_data(credentials.substr(colon + 1)));
  return Status::success();
}

const frontend::LoginPolicy kDigestPolicy{
    .profile = kProfile, .client_name = "zookeeper", .parse = read_digest};

bool is_transient(ErrorCode code) {
  return code == ErrorCode::kNotLeader || code == ErrorCode::kNoQuorum ||
         code == ErrorCode::kDeadlineExceeded || code == ErrorCode::kOverloaded ||
         code == ErrorCode::kShuttingDown || code == ErrorCode::kUnreachable ||
         code == ErrorCode::kConnectionLost;
}

// For the status that an attempt finds in its Called: that of the earlier attempts together.
bool may_be_applied(const Status& status) {
  return !status.ok() && status.error().outcome != Outcome::kNotApplied;
}

struct RenewalCall {
  ~RenewalCall() noexcept {}
  schema::Lease::RenewResults::Reader results() const { return *response; }
  std::optional<capnp::Response<schema::Lease::RenewResults>> response;
};

// For a call with one write or renewal.
template <class Call>
Status only_result(const Called<Call>& called) {
  if (!called.status.ok()) return called.status;
  const auto result = called.results().getResults()[0];
  return result.isFailure() ? Status(decode(result.getFailure())) : Status::success();
}

}  // namespace

Session::Session(Shared& shared, const ClientPeer& peer)
    : shared_(shared),
      feed_(peer.tree),
      host_(rpc::split_port(peer.address).host),
      port_has_default_user_(!peer.default_user.empty()),
      logins_(shared, kDigestPolicy, peer) {
  add_id("ip", host_, host_);
  const std::string& subject = peer.certificate_subject;
  if (!subject.empty()) add_id("x509", subject, subject);
}

// --- Calls ---------------------------------------------------------------------------------------

template <class Call>
kj::Promise<void> Session::send(Called<Call>& called, std::uint32_t deadline_ms) {
  called.params().setDeadlineMs(deadline_ms);
  return login_->send(called);
}

template <class Call, class Attempt>
rpc::Task<void> Session::call(Needs needs, Attempt attempt, Called<Call>& out) {
  // Only closing the connection could report a timeout. That would end the renewals, and resuming
  // the session needs a commit too. So a request waits for as long as its connection lasts.
  const auto next_deadline = [this] {
    return established_ && !closing_ ? Instant::max() : shared_.now() + patience();
  };
  Instant deadline = next_deadline();
  Instant broken_since = Instant::max();
  bool doubted = false;
  for (Backoff backoff = kResendBackoff;;) {
    bool abandoned = false;
    kj::Promise<void> answered = attempt(shared_.deadline_ms(deadline));
    // A call that was forwarded to a frozen leader would otherwise wait for its deadline.
    if (needs == Needs::kLeader) {
      answered = answered.exclusiveJoin(
          shared_.endpoint.leader_changed().then([&abandoned] { abandoned = true; }));
    }
    co_await kj::mv(answered);
    out.status = Status::success();
    if (!abandoned && !out.results().hasFailure()) co_return;

    Error error = make_error(ErrorCode::kNotLeader, "the leader has changed");
    error.outcome = Outcome::kUnknown;
    if (!abandoned) error = decode(out.results().getFailure());
    doubted = doubted || error.outcome != Outcome::kNotApplied;
    if (doubted) error.outcome = Outcome::kUnknown;
    out.status = error;
    if (needs == Needs::kThisMember && !feed_->status().ok()) co_return;
    // These clients have no code for "retry", so they wait for their rate without a limit.
    const bool waited = co_await frontend::await_quota(shared_, error, Instant::max());
    if (waited) {
      deadline = next_deadline();
      touch();  // a client that awaits a reply may send no pings, or they lie behind its requests
      continue;
    }
    if (!is_transient(error.code) || shared_.now() >= deadline) co_return;
    // Small renewals can pass a link that breaks at each attempt. Another member can serve it then.
    const bool broke =
        error.code == ErrorCode::kConnectionLost || error.code == ErrorCode::kUnreachable;
    broken_since = broke ? std::min(broken_since, shared_.now()) : Instant::max();
    if (broken_since <= shared_.now() - patience()) co_return;
    if (abandoned) continue;
    frontend::Retry retry(shared_, backoff.next(), deadline);
    co_await retry.pause();
  }
}

rpc::Task<void> Session::write(Called<DirectWrite>& called) {
  std::uint64_t end = sequence_;
  for (auto write : called.params().getWrites()) {
    write.setSession(granted_.session);
    write.setSequence(end++);
    write.setFirstOutstanding(sequence_);
  }
  if (end > sequence_end_) {
    called.status =
        make_error(ErrorCode::kReplyDiscarded, "the connection has used all its sequences");
    co_return;
  }
  auto attempt = [&](std::uint32_t deadline_ms) {
    if (may_be_applied(called.status)) doubted_end_ = std::max(doubted_end_, end);
    return send(called, deadline_ms);
  };
  co_await call(Needs::kLeader, attempt, called);
}

rpc::Task<void> Session::read(Called<DirectTreeRead>& called) {
  auto attempt = [this, &called](std::uint32_t deadline_ms) { return send(called, deadline_ms); };
  return call(Needs::kThisMember, attempt, called);
}

rpc::Task<Result<Revision>> Session::sync() {
  Called<DirectRead> called(kSmallCallBytes);
  called.params().initConsistency().setLinearizable();
  auto attempt = [&](std::uint32_t deadline_ms) { return send(called, deadline_ms); };
  co_await call(Needs::kLeader, attempt, called);
  if (!called.status.ok()) co_return called.status.error();
  co_return Revision(called.results().getHeader().getRevision());
}

rpc::Task<Result<Revision>> Session::close() {
  closing_ = true;
  feed_->follow_session({}, {});
  Called<DirectWrite> called(kSmallCallBytes);
  called.params().initWrites(1)[0].setLeaseRevoke(granted_.session);
  co_await write(called);
  if (!called.status.ok()) co_return called.status.error();
  // The session is gone for a resent revoke.
  const Status status = only_result(called);
  if (!status.ok() && status.error().code != ErrorCode::kSessionExpired) co_return status.error();
  co_return Revision(called.results().getResults()[0].getRevision());
}

std::size_t Session::operations_max() const {
  return login_->batcher().operations_max(limits::kCallOperationsMax);
}

// --- The handshake -------------------------------------------------------------------------------

rpc::Task<Status> Session::open(const Handshake& asked, std::function<bool()> has_left) {
  const Status usable = co_await check_member(asked.last_zxid);
  if (!usable.ok()) co_return usable;
  // Only a session that may hold a lock resumes beyond a quota on connections.
  const auto resumed =
      feed_->check_session(LeaseId(asked.session), hash_of(EVP_sha256(), asked.password));
  if (resumed && resumed->has_nodes) purpose_ = frontend::LoginFor::kHolder;
  const Result<frontend::LoginPtr> login = co_await logins_.log_in({}, purpose_);
  if (!login && login.error().code != ErrorCode::kUnauthenticated) co_return login.error();
  if (login) login_ = *login;

  const TreeLimits& allowed = shared_.request_limits.tree;
  granted_ = asked;
  granted_.timeout_ms = static_cast<std::int32_t>(std::min<std::int64_t>(
      std::max<std::int64_t>(asked.timeout_ms, allowed.session_timeout_min_ms),
      allowed.session_timeout_max_ms));
  is_new_ = asked.session == 0;
  may_use_default_ = feed_->has_default_user();
  bool awaits_password = login_ == nullptr || login_->needs_user() || may_use_default_;
  if (is_new_) {
    granted_.session = random_id(shared_.dependencies.random);
    granted_.password = random_secret(shared_.dependencies.random, kSessionPasswordBytes).view();
  } else {
    const Result<TreeFeed::SessionCheck> known = co_await check_password();
    if (!known) co_return known.error();
    if (has_left()) co_return left_handshake();
    may_use_default_ = may_use_default_ && known->is_usable;
    if (may_use_default_ && !known->is_imported) awaits_password = false;
  }
  if (!awaits_password) co_return co_await establish();
  if (is_new_) co_return Status::success();
  // The password follows the handshake's answer, which already tells the client that it is the
  // holder of its locks.
  renewed_at_ = boot_time();
  co_return co_await feed_->renew_by_secret(LeaseId(granted_.session), shared_.now() + patience());
}

rpc::Task<Status> Session::check_member(std::int64_t last_zxid) {
  const auto zxid = [this] {
    return static_cast<std::int64_t>(feed_->zxid_base() + feed_->revision().value());
  };
  if (last_zxid > zxid()) {
    const Status current = co_await feed_->catch_up();
    if (!current.ok()) co_return current;
  }
  if (last_zxid <= zxid()) co_return Status::success();
  co_return make_error(ErrorCode::kFutureRevision,
                       "it has seen zxid {:#x}, but this cluster is at {:#x}: restart the client",
                       last_zxid, zxid());
}

rpc::Task<Result<TreeFeed::SessionCheck>> Session::check_password() {
  const Status current = co_await feed_->catch_up();
  if (!current.ok()) co_return current.error();
  const LeaseId id(granted_.session);
  const auto found = feed_->check_session(id, hash_of(EVP_sha256(), granted_.password));
  if (!found) co_return make_error(ErrorCode::kSessionExpired, "there is no such session");
  granted_.timeout_ms = static_cast<std::int32_t>(found->ttl.count());
  attachments_ = found->attaches;
  // Until the login, the client must notice if the session ends.
  feed_->follow_session(id, Sequence(attachments_ << kAttachmentShift));
  co_return *found;
}

rpc::Task<Status> Session::establish() {
  const std::string hash = hash_of(EVP_sha256(), granted_.password);
  const std::uint64_t nonce = feed_->session_nonce();
  Called<DirectWrite> called(kSmallCallBytes);
  auto write = called.params().initWrites(1)[0];
  if (is_new_) {
    auto grant = write.initLeaseGrant();
    grant.setId(granted_.session);
    grant.setTtlMs(static_cast<std::uint64_t>(granted_.timeout_ms));
    grant.setNonce(nonce);
    grant.setSession(true);
    grant.setName(
        to_text(std::string(feed_->has_default_user() ? kDefaultSessionName : kSessionName)));
    grant.setHost(to_text(host_));
    grant.setPasswordHash(to_data(hash));
  } else {
    auto attach = write.initSessionAttach();
    attach.setSession(granted_.session);
    attach.setPasswordHash(to_data(hash));
    attach.setAttachments(attachments_);
  }
  Instant began;
  auto attempt = [&](std::uint32_t deadline_ms) {
    // A repeated grant does not renew the lease.
    if (!may_be_applied(called.status)) began = boot_time();
    return send(called, deadline_ms);
  };
  feed_->follow_session({}, {});
  co_await call(Needs::kLeader, attempt, called);
  if (Status status = only_result(called); !status.ok()) co_return status;

  renewed_at_ = began;
  const auto result = called.results().getResults()[0];
  if (!is_new_) sequence_ = result.getSessionAttach().getFirstSequence();
  sequence_end_ = ((sequence_ >> kAttachmentShift) + 1) << kAttachmentShift;
  feed_->follow_session(LeaseId(granted_.session), Sequence(sequence_));
  established_ = true;
  renewal_wanted_.notify();
  // Reads must show every write of the session's earlier connections that was applied.
  co_return co_await feed_->reached(Revision(result.getRevision()), shared_.now() + patience());
}

// --- Ids and logins ------------------------------------------------------------------------------

rpc::Task<Status> Session::authenticate(std::string_view scheme, Secret credentials) {
  const Error unacceptable = make_error(ErrorCode::kInvalidArgument, "its credentials are refused");
  if (scheme != "digest") {
    // The ids of the other schemes follow from the connection.
    const bool has_id =
        scheme != kUserScheme && std::ranges::contains(identities_, scheme, &Identity::scheme);
    co_return has_id ? Status::success() : Status(unacceptable);
  }
  const std::string_view text = credentials.view();
  const std::string_view user = text.substr(0, text.find(':'));
  if (!add_id("digest", fmt::format("{}:{}", user, to_base64(hash_of(EVP_sha1(), text))), user)) {
    co_return unacceptable;
  }
  const bool was_default = feed_->has_default_user();
  const bool is_logged_in = login_ != nullptr && login_->has_user() && !was_default;
  if (is_logged_in || user.size() == text.size()) co_return Status::success();

  const Result<frontend::LoginPtr> login = co_await logins_.log_in(text, purpose_);
  if (!login) {
    // The digest may be meant only for ACLs. But the client does not repeat one that could not be
    // checked, except on another connection.
    const bool may_go_on =
        (established_ && !was_default) || login.error().code == ErrorCode::kUnauthenticated;
    co_return may_go_on ? Status::success() : Status(login.error());
  }
  co_return co_await adopt(*login, was_default);
}

rpc::Task<Status> Session::finish_sasl(const TreeFeed::SaslReply& last) {
  identities_.push_back({kUserScheme, last.id});
  if (!last.has_user) co_return Status::success();
  const bool was_default = feed_->has_default_user();
  const Result<frontend::LoginPtr> login = co_await logins_.log_in({}, purpose_);
  if (!login) co_return login.error();
  co_return co_await adopt(*login, was_default);
}

// Continues the session with a new login.
rpc::Task<Status> Session::adopt(frontend::LoginPtr login, bool was_default) {
  keeping_token_.reset();
  login_ = std::move(login);
  keeping_token_ = login_->keep_alive();
  if (login_->needs_user()) co_return Status::success();
  if (!established_) co_return co_await establish();
  if (!was_default || feed_->has_default_user()) co_return Status::success();
  co_return co_await take_over();
}

// Attaches the session again, which passes it from the default user to the one who has logged in.
rpc::Task<Status> Session::take_over() {
  is_new_ = established_ = false;
  attachments_ = sequence_ >> kAttachmentShift;
  const Status status = co_await establish();
  if (status.ok() || status.error().code != ErrorCode::kSessionExpired) co_return status;
  closing_ = true;
  co_return make_error(ErrorCode::kInvalidArgument,
                       "it logged in late, and its user cannot take the session over from "
                       "zookeeper-default-user");
}

bool Session::add_id(std::string_view scheme, std::string_view id, std::string_view name) {
  if (!feed_->add_id(scheme, id)) return false;
  const bool is_listed = std::ranges::any_of(identities_, [&](const Identity& identity) {
    return identity.scheme == scheme && identity.name == name;
  });
  if (!is_listed) identities_.push_back({scheme, std::string(name)});
  return true;
}

rpc::Task<void> Session::log_out() {
  // The client would reconnect forever, and renew its ephemeral nodes each time.
  if (const Status& fed = feed_->status();
      !fed.ok() && fed.error().code == ErrorCode::kQuotaExceeded) {
    // After a failure, its next connection gets here again.
    [[maybe_unused]] const Result<Revision> closed = co_await close();
  }
  keeping_token_.reset();
  co_await logins_.release();
}

// --- Renewal -------------------------------------------------------------------------------------

rpc::Task<void> Session::keep_alive(std::function<void()> renewed,
                                    std::function<bool()> is_input_late) {
  kj::Timer& timer = shared_.timer();
  // Waits for the client's next packet, but for a second if its time is already up.
  const auto await_client = [&](kj::Duration left) {
    return renewal_wanted_.wait().exclusiveJoin(
        timer.afterDelay(left > 0 * kj::SECONDS ? left : 1 * kj::SECONDS));
  };
  const kj::TimePoint login_deadline = timer.now() + kLoginTimeout;
  while (!established_) {
    if (timer.now() >= login_deadline && !is_input_late()) {
      std::string why = "access control is on, and it did not log in";
      if (port_has_default_user_ && !feed_->has_default_user()) {
        why += "; zookeeper-default-user does not exist or is an administrator";
      }
      co_return shared_.warn_of_closing(host_, why);
    }
    co_await await_client(login_deadline - timer.now());
  }
  while (true) {
    while (!touched_ || closing_) co_await renewal_wanted_.wait();
    const Duration early = until_renewal();
    if (!urgent_ && early > Duration::zero()) {
      co_await renewal_wanted_.wait().exclusiveJoin(timer.afterDelay(to_kj(early)));
    }
    // Some clients ping only after T/3 without a reply. Others do not while they await one, and
    // need the rest of the lease to reconnect.
    while (is_silent()) {
      const Duration left = renewed_at_ + timeout() * 3 / 4 - boot_time();
      if (left <= Duration::zero() && !is_input_late()) {
        co_return shared_.warn_of_closing(host_, "it sent nothing for its session's timeout");
      }
      co_await await_client(to_kj(left));
    }
    const std::uint64_t end_before = sequence_end_;
    const Status status = co_await renew();
    // A renewal that overlaps take_over() may have been made as the wrong user.
    if (!status.ok() && !closing_ && established_ && sequence_end_ == end_before) co_return;
    renewed();
  }
}

rpc::Task<Status> Session::renew() {
  // A renewal that is not urgent may wait 100 ms, for which a short timeout has no room.
  const bool urgent = std::exchange(urgent_, false) || timeout() < seconds(2);
  touched_ = false;
  Instant began;
  Called<RenewalCall> called;
  auto attempt = [&](std::uint32_t) {
    began = boot_time();
    auto request = login_->services().getLease().renewRequest(capnp::MessageSize{8, 0});
    request.initIds(1).set(0, granted_.session);
    request.setUrgent(urgent);
    return request.send().then([&called](capnp::Response<schema::Lease::RenewResults>&& response) {
      called.response.emplace(kj::mv(response));
    });
  };
  // This call has no deadline of its own.
  auto renewing = call(Needs::kLeader, attempt, called).promise();
  auto waiting = shared_.timer().timeoutAfter(to_kj(patience()), kj::mv(renewing));
  // A reply or an event must not wait for the shared entry, so an urgent renewal replaces this one.
  if (!urgent) waiting = waiting.exclusiveJoin(urged_.wait());
  co_await kj::mv(waiting);
  if (!urgent && urgent_) co_return Status::success();
  const Status status = only_result(called);
  if (status.ok()) renewed_at_ = began;
  co_return status;
}

void Session::touch(bool urgent) {
  if (!established_) return;
  if (!touched_ || (urgent && !urgent_)) renewal_wanted_.notify();
  touched_ = true;
  urgent_ = urgent_ || urgent;
  if (urgent) urged_.notify();
}

void Session::end_silence() {
  if (is_silent()) renewal_wanted_.notify();
  silent_since_ = Instant::max();
}

bool Session::may_send() const {
  return (is_new_ && !established_) || closing_ || boot_time() - renewed_at_ <= patience();
}

}  // namespace coord::service::zookeeper
