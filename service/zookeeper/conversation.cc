#include "service/zookeeper/conversation.h"

#include <algorithm>
#include <initializer_list>
#include <utility>

#include "schema/codec.h"
#include "service/frontend/retry.h"

namespace coord::service::zookeeper {

namespace {

constexpr std::size_t kLengthBytes = 4;
// The services accept a call of this weight whatever the packet limit is.
constexpr std::size_t kBatchWeightMax = limits::kMiB;
// Input is read ahead for the batch in flight and the next one.
constexpr std::size_t kQueuedMax = 2 * limits::kCallOperationsMax;
constexpr std::size_t kQueuedBytesMax = 2 * kBatchWeightMax;
// The same while the budget has no room.
constexpr std::size_t kQueuedBytesShort = 16 * limits::kKiB;
// An idle connection keeps room for this many requests.
constexpr std::size_t kQueueKept = 16;
// With less input than this, frontend::Connection has read all that has arrived.
constexpr std::size_t kSmallInputBytes = 512;
// No call begins, and no event is encoded ahead of a reply, while more is unsent.
constexpr std::size_t kOutputBytesMax = frontend::MemoryBudget::kSmallBytes;
// Most replies fit, and then the output is allocated once.
constexpr std::size_t kSmallOutputBytes = 512;
// How long a password may take after the handshake. If the default user can serve the client, then
// also how long after the first request.
constexpr Duration kPasswordWait = seconds(1);
constexpr Duration kPasswordWaitShort = milliseconds(100);

template <class Results>
Revision newest_revision(Results results) {
  Revision newest;
  for (const auto result : results) newest = std::max(newest, Revision(result.getRevision()));
  return newest;
}

}  // namespace

Conversation::Conversation(Shared& shared, frontend::Connection& connection, const ClientPeer& peer)
    : shared_(shared),
      connection_(connection),
      feed_(peer.tree),
      session_(shared, peer),
      info_{.address = peer.address},
      reads_max_(limits::kCallOperationsMax) {
  feed_->on_change([this] {
    charge_output();
    changed_.notify();
  });
}

Conversation::~Conversation() noexcept {
  feed_->on_change(nullptr);
}

rpc::Task<void> Conversation::run(Handshake asked) {
  ++info_.traffic.packets_received;
  ++shared_.traffic.packets_received;
  // A client that has given up may have resumed its session elsewhere, and must keep it there.
  const bool is_new = asked.session == 0;
  auto abandoned = connection_.when_input_ends().then([this, is_new]() -> kj::Promise<Status> {
    if (is_new && !connection_.input().empty()) return kj::NEVER_DONE;
    return Status(left_handshake());
  });
  const auto has_left = [this] { return connection_.has_client_closed(); };
  const Status opened = co_await abandoned.exclusiveJoin(session_.open(asked, has_left).promise());
  if (!opened.ok() && opened.error().code != ErrorCode::kSessionExpired) {
    co_return shared_.warn_of_closing(info_.address, opened.error().message);
  }
  if (opened.ok() && !(session_.may_send() && feed_->status().ok())) co_return;
  const Handshake expired{.password = std::string(kSessionPasswordBytes, '\0'),
                          .has_read_only = asked.has_read_only};
  encode_handshake(output_, opened.ok() ? session_.granted() : expired);
  count_sent(1);
  if (!opened.ok()) co_return co_await connection_.write(output_);

  info_.session = session_.granted().session;
  info_.timeout = milliseconds(session_.granted().timeout_ms);
  info_.established_ms = shared_.endpoint.clock().wall_ms();
  info_.last_zxid = asked.last_zxid;
  const auto receiving = receive();
  const auto renewed = [this] {
    answer_pings();
    changed_.notify();
  };
  auto renewing = session_.keep_alive(renewed, [this] { return connection_.is_input_late(); });
  auto ending = send().promise().exclusiveJoin(std::move(renewing));
  ending = ending.exclusiveJoin(serve()).exclusiveJoin(monitor_waits());
  co_await kj::mv(ending);
  // A session that moves is routine.
  if (const Status& fed = feed_->status();
      !fed.ok() && fed.error().code != ErrorCode::kReplyDiscarded) {
    shared_.warn_of_closing(info_.address, fed.error().message);
  }
}

void Conversation::stop_receiving() {
  session_.begin_silence();
  receiving_ = false;
  changed_.notify();
}

ConnectionInfo Conversation::info() const {
  ConnectionInfo info = info_;
  info.traffic.outstanding = outstanding();
  return info;
}

// --- Input ---------------------------------------------------------------------------------------

rpc::Task<void> Conversation::receive() {
  while (receiving_) {
    queue_requests();
    if (receiving_ && wants_input()) request_turn();
    release_input();
    if (has_waiting_request()) wait_began_.notify();
    if (!receiving_ || (connection_.input_ended() && wants_input())) break;
    if (sender_.is_waiting()) {
      co_await await_turn();
    } else if (wants_input()) {
      session_.begin_silence();
      co_await connection_.await_input();
      session_.end_silence();
    } else {
      co_await input_room_.wait();
    }
  }
  stop_receiving();
}

void Conversation::queue_requests() {
  const std::string_view input = connection_.input();
  const std::size_t packet_bytes_max = shared_.request_limits.tree.packet_bytes_max;
  std::uint64_t packets = 0;
  bool has_ping = false;
  while (queue_.size() + pings_ < kQueuedMax) {
    JuteReader in(input.substr(parsed_ - consumed_));
    const auto length = static_cast<std::uint32_t>(in.int32());
    if (length > packet_bytes_max) {
      shared_.warn_of_closing(
          info_.address, fmt::format("a packet has {} bytes, and zookeeper-max-packet-bytes is {}",
                                     length, packet_bytes_max));
      receiving_ = false;
    }
    const std::string_view packet = in.raw(length);
    if (!in.ok() || !receiving_) break;
    const std::optional<Request> request = parse_request(packet);
    if (!request) {
      receiving_ = false;
      break;
    }
    parsed_ += kLengthBytes + length;
    ++packets;
    frontend::RequestQueue::Turn turn = sender_.finish();
    if (request->kind == Request::Kind::kPing) {
      if (pings_++ == 0) first_ping_ = parsed_;
      has_ping = true;
    } else {
      queue_.push_back({*request, parsed_ - request->body.size(), std::move(turn)});
    }
  }
  // Part of a large packet shows too that the client is alive.
  if (!input.empty()) session_.touch(has_ping && session_.until_renewal() > Duration::zero());
  if (!session_.is_established()) answer_pings();
  if (packets > 0) last_received_ = shared_.now();
  info_.traffic.packets_received += packets;
  shared_.traffic.packets_received += packets;
  if (!queue_.empty()) changed_.notify();
}

bool Conversation::wants_input() const {
  const std::size_t bytes_max = shared_.memory.has_room() ? kQueuedBytesMax : kQueuedBytesShort;
  return queue_.size() + pings_ < kQueuedMax &&
         (queue_.empty() || connection_.input().size() < bytes_max || sender_.has_turn());
}

// For the incomplete packet, if it needs one.
void Conversation::request_turn() {
  const std::string_view start = connection_.input().substr(parsed_ - consumed_);
  if (start.size() < kLengthBytes) return;
  const auto length = static_cast<std::uint32_t>(JuteReader(start).int32());
  sender_.admit({.bytes = kLengthBytes + length, .received = start.size()});
}

// The client's pings lie behind its packet, so receive() must run now and then to request renewals.
rpc::Task<void> Conversation::await_turn() {
  // In a lane of stalled senders, this one has probably stalled too, and must not keep its session.
  if (sender_.blocked_for() > to_kj(info_.timeout) + frontend::MemoryBudget::kStallTime) {
    shared_.warn_of_closing(info_.address, "client-memory has no room for its request");
    co_return stop_receiving();
  }
  auto pause = shared_.timer().afterDelay(to_kj(session_.patience() / 4));
  pause = pause.exclusiveJoin(input_room_.wait());
  co_await kj::mv(pause);
}

void Conversation::release_input() {
  const std::uint64_t needed = queue_.empty() ? parsed_ : queue_.front().position;
  connection_.consume(needed - std::exchange(consumed_, needed));
  using WaitsFor = frontend::MemoryBudget::WaitsFor;
  const std::size_t bytes = sender_.is_waiting() ? parsed_ - consumed_ : connection_.input().size();
  connection_.request_memory().hold(bytes + queue_.size() * sizeof(Queued),
                                    queue_.empty() ? WaitsFor::kClient : WaitsFor::kMember);
}

// The result is valid until the next co_await or finish().
Request Conversation::queued(std::size_t index) const {
  Request request = queue_[index].request;
  request.body =
      connection_.input().substr(queue_[index].position - consumed_, request.body.size());
  return request;
}

// --- Requests ------------------------------------------------------------------------------------

rpc::Task<void> Conversation::serve() {
  bool goes_on = co_await await_password();
  while (goes_on && feed_->status().ok() && (receiving_ || !queue_.empty())) {
    // No call is in flight, so every reply that set a watch has been encoded.
    if (session_.may_send()) {
      queue_events(feed_->revision(), kOutputBytesMax);
    } else if (feed_->bytes() > 0 && shared_.now() - last_received_ < 2 * session_.patience()) {
      // Events postpone the pings of some clients. Renewing later would keep a frozen one's locks.
      session_.touch(/*urgent=*/true);
    }
    if (queue_.empty() || unsent_bytes() > kOutputBytesMax) {
      co_await changed_.wait();
      continue;
    }
    // Lets the rest of what this connection has received join the batch.
    if (connection_.input().size() >= kSmallInputBytes) co_await kj::evalLast([] {});
    batch_began_ = shared_.now();
    goes_on = co_await serve_next();
  }
  receiving_ = false;
  while (unsent_bytes() > 0) co_await changed_.wait();
}

// Some clients send the requests that were made while they were disconnected ahead of their
// password. So until the session has its user, passwords go first and other requests wait.
Conversation::Served Conversation::await_password() {
  const Duration wait = std::min(kPasswordWait, session_.patience() / 2);
  Instant deadline = shared_.now() + wait;
  for (std::size_t held = 0; !session_.is_established() && feed_->status().ok();) {
    batch_began_ = shared_.now();
    if (held == queue_.size()) {
      if (!receiving_ || !wants_input() || shared_.now() >= deadline) break;
      co_await changed_.wait().exclusiveJoin(shared_.timer().atTime(to_kj(deadline)));
    } else if (queue_[held].request.kind != Request::Kind::kAuth) {
      ++held;
      if (session_.may_use_default()) {
        deadline = std::min(deadline, shared_.now() + kPasswordWaitShort);
      }
    } else if (queue_[held].request.op == Op::kSasl) {
      const bool goes_on = co_await serve_sasl(held);
      if (!goes_on) co_return false;
      deadline = shared_.now() + wait;
    } else if (held == 0) {
      const bool goes_on = co_await serve_auth();
      if (!goes_on) co_return false;
    } else {
      const Status status = co_await authenticate(held++);
      if (!status.ok()) co_return false;
    }
  }
  if (session_.is_established() || !feed_->status().ok()) co_return true;
  // A password may lie behind a full queue. Unlike a refusal, closing makes the client retry.
  if (!session_.may_use_default()) co_return wants_input();
  const Status status = co_await session_.establish();
  if (!status.ok()) shared_.warn_of_closing(info_.address, status.error().message);
  co_return status.ok();
}

rpc::Task<Status> Conversation::authenticate(std::size_t index) {
  if (std::exchange(queue_[index].is_checked, true)) co_return Status::success();
  const AuthRequest auth = parse_auth(queued(index));
  auto authenticating = session_.authenticate(auth.scheme, Secret(auth.credentials));
  wipe(const_cast<char*>(auth.credentials.data()), auth.credentials.size());
  const Status status = co_await std::move(authenticating);
  if (!status.ok()) shared_.warn_of_closing(info_.address, status.error().message);
  co_return status;
}

Conversation::Served Conversation::serve_next() {
  using Kind = Request::Kind;
  const Kind kind = queue_.front().request.kind;
  if (!session_.is_established() && kind != Kind::kAuth && kind != Kind::kUnknown) {
    return answer_first(Code::kNoAuth);
  }
  switch (kind) {
    case Kind::kWrite:
      return serve_writes(next_batch());
    case Kind::kRead:
      return serve_reads(next_batch());
    case Kind::kSync:
      return serve_syncs();
    case Kind::kAuth:
      return queue_.front().request.op == Op::kSasl ? serve_sasl(0) : serve_auth();
    case Kind::kClose:
      return serve_close();
    case Kind::kWhoAmI:
      return answer_first(Code::kOk);
    case Kind::kReconfig:
      // Not ReconfigDisabled: kazoo 2.8 cannot decode that, and its call never returns.
      return answer_first(Code::kUnimplemented);
    case Kind::kMalformed:
      return answer_first(Code::kMarshallingError);
    case Kind::kTooLarge:
      return answer_first(Code::kBadArguments);
    case Kind::kPing:
    case Kind::kUnknown:
      break;
  }
  const Op op = queue_.front().request.op;
  shared_.warn_of_closing(info_.address,
                          fmt::format("operation {} is unknown", static_cast<int>(op)));
  return answer_first(Code::kUnimplemented);
}

// A batch has only the kinds that its first request's call can serve: a write's takes reads and
// syncs along, and a read's takes syncs.
std::size_t Conversation::next_batch() const {
  using Kind = Request::Kind;
  if (queue_.size() == 1) return 1;
  const Kind first = queue_.front().request.kind;
  std::size_t operations_max = session_.operations_max();
  if (first == Kind::kRead) operations_max = std::min(operations_max, reads_max_);
  const bool takes_reads = first == Kind::kWrite && shared_.memory.has_room();
  std::size_t batch = 0;
  std::size_t operations = 0;
  std::size_t weight = 0;
  for (std::size_t i = 0; i < queue_.size(); ++i) {
    const Queued& next = queue_[i];
    const Kind kind = next.request.kind;
    operations += std::max<std::size_t>(next.request.operations, 1);
    weight += next.request.weight;
    if (i > 0 && (operations > operations_max || weight > kBatchWeightMax)) break;
    const bool joins = kind == Kind::kSync ? next.position < synced_
                                           : kind == first || (kind == Kind::kRead && takes_reads);
    if (!joins || follows_ping(next) != follows_ping(queue_.front())) break;
    if (kind == first) batch = i + 1;
  }
  return batch;
}

Conversation::Share Conversation::share_of(Request::Kind kind, std::size_t batch) const {
  Share share;
  for (std::size_t i = 0; i < batch; ++i) {
    if (queue_[i].request.kind != kind) continue;
    ++share.count;
    share.weight += queue_[i].request.weight;
  }
  return share;
}

void Conversation::translate_reads(unsigned count, DirectTreeRead& call) const {
  std::size_t next = 0;
  for (auto read : call.params().initReads(count)) {
    while (queue_[next].request.kind != Request::Kind::kRead) ++next;
    translate(queued(next++), info_.session, read);
  }
}

// Shortens the batch to the last write before which all reads are held. Null if it has no reads.
std::unique_ptr<Conversation::Holding> Conversation::hold_reads(std::size_t& batch) {
  const Share reads = share_of(Request::Kind::kRead, batch);
  if (reads.count == 0) return nullptr;
  std::vector<HeldReads::Place> places;
  places.reserve(reads.count);
  HeldReads::Place place{.next_write = session_.next_sequence()};
  for (std::size_t i = 0; i < batch; ++i) {
    const Request& request = queue_[i].request;
    if (request.kind == Request::Kind::kRead) places.push_back(place);
    if (request.kind != Request::Kind::kWrite) continue;
    place = {.next_write = place.next_write.next(),
             .operations = place.operations + request.operations,
             .write_bytes_max = std::max(place.write_bytes_max, request.weight)};
  }
  auto holding = std::make_unique<Holding>(reads.weight);
  translate_reads(reads.count, holding->call);
  holding->reads = feed_->hold(holding->call.params().getReads().asReader(), std::move(places));
  std::size_t excess = reads.count - (holding->reads == nullptr ? 0 : holding->reads->size());
  while (excess > 0 || queue_[batch - 1].request.kind != Request::Kind::kWrite) {
    if (queue_[--batch].request.kind == Request::Kind::kRead) --excess;
  }
  return holding;
}

Conversation::Served Conversation::serve_writes(std::size_t batch) {
  // The reads stay held between the calls, because an earlier attempt may be applied at any time.
  const std::unique_ptr<Holding> holding = hold_reads(batch);
  while (true) {
    const Share writes = share_of(Request::Kind::kWrite, batch);
    Called<DirectWrite> called(writes.weight);
    std::size_t next = 0;
    for (auto write : called.params().initWrites(writes.count)) {
      while (queue_[next].request.kind != Request::Kind::kWrite) ++next;
      translate(queued(next++), write);
    }
    co_await session_.write(called);
    if (!called.status.ok()) {
      if (session_.is_in_doubt(0)) co_return false;
      co_return co_await refuse(batch, called.status.error());
    }
    const bool prepared = co_await prepare_replies(newest_revision(called.results().getResults()));
    if (!prepared) co_return false;
    const Status answered = answer_writes(called, holding.get(), batch);
    if (answered.ok()) co_return true;
    // The later writes were refused in the same way, and stay in the queue.
    const bool waited = co_await frontend::await_quota(shared_, answered.error(), Instant::max());
    if (!waited || !feed_->status().ok()) co_return false;
    if (holding == nullptr) co_return true;
  }
}

// Answers requests and takes them from the batch, up to a failure that the protocol cannot report.
Status Conversation::answer_writes(Called<DirectWrite>& called, Holding* holding,
                                   std::size_t& batch) {
  const auto results = called.results().getResults();
  Status status;
  unsigned writes = 0;
  std::size_t next = 0;
  for (; next < batch; next = answer_syncs(next + 1, batch)) {
    if (queue_[next].request.kind == Request::Kind::kRead) {
      const auto read = holding->reads->take();
      if (!read) {
        status = feed_->status();
        break;
      }
      answer_read(next, *read);
      continue;
    }
    const auto result = results[writes];
    const Request request = queued(next);
    if (result.isFailure()) {
      Error error = decode(result.getFailure());
      const std::optional<Code> refusal = code_of(error, session_.granted());
      // A leader refuses a write before it has applied all earlier attempts.
      if (!refusal || session_.is_in_doubt(writes)) {
        status = std::move(error);
        break;
      }
      const auto blame = feed_->blame(called.params().getWrites()[writes].asReader(), error.code);
      // A refusal's revision can be above those of the later reads, whose events must wait.
      Reply(output_, request, advance_to({}))
          .code(blame.node_exists ? Code::kNodeExists : *refusal, blame.position);
    } else {
      Reply(output_, request, advance_to(Revision(result.getRevision()))).written(result.getTree());
    }
    ++writes;
  }
  session_.acknowledge(writes);
  finish(next);
  batch -= next;
  return status;
}

Conversation::Served Conversation::serve_reads(std::size_t batch) {
  const Share reads = share_of(Request::Kind::kRead, batch);
  Called<DirectTreeRead> called(reads.weight);
  translate_reads(reads.count, called);
  co_await session_.read(called);
  if (!called.status.ok()) co_return co_await refuse(batch, called.status.error());
  const auto results = called.results().getResults();
  const bool prepared = co_await prepare_replies(newest_revision(results));
  if (!prepared) co_return false;
  std::size_t next = 0;
  for (const auto result : results) {
    answer_read(next, result);
    next = answer_syncs(next + 1, batch);
  }
  // Unanswered reads count for the client's rate, and are translated again.
  reads_max_ = next < batch ? 2 * next : std::max(reads_max_, 2 * next + 1);
  finish(next);
  co_return true;
}

Conversation::Served Conversation::serve_syncs() {
  if (queue_.front().position >= synced_) {
    synced_ = parsed_;
    const Result<Revision> revision = co_await session_.sync();
    if (!revision) co_return false;
    floor_ = std::max(floor_, *revision);
  }
  const bool prepared = co_await prepare_replies(floor_);
  if (!prepared) co_return false;
  finish(answer_syncs(0, next_batch()));
  co_return true;
}

Conversation::Served Conversation::serve_auth() {
  const Status status = co_await authenticate(0);
  if (!status.ok() && status.error().code != ErrorCode::kInvalidArgument) co_return false;
  co_return co_await answer_first(status.ok() ? Code::kOk : Code::kAuthFailed);
}

// The reply overtakes the requests that wait for the login, because the client must answer it.
Conversation::Served Conversation::serve_sasl(std::size_t index) {
  const Result<TreeFeed::SaslReply> answer = co_await feed_->answer_sasl(parse_sasl(queued(index)));
  Status status = answer ? Status::success() : Status(answer.error());
  // The exchange completes even if this fails, because only then does kazoo reconnect.
  if (answer && !answer->id.empty()) status = co_await session_.finish_sasl(*answer);
  if (!status.ok()) shared_.warn_of_closing(info_.address, status.error().message);
  if (!answer && answer.error().code != ErrorCode::kUnauthenticated) co_return false;
  const bool prepared = co_await prepare_replies({});
  if (!prepared) co_return false;
  const Request request = queued(index);
  Reply reply(output_, request, info_.last_zxid);
  answer ? reply.sasl(Code::kOk, answer->token) : reply.code(Code::kAuthFailed);
  const auto place = queue_.begin() + static_cast<std::ptrdiff_t>(index);
  std::rotate(queue_.begin(), place, place + 1);
  finish(1);
  co_return status.ok();
}

Conversation::Served Conversation::serve_close() {
  const Result<Revision> revision = co_await session_.close();
  if (!revision) co_return false;
  const bool prepared = co_await prepare_replies(*revision);
  if (!prepared) co_return false;
  advance_to(*revision);
  co_return co_await answer_first(Code::kOk);
}

// For a call that failed as a whole. Only a single request is certain to be the cause.
Conversation::Served Conversation::refuse(std::size_t batch, Error error) {
  const std::optional<Code> code = code_of(error, session_.granted());
  if (!code || batch > 1) co_return false;
  co_return co_await answer_first(*code);
}

// Answers the first request without a call.
Conversation::Served Conversation::answer_first(Code code) {
  const bool prepared = co_await prepare_replies({});
  if (!prepared) co_return false;
  const Request request = queued(0);
  Reply reply(output_, request, info_.last_zxid);
  const bool lists_ids = request.kind == Request::Kind::kWhoAmI && code == Code::kOk;
  lists_ids ? reply.identities(session_.identities()) : reply.code(code);
  finish(1);
  const bool is_last = request.kind == Request::Kind::kClose || code == Code::kAuthFailed ||
                       request.kind == Request::Kind::kUnknown;
  co_return !is_last;
}

// --- Replies and events --------------------------------------------------------------------------

// Waits until replies of revisions up to `newest` may be encoded, which must follow at once.
Conversation::Served Conversation::prepare_replies(Revision newest) {
  if (feed_->revision() < newest) {
    const Status reached = co_await feed_->reached(newest, Instant::max());
    if (!reached.ok()) co_return false;
  }
  while (feed_->status().ok() && (feed_->revision() < newest || !session_.may_send())) {
    if (feed_->revision() >= newest) session_.touch(/*urgent=*/true);
    co_await changed_.wait();
  }
  output_.reserve(kSmallOutputBytes);
  // Old C clients disconnect if a reply overtakes a ping.
  if (feed_->status().ok() && follows_ping(queue_.front())) queue_pongs();
  co_return feed_->status().ok();
}

void Conversation::queue_events(Revision up_to, std::size_t bytes_max) {
  std::uint64_t count = 0;
  for (; unsent_bytes() <= bytes_max; ++count) {
    const std::optional<TreeEvent> event = feed_->take(up_to);
    if (!event) break;
    floor_ = std::max(floor_, event->revision);
    encode_event(output_, *event, feed_->zxid_base());
  }
  if (count > 0) count_sent(count);
}

// Encodes the events that must precede a reply of this revision, and returns the reply's zxid.
std::int64_t Conversation::advance_to(Revision revision) {
  revision = std::max(revision, floor_);
  queue_events(revision);
  const auto zxid = static_cast<std::int64_t>(feed_->zxid_base() + revision.value());
  return info_.last_zxid = std::max(info_.last_zxid, zxid);
}

void Conversation::answer_read(std::size_t index, schema::TreeReadResult::Reader result) {
  const Request request = queued(index);
  Reply(output_, request, advance_to(Revision(result.getRevision()))).read(result);
}

// Answers the batch's consecutive syncs from `index` on, and returns the index after them.
std::size_t Conversation::answer_syncs(std::size_t index, std::size_t batch) {
  for (; index < batch && queue_[index].request.kind == Request::Kind::kSync; ++index) {
    const Request request = queued(index);
    Reply(output_, request, advance_to({})).synced();
  }
  return index;
}

// Call when the replies to the first `count` requests are encoded.
void Conversation::finish(std::size_t count) {
  if (count == 0) return;
  const Duration latency = shared_.now() - batch_began_;
  for (Traffic* traffic : {&info_.traffic, &shared_.traffic}) {
    traffic->latency_min =
        traffic->answered == 0 ? latency : std::min(traffic->latency_min, latency);
    traffic->latency_max = std::max(traffic->latency_max, latency);
    traffic->latency_last = latency;
    traffic->latency_total += latency * static_cast<std::int64_t>(count);
    traffic->answered += count;
  }
  info_.last_xid = queue_[count - 1].request.xid;
  info_.last_reply_ms = shared_.endpoint.clock().wall_ms();
  count_sent(count);
  queue_.erase(queue_.begin(), queue_.begin() + static_cast<std::ptrdiff_t>(count));
  if (queue_.empty() && queue_.capacity() > kQueueKept) queue_.shrink_to_fit();
  release_input();
  input_room_.notify();
}

// A client gives up a connection that stays silent. But it sends no pings while it sends requests,
// and its pings may lie unread behind those. So while a request waits, such a client gets pongs
// unasked. Returns if the wait has become pointless.
rpc::Task<void> Conversation::monitor_waits() {
  while (true) {
    while (!has_waiting_request()) co_await wait_began_.wait();
    co_await shared_.timer().afterDelay(to_kj(session_.patience() / 4));
    if (!has_waiting_request() || unsent_bytes() > 0) continue;
    const Instant now = shared_.now();
    if (!feed_->status().ok()) co_return;
    if (!receiving_ && now - batch_began_ >= session_.patience()) co_return;
    if (!receiving_ || now - last_sent_ < session_.patience() / 2) continue;
    const bool hides_pings = sender_.is_waiting() || !wants_input();
    if (hides_pings) session_.touch();
    // Any packet postpones kazoo's next ping, and a client that stays silent loses its session.
    if (!hides_pings && last_received_ < last_sent_) continue;
    pings_ = std::max<std::size_t>(pings_, 1);
    answer_pings();
  }
}

// Pings overtake the other requests, so that a slow one does not end the connection.
void Conversation::answer_pings() {
  if (pings_ == 0 || unsent_bytes() > kOutputBytesMax) return;
  if (!session_.may_send()) return session_.touch(/*urgent=*/true);
  queue_pongs();
}

void Conversation::queue_pongs() {
  for (std::size_t i = 0; i < pings_; ++i) encode_pong(output_, info_.last_zxid);
  count_sent(std::exchange(pings_, 0));
  input_room_.notify();
}

// --- Output --------------------------------------------------------------------------------------

rpc::Task<void> Conversation::send() {
  while (true) {
    while (output_.empty()) co_await has_output_.wait();
    // Lets the replies that need no further wait share the write, as after a sync.
    if (!queue_.empty()) co_await kj::evalLast([] {});
    const std::string sending = std::exchange(output_, {});
    sending_bytes_ = sending.size();
    charge_output();
    co_await connection_.write({}, sending);
    const bool was_full = unsent_bytes() > kOutputBytesMax;
    sending_bytes_ = 0;
    if (was_full && pings_ > 0) session_.touch(/*urgent=*/true);
    if (was_full || !receiving_) changed_.notify();
  }
}

void Conversation::count_sent(std::uint64_t packets) {
  last_sent_ = shared_.now();
  info_.traffic.packets_sent += packets;
  shared_.traffic.packets_sent += packets;
  charge_output();
  has_output_.notify();
}

}  // namespace coord::service::zookeeper
