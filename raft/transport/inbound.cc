#include "raft/transport/inbound.h"

#include <kj/debug.h>

#include <algorithm>
#include <utility>

#include "raft/transport/codec.h"
#include "raft/transport/protocol.h"
#include "schema/rpc/sync.h"

namespace coord::raft {

namespace {
// A reply that waits for the disk is usually ready within this time.
constexpr kj::Duration kCallOpenMax = 10 * kj::MILLISECONDS;
constexpr std::size_t kOpenCallsMax = limits::kInflightAppendsMax;
// The longest pause of a slow link, in silence timeouts.
constexpr int kSlowLinkTimeouts = 10;

Error stopping() {
  return make_error(ErrorCode::kShuttingDown, "this member is stopping");
}

Error blank() {
  return make_error(ErrorCode::kNoQuorum,
                    "it has no usable data, and waits for a place in a cluster: see its log");
}
}  // namespace

void InboundPeers::close() {
  open_ = false;
  reports_ = nullptr;
  for (InboundConnection* connection : connections_) connection->stop();
}

void InboundPeers::add(InboundConnection& connection) {
  connections_.push_back(&connection);
}

void InboundPeers::remove(InboundConnection& connection) {
  std::erase(connections_, &connection);
}

bool InboundPeers::reply(MemberId member, Channel channel, std::span<const Message> replies) {
  // A member dials its bulk connection second.
  const auto newest =
      std::find_if(connections_.rbegin(), connections_.rend(), [&](const InboundConnection* each) {
        return each->member() == member &&
               (channel == Channel::kBulk || each->channel() == channel);
      });
  return newest != connections_.rend() && (*newest)->reply(replies);
}

void InboundPeers::drop(MemberId member) {
  for (const InboundConnection* connection : connections_) {
    if (connection->member() == member) connection->drop();
  }
}

void InboundPeers::report_closed(MemberId member) {
  if (!open_) return;
  reports_->add(kj::evalLater([this, member] {
    if (handlers.closed) handlers.closed(member);
  }));
}

kj::Promise<void> PeerBootstrap::greet(GreetContext context) {
  return answer(context);
}

rpc::Task<void> PeerBootstrap::answer(GreetContext context) {
  const Status admitted = co_await admit(context.getParams().getGreeting());
  auto results = context.getResults();
  if (admitted.ok()) {
    connection_.handshake_done();
    const auto greeting = context.getParams().getGreeting();
    results.setSession(
        kj::heap<InboundConnection>(state_, connection_, MemberId(greeting.getFrom()),
                                    greeting.getBulk() ? Channel::kBulk : Channel::kControl));
    results.setIncarnation(state_->options.incarnation.value());
  } else {
    results.setFailure(admitted.error().message.c_str());
    results.setCode(static_cast<std::uint16_t>(admitted.error().code));
  }
}

rpc::Task<Status> PeerBootstrap::admit(schema::Greeting::Reader greeting) {
  if (Status checked = check(greeting); !checked.ok()) co_return checked;
  const MemberId from(greeting.getFrom());
  if (state_->handlers.verify_peer) {
    Status verified =
        co_await state_->handlers.verify_peer({from, Incarnation(greeting.getIncarnation())});
    if (!verified.ok()) co_return verified;
    if (!state_->open()) co_return stopping();
  }
  co_return state_->admission.admit(from, greeting.getAddress().cStr());
}

// Never accept messages meant for another cluster or member: addresses get reused, and
// configurations get copied.
Status PeerBootstrap::check(schema::Greeting::Reader greeting) const {
  if (!state_->open()) return stopping();
  const TransportOptions& options = state_->options;
  const MemberId from(greeting.getFrom());
  if (Status status = authenticate(std::nullopt); !status.ok()) return status;
  if (greeting.getProtocol() != kProtocol) {
    return make_error(ErrorCode::kUnsupported, "peer protocol version {} is not supported",
                      greeting.getProtocol());
  }
  if (greeting.getCluster() == 0) {
    // A blank peer's survey, which learns whether its certificate would be accepted.
    const Status status = authenticate(PeerClaim{from, greeting.getAddress().cStr()});
    return status.ok() ? Status(blank()) : status;
  }
  if (greeting.getCluster() != options.cluster.value()) {
    if (state_->handlers.dialled_by_other_cluster) {
      state_->handlers.dialled_by_other_cluster(ClusterId(greeting.getCluster()),
                                                greeting.getAddress().cStr());
    }
    if (options.cluster.is_zero()) return blank();
    return make_error(ErrorCode::kWrongCluster, "this is cluster {:016x}, not {:016x}",
                      options.cluster.value(), greeting.getCluster());
  }
  if (greeting.getTo() != options.self.value()) {
    return make_error(ErrorCode::kWrongMember, "this is member {}, not {}", options.self,
                      MemberId(greeting.getTo()));
  }
  if (from.is_zero() || from == options.self) {
    return make_error(ErrorCode::kWrongMember, "a peer cannot have member ID {}", from);
  }
  return authenticate(PeerClaim{from, greeting.getAddress().cStr()});
}

Status PeerBootstrap::authenticate(const std::optional<PeerClaim>& peer) const {
  if (!state_->handlers.authenticate) return {};
  return state_->handlers.authenticate(connection_.remote(), peer);
}

kj::Promise<void> PeerBootstrap::claim(ClaimContext context) {
  const auto respond = [](ClaimContext call, const Result<Place>& place) {
    auto results = call.getResults();
    if (place.ok()) {
      results.setCluster(place->cluster.value());
      results.setMember(place->member.value());
    } else {
      results.setFailure(place.error().message.c_str());
      results.setCode(static_cast<std::uint16_t>(place.error().code));
    }
  };
  Status status = state_->open() ? authenticate(std::nullopt) : Status(stopping());
  if (status.ok() && !state_->handlers.claim) status = blank();
  if (!status.ok()) {
    respond(context, status.error());
    return kj::READY_NOW;
  }
  connection_.handshake_done();  // a commit may take longer than a handshake
  const auto params = context.getParams();
  return state_->handlers.claim(params.getAddress().cStr(), Incarnation(params.getIncarnation()))
      .then([context, respond](Result<Place> place) { respond(context, place); });
}

kj::Promise<void> PeerBootstrap::identify(IdentifyContext context) {
  if (!state_->open() || !state_->handlers.identify) {
    return KJ_EXCEPTION(DISCONNECTED, "this member is stopping");
  }
  if (const Status status = authenticate(std::nullopt); !status.ok()) {
    return kj::Exception(kj::Exception::Type::FAILED, __FILE__, __LINE__,
                         kj::str(status.error().message.c_str()));
  }
  const Identification self = state_->handlers.identify();
  auto out = context.getResults().initIdentity();
  out.setCluster(self.cluster.value());
  out.setMember(self.member.value());
  out.setName(self.name.c_str());
  out.setIncarnation(self.incarnation.value());
  out.setEmpty(self.empty);
  out.setVersion(self.version.c_str());
  out.setClientAddress(self.client_address.c_str());
  out.setInitialCluster(self.initial_cluster.c_str());
  out.setLevel(self.feature_level);
  auto enrolment = out.initEnrolment();
  enrolment.setApplies(self.enrolment.applies);
  enrolment.setHolds(self.enrolment.holds.value());
  enrolment.setFounds(self.enrolment.founds.value());
  enrolment.setLeaderAddress(self.enrolment.leader_address.c_str());
  enrolment.setVacancies(self.enrolment.vacancies.c_str());
  enrolment.setProblem(self.enrolment.problem.c_str());
  if (state_->handlers.founding) {
    const FoundingStatus founding = state_->handlers.founding();
    out.setOrigin(founding.origin.value());
    out.setVote(founding.vote.value());
    out.setWaitsFor(founding.waits_for.c_str());
  }
  return kj::READY_NOW;
}

InboundConnection::~InboundConnection() noexcept {
  state_->remove(*this);
  // The end of a bulk connection may arrive behind its backlog, long after the member has
  // redialled.
  if (channel_ == Channel::kControl) state_->report_closed(member_);
}

kj::Promise<void> InboundConnection::deliver(DeliverContext context) {
  if (!state_->open()) return KJ_EXCEPTION(DISCONNECTED, "this member is stopping");
  const Status received =
      receive_all(context.getParams().getMessages(), member_, state_->options, state_->handlers);
  if (!received.ok()) {
    if (state_->handlers.invalid_input) state_->handlers.invalid_input(member_, received.error());
    return KJ_EXCEPTION(FAILED, received.error().message.c_str());
  }
  context.releaseParams();

  auto paf = kj::newPromiseAndFulfiller<void>();
  const std::uint64_t number = ++calls_started_;
  calls_.emplace(number, OpenCall{context, state_->timer.now(), kj::mv(paf.fulfiller)});
  if (calls_.size() > kOpenCallsMax) reply({});
  if (!closing_overdue_) {
    closing_overdue_ = true;
    closer_ = close_overdue();
  }
  return paf.promise.attach(kj::defer([this, number] { calls_.erase(number); }));
}

bool InboundConnection::reply(std::span<const Message> replies) {
  if (calls_.empty()) return false;
  OpenCall call = std::move(calls_.extract(calls_.begin()).mapped());
  if (!replies.empty()) {
    std::size_t bytes = 0;
    for (const Message& message : replies) bytes += encoded_bytes(message);
    auto results = call.context.getResults(capnp::MessageSize{bytes / sizeof(capnp::word) + 16, 0});
    encode(replies, results.initReplies(static_cast<unsigned>(replies.size())));
  }
  call.done->fulfill();
  if (calls_.empty()) {  // or each heartbeat would wake this member twice
    closer_ = nullptr;
    closing_overdue_ = false;
  }
  return true;
}

// Not every message has a reply, and the sender limits its unanswered calls. Checked periodically:
// in a stream of appends each reply answers the oldest call, so a timer for the oldest call would
// fire constantly.
rpc::Task<void> InboundConnection::close_overdue() {
  while (!calls_.empty()) {
    co_await state_->timer.afterDelay(call_open_max());
    const kj::TimePoint overdue = state_->timer.now() - call_open_max();
    while (!calls_.empty() && calls_.begin()->second.since <= overdue) reply({});
  }
  closing_overdue_ = false;
}

kj::Duration InboundConnection::call_open_max() const {
  if (!state_->open() || state_->admission.reaches(member_)) return kCallOpenMax;
  return to_kj(state_->options.silence_timeout / 4);
}

// On a slow link, a call can take longer to arrive than the caller's silence timeout: it is large,
// or it is behind forwarded writes, which are answered only when they commit. The caller would
// redial and lose them all. So input that gets no other response is acknowledged by a ping.
//
// Such a link may also deliver in bursts, so after a slow message the pings go on for a while. If
// the link is dead in both directions, they do not arrive.
rpc::Task<void> InboundConnection::ping_during_slow_calls() {
  const kj::Duration timeout = to_kj(state_->options.silence_timeout);
  std::optional<kj::TimePoint> last_burst;
  while (true) {
    const std::uint64_t sent_before = connection_.traffic().sent_bytes;
    co_await rpc::tick(state_->timer, timeout / 4);
    const kj::TimePoint now = state_->timer.now();
    const auto traffic = connection_.traffic();
    if (traffic.incomplete_since && now - *traffic.incomplete_since >= timeout / 8)
      last_burst = traffic.last_received;
    const bool only_receives =
        now - traffic.last_received < timeout / 8 && traffic.sent_bytes == sent_before;
    if (only_receives || (last_burst && now - *last_burst < kSlowLinkTimeouts * timeout))
      connection_.ping();
  }
}

kj::Promise<void> InboundConnection::service(ServiceContext context) {
  if (!state_->open() || !state_->handlers.service) {
    return KJ_EXCEPTION(UNIMPLEMENTED, "this member does not accept forwarded requests");
  }
  context.getResults().setService(state_->handlers.service());
  return kj::READY_NOW;
}

}  // namespace coord::raft
