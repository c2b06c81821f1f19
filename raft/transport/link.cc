#include "raft/transport/link.h"

#include <kj/debug.h>

#include <algorithm>
#include <utility>

#include "raft/transport/codec.h"
#include "raft/transport/protocol.h"
#include "raft/transport/transport.h"
#include "schema/rpc/sync.h"

namespace coord::raft {

namespace {

// While later entries are in flight, a commit index update waits this long to piggyback on another
// message. In such a stream of writes, the next append carries the commit index too.
constexpr kj::Duration kCommitUpdateDelay = 1 * kj::MILLISECONDS;

// Connecting to a name whose first addresses do not respond can take longer than the silence
// timeout of a fast network.
constexpr kj::Duration kConnectTimeoutMin = 1 * kj::SECONDS;

Duration first_redial_delay(const TransportOptions& options) {
  return std::min(options.redial_min, options.redial_max);
}

kj::Duration connect_timeout(const TransportOptions& options) {
  return std::max(to_kj(options.silence_timeout), kConnectTimeoutMin);
}

DialFailure unreachable_by(const kj::Exception& exception) {
  return {.error = make_error(ErrorCode::kUnreachable, "{}", reason_of(exception))};
}

// Replies are small, and must not wait behind this member's forwarded writes.
bool carries_data(const Message& message) {
  return std::holds_alternative<AppendRequest>(message.body) ||
         std::holds_alternative<SnapshotChunk>(message.body);
}

bool is_heartbeat(const Message& message) {
  return std::holds_alternative<Heartbeat>(message.body);
}

bool is_commit_update(const Message& message) {
  const auto* heartbeat = std::get_if<Heartbeat>(&message.body);
  return heartbeat != nullptr && heartbeat->round == Round{};
}

}  // namespace

Link::Link(kj::Network& network, kj::Timer& timer, const TransportOptions& options,
           const Transport::Handlers& handlers, MemberId peer, std::string address, Prng random)
    : network_(network),
      timer_(timer),
      options_(options),
      handlers_(handlers),
      peer_(peer),
      address_(std::move(address)),
      random_(random),
      backoff_(first_redial_delay(options), options.redial_max),
      redial_delay_(first_redial_delay(options)),
      calls_in_flight_(kj::heap<kj::TaskSet>(static_cast<kj::TaskSet::ErrorHandler&>(*this))),
      reports_(*this),
      dialling_(nullptr) {
  dialling_ = maintain_connection();
}

Link::~Link() noexcept {}

// ---------------------------------------------------------------------------------------------
// Connecting

rpc::Task<void> Link::maintain_connection() {
  while (true) {
    const std::optional<DialFailure> failure = co_await connect_once(address_);
    if (failure) failed(*failure);
    if (failure && !fallback_.empty()) {
      const std::optional<DialFailure> second = co_await connect_once(fallback_);
      if (second && second->found) fallback_.clear();  // another server has that address now
    }
    co_await timer_.afterDelay(jittered_delay()).exclusiveJoin(skip_backoff_.wait());
  }
}

void Link::redial_now() {
  reset_backoff();
  skip_backoff_.notify();
}

void Link::move_to(std::string address) {
  std::string previous = std::exchange(address_, std::move(address));
  // After two changes in a row, the peer is still where it was before the first.
  if (fallback_.empty() || fallback_ == address_) fallback_ = std::move(previous);
  redial_now();
}

void Link::fall_back_to(std::string address) {
  fallback_ = address == address_ ? std::string() : std::move(address);
}

void Link::failed(const DialFailure& failure) {
  redial_delay_ = backoff_.next();
  if (handlers_.dial_failed) handlers_.dial_failed(peer_, failure);
}

void Link::reset_backoff() {
  backoff_.reset();
  redial_delay_ = first_redial_delay(options_);
}

// Jitter keeps members that disconnect together from redialling together.
kj::Duration Link::jittered_delay() {
  const auto whole = static_cast<std::uint64_t>(std::max<Duration::rep>(redial_delay_.count(), 1));
  return to_kj(Duration(random_.between(whole / 2, whole)));
}

Link::Dialled Link::connect_once(std::string address) {
  kj::Own<kj::NetworkAddress> resolved;
  std::optional<DialFailure> unresolved;
  try {
    resolved = co_await resolve(network_, timer_, address, connect_timeout(options_));
  } catch (const kj::Exception& exception) {
    unresolved = unreachable_by(exception);
  }
  if (unresolved && (known_.get() == nullptr || address != known_address_)) co_return unresolved;
  if (unresolved) resolved = known_->clone();
  std::optional<DialFailure> failure;
  try {
    if (unresolved) {
      // Another server may have that address by now, and would take a greeting for a claim on it.
      auto stream = co_await timer_.timeoutAfter(connect_timeout(options_), resolved->connect());
      auto asked = rpc::Connection::client(kj::mv(stream), timer_, connection_options(options_));
      const Result<Identification> found =
          co_await timer_.timeoutAfter(connect_timeout(options_), identify(*asked).promise());
      if (!found.ok() || found->cluster != options_.cluster || found->member != peer_) {
        known_ = nullptr;
        co_return unresolved;
      }
    }
    failure = co_await run_connections(std::move(address), *resolved);
  } catch (const kj::Exception& exception) {
    failure = unreachable_by(exception);
  }
  // The peer may have moved, so the lookup is to blame.
  if (failure && unresolved) co_return unresolved;
  co_return failure;
}

Link::Dialled Link::run_connections(std::string address, kj::NetworkAddress& resolved) {
  Session control;
  Session bulk;
  std::optional<DialFailure> failure = co_await open(control, Channel::kControl, address, resolved);
  if (!failure) failure = co_await open(bulk, Channel::kBulk, address, resolved);
  if (failure) co_return failure;
  if (address == address_) fallback_.clear();
  known_address_ = address;
  known_ = resolved.clone();
  reset_backoff();

  bool closed_by_peer = false;
  const auto until_over = [&](Session& session) {
    return session.connection->on_disconnect()
        .then([&closed_by_peer] { closed_by_peer = true; })
        .exclusiveJoin(until_silent(session));
  };
  {
    control_ = &control;
    bulk_ = &bulk;
    KJ_DEFER(down());
    if (handlers_.handshake_done) handlers_.handshake_done(peer_);
    auto over = until_over(control).exclusiveJoin(until_moved(address));
    over = over.exclusiveJoin(until_over(bulk));
    co_await kj::mv(over);
  }
  if (closed_by_peer && handlers_.closed) handlers_.closed(peer_);
  co_return std::nullopt;
}

Link::Dialled Link::open(Session& session, Channel channel, std::string address,
                         kj::NetworkAddress& resolved) {
  auto stream = co_await timer_.timeoutAfter(connect_timeout(options_), resolved.connect());
  if (Status status = authenticate(*stream, {peer_, address}, handlers_); !status.ok()) {
    DialFailure failure;
    failure.error = status.error();
    co_return failure;
  }
  rpc::ConnectionOptions options = connection_options(options_);
  // until_silent() detects a peer that does not read. The kernel's buffers hide a slow one's reads.
  options.messages.stall_timeout = std::chrono::hours(1);
  session.connection = rpc::Connection::client(kj::mv(stream), timer_, options);
  const Status greeted = co_await timer_.timeoutAfter(
      to_kj(options_.silence_timeout), handshake(session, channel, address).promise());
  if (greeted.ok()) co_return std::nullopt;
  DialFailure failure;
  failure.error = greeted.error();
  failure.found = co_await identify_responder(*session.connection, failure.error);
  co_return failure;
}

rpc::Task<Status> Link::handshake(Session& session, Channel channel, std::string address) {
  auto request = session.connection->bootstrap().castAs<schema::Peer>().greetRequest();
  introduce(options_, options_.cluster, peer_, request.initGreeting());
  request.getGreeting().setBulk(channel == Channel::kBulk);
  auto response = co_await request.send();
  if (!response.hasSession()) {
    Error error;
    error.code = static_cast<ErrorCode>(response.getCode());
    error.message = response.getFailure().cStr();
    if (handlers_.refused && address == address_) handlers_.refused(peer_, error);
    co_return error;
  }
  if (handlers_.verify_peer) {
    const Status verified =
        co_await handlers_.verify_peer({peer_, Incarnation(response.getIncarnation())});
    if (!verified.ok()) co_return verified.error();
  }
  session.peer = response.getSession();
  session.service = session.peer.serviceRequest().send().getService();
  session.last_response = timer_.now();
  co_return Status::success();
}

// For diagnostics: if the wrong cluster or member answered, asks for its identity.
rpc::Task<std::optional<Identification>> Link::identify_responder(rpc::Connection& connection,
                                                                  const Error& refusal) {
  if (refusal.code != ErrorCode::kWrongCluster && refusal.code != ErrorCode::kWrongMember) {
    co_return std::nullopt;
  }
  try {
    auto found = co_await timer_.timeoutAfter(to_kj(options_.silence_timeout),
                                              identify(connection).promise());
    if (found.ok()) co_return std::move(found).value();
  } catch (const kj::Exception&) {
    // Report the refusal without an identity.
  }
  co_return std::nullopt;
}

rpc::Task<void> Link::until_silent(Session& session) {
  const auto timeout = to_kj(options_.silence_timeout);
  while (true) {
    // Clients wait for two of these timeouts if a link loses large packets, so look more often.
    const bool is_overdue = session.calls > 0 && timer_.now() - session.last_response > timeout / 2;
    co_await rpc::tick(timer_, timeout / (is_overdue ? 16 : 4));
    // If this process was itself stalled, responses may be waiting: process them first.
    co_await kj::evalLast([] {});
    const kj::Duration silence = timer_.now() - session.last_response;
    const bool pinged = timer_.now() - session.connection->last_received() <= timeout;
    if (session.calls > 0 && silence > timeout && !pinged) co_return;
    // A follower sends its leader only replies, on the leader's own calls, and forwarded requests,
    // which may take long. So probe an idle connection with an empty call. The timeout starts only
    // with the probe, so the connection that a lost large packet blocks gets one in each round.
    const kj::Duration idle_max = timeout / (&session == bulk_ ? 8 : 2);
    if (session.calls == 0 && silence > idle_max) deliver(session, {}, 0);
  }
}

rpc::Task<void> Link::until_moved(std::string dialled) {
  while (true) {
    co_await rpc::tick(timer_, to_kj(options_.redial_max));
    if (dialled == address_) continue;
    const Result<Identification> found =
        co_await identify(network_, timer_, address_, options_.silence_timeout);
    if (found.ok() && found->cluster == options_.cluster && found->member == peer_) co_return;
  }
}

void Link::down() {
  calls_in_flight_ = kj::heap<kj::TaskSet>(static_cast<kj::TaskSet::ErrorHandler&>(*this));
  if (control_->calls + bulk_->calls > 0) report_loss();
  control_ = bulk_ = nullptr;
  probing_ = false;
}

kj::Maybe<capnp::Capability::Client> Link::service(Channel channel) {
  if (!connected()) return nullptr;
  return (channel == Channel::kBulk ? bulk_ : control_)->service;
}

// Not with deliver(): the peer keeps such a call open for its replies.
void Link::probe() {
  if (!connected() || probing_) return;
  probing_ = true;
  calls_in_flight_->add(
      control_->peer.serviceRequest().send().ignoreResult().then([this, sent = timer_.now()] {
        probing_ = false;
        traffic_.round_trips.record(Duration((timer_.now() - sent) / kj::NANOSECONDS));
      }));
}

// ---------------------------------------------------------------------------------------------
// Sending

void Link::gather(Message message) {
  if (const auto* append = std::get_if<AppendRequest>(&message.body))
    last_appended_ = append->previous.index + append->entries.size();
  gathered_.push_back(std::move(message));
}

void Link::send_gathered() {
  if (gathered_.empty()) return;
  const auto may_wait = [this](const Message& message) {
    return is_commit_update(message) && std::get<Heartbeat>(message.body).commit < last_appended_;
  };
  if (!std::ranges::all_of(gathered_, may_wait)) {
    commit_update_timer_ = nullptr;
    commit_update_pending_ = false;
    return send_now();
  }
  // The newest update supersedes the others.
  gathered_.erase(gathered_.begin(), gathered_.end() - 1);
  if (commit_update_pending_) return;
  commit_update_pending_ = true;
  // After the delay, wait for the end of that turn, which may produce a message to piggyback on.
  commit_update_timer_ = timer_.afterDelay(kCommitUpdateDelay)
                             .then([this] { return timer_.afterDelay(0 * kj::NANOSECONDS); })
                             .then([this] {
                               commit_update_pending_ = false;
                               if (!gathered_.empty()) send_now();
                             })
                             .eagerlyEvaluate(nullptr);
}

void Link::send_now() {
  std::vector<Message> messages = std::exchange(gathered_, {});
  if (!connected()) return report_loss();
  if (std::ranges::none_of(messages, carries_data)) return send_on(*control_, messages);
  const auto bulk = std::stable_partition(
      messages.begin(), messages.end(),
      [](const Message& message) { return !carries_data(message) && !is_commit_update(message); });
  if (bulk != messages.begin()) send_on(*control_, {messages.begin(), bulk});
  send_on(*bulk_, {bulk, messages.end()});
}

void Link::send_on(Session& session, std::span<const Message> messages) {
  // Heartbeats pile up on a slow link. A reported loss would make the leader send all its appends
  // again.
  if (session.calls >= options_.outstanding_calls_max / 2 &&
      std::all_of(messages.begin(), messages.end(), is_heartbeat)) {
    return;
  }
  std::size_t begin = 0;
  while (begin < messages.size()) {
    std::size_t bytes = encoded_bytes(messages[begin]);
    std::size_t end = begin + 1;
    for (; end < messages.size(); ++end) {
      const std::size_t more = encoded_bytes(messages[end]);
      if (bytes + more > kCallBytes) break;
      bytes += more;
    }
    if (!has_room_for(session, bytes)) return report_loss();
    deliver(session, messages.subspan(begin, end - begin), bytes);
    begin = end;
  }
  // This peer can start while the next peer's messages are encoded.
  session.connection->flush();
}

bool Link::has_room_for(const Session& session, std::size_t bytes) const {
  if (bytes > message_bytes_max(options_)) return false;
  if (session.calls == 0) return true;
  return session.calls < options_.outstanding_calls_max &&
         session.bytes + bytes <= options_.outstanding_bytes_max;
}

void Link::deliver(Session& session, std::span<const Message> messages, std::size_t bytes) {
  std::size_t copied = bytes;
  for (const Message& message : messages) copied -= referred_bytes(message);
  auto request =
      session.peer.deliverRequest(capnp::MessageSize{copied / sizeof(capnp::word) + 32, 0});
  auto list = request.initMessages(static_cast<unsigned>(messages.size()));
  encode(messages, list);

  if (session.calls == 0) session.last_response = timer_.now();
  ++session.calls;
  session.bytes += bytes;
  traffic_.sent_bytes += bytes;
  calls_in_flight_->add(request.send().then(
      [this, &session, bytes](capnp::Response<schema::PeerSession::DeliverResults>&& response) {
        answered(session, bytes);
        receive_replies(response.getReplies());
      },
      [this, &session, bytes](kj::Exception&& exception) {
        // run_connections() handles a lost connection.
        if (exception.getType() == kj::Exception::Type::DISCONNECTED) return;
        answered(session, bytes);
        report_loss();
        if (handlers_.invalid_input) {
          handlers_.invalid_input(peer_, make_error(ErrorCode::kInvalidArgument, "{}",
                                                    exception.getDescription().cStr()));
        }
      }));
}

void Link::answered(Session& session, std::size_t bytes) {
  CHECK_GT(session.calls, 0u);
  --session.calls;
  session.bytes -= bytes;
  session.last_response = timer_.now();
}

void Link::receive_replies(capnp::List<schema::Message>::Reader replies) {
  const Status received = receive_all(replies, peer_, options_, handlers_);
  if (!received.ok() && handlers_.invalid_input) handlers_.invalid_input(peer_, received.error());
}

void Link::report_loss() {
  ++traffic_.send_failures;
  if (loss_reported_ || !handlers_.unreachable) return;
  loss_reported_ = true;
  reports_.add(kj::evalLater([this] {
    loss_reported_ = false;
    handlers_.unreachable(peer_);
  }));
}

}  // namespace coord::raft
