#include "service/state/sessions.h"

#include <algorithm>
#include <string>
#include <type_traits>
#include <utility>

#include "raft/base/result.h"
#include "service/state/encoding.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kSessionsVersion = 1;
constexpr std::uint8_t kFingerprintsVersion = 2;

Error no_session(LeaseId id) {
  return make_error(ErrorCode::kSessionExpired, "there is no session {}", id);
}

}  // namespace

Sessions::Sessions(Tables& tables, TableWriter& writer, Digest& digest, const LeaseTable& leases)
    : tables_(tables), writer_(writer), digest_(digest), leases_(leases) {
  load();
}

Sessions::ReplyCache* Sessions::find(LeaseId id) {
  const auto known = sessions_.find(id);
  if (known != sessions_.end()) return &known->second;
  const auto lease = leases_.find(id);
  if (!lease || !lease->session) return nullptr;
  return &sessions_[id];
}

std::optional<WriteResult> Sessions::lookup(const RequestNumber& request, Revision now) {
  ReplyCache* session = find(request.session);
  if (session == nullptr) return WriteResult{now, no_session(request.session)};
  // No correct client sends a request that has no number or acknowledges its own reply.
  if (request.sequence.is_zero() || request.first_outstanding > request.sequence) {
    return WriteResult{
        now,
        make_error(ErrorCode::kInvalidArgument,
                   "request {} of session {} is inconsistent with first outstanding request {}",
                   request.sequence, request.session, request.first_outstanding)};
  }
  raise_floor(request.session, *session, request.first_outstanding);
  const auto reply = session->replies.find(request.sequence);
  if (reply != session->replies.end()) {
    const std::uint32_t first = reply->second.fingerprint;
    if (first == request.fingerprint || first == 0 || request.fingerprint == 0)
      return reply->second.result;
    return WriteResult{now, make_error(ErrorCode::kInvalidArgument,
                                       "session {} has used the number {} for another request",
                                       request.session, request.sequence)
                                .because(ErrorCause::kNumberReused)};
  }
  if (auto error = admit(*session, request)) return WriteResult{now, std::move(*error)};
  return std::nullopt;
}

std::optional<Error> Sessions::admit(ReplyCache& session, const RequestNumber& request) const {
  if (request.sequence < session.floor) {
    Error error =
        make_error(ErrorCode::kReplyDiscarded,
                   "request {} of session {} was acknowledged, and its reply has been discarded",
                   request.sequence, request.session);
    error.outcome = Outcome::kUnknown;
    return error;
  }
  if (session.replies.size() >= limits::kSessionRepliesMax ||
      session.bytes >= limits::kSessionReplyBytesMax) {
    return make_overload(ErrorCause::kSessionReplies, {},
                         "session {} has too many unacknowledged replies ({})", request.session,
                         session.replies.size());
  }
  return std::nullopt;
}

void Sessions::raise_floor(LeaseId id, ReplyCache& session, Sequence floor) {
  if (floor <= session.floor) return;
  session.floor = floor;
  while (!session.replies.empty() && session.replies.begin()->first < floor) {
    session.bytes -= session.replies.begin()->second.bytes;
    session.replies.erase(session.replies.begin());
  }
  mark_dirty(id, session);
}

bool Sessions::was_answered(LeaseId session, Sequence sequence) const {
  const auto found = sessions_.find(session);
  if (found == sessions_.end()) return false;
  return sequence < found->second.floor || found->second.replies.contains(sequence);
}

bool Sessions::was_overtaken(const RequestNumber& request) const {
  const auto& replies = sessions_.at(request.session).replies;
  return !replies.empty() && replies.rbegin()->first > request.sequence;
}

Sequence Sessions::attach(LeaseId id) {
  ReplyCache& session = *find(id);
  const Sequence last = session.replies.empty() ? session.floor : session.replies.rbegin()->first;
  // The margin is for writes in flight on a connection that has nearly used up its sequences.
  const std::uint64_t used = (last.value() + limits::kSessionRepliesMax) >> kAttachmentShift;
  raise_floor(id, session, Sequence((used + 1) << kAttachmentShift));
  digest_.mix(session.floor.value());
  return session.floor;
}

std::uint64_t Sessions::attachments(LeaseId session) const {
  const auto found = sessions_.find(session);
  return found == sessions_.end() ? 0 : found->second.floor.value() >> kAttachmentShift;
}

void Sessions::remember(const RequestNumber& request, const WriteResult& result) {
  const auto known = sessions_.find(request.session);
  if (known == sessions_.end()) return;
  ReplyCache& session = known->second;
  Reply reply{result, weight(result), request.fingerprint};
  session.bytes += reply.bytes;
  digest_.mix(request.session.value());
  digest_.mix(request.sequence.value());
  digest_.mix(reply.bytes);
  session.replies.insert_or_assign(session.replies.end(), request.sequence, std::move(reply));
  mark_dirty(request.session, session);
}

void Sessions::replace(LeaseId session, Sequence sequence, const WriteResult& result) {
  const auto known = sessions_.find(session);
  if (known == sessions_.end()) return;
  const auto reply = known->second.replies.find(sequence);
  if (reply == known->second.replies.end()) return;
  known->second.bytes -= reply->second.bytes;
  reply->second = {result, weight(result), reply->second.fingerprint};
  known->second.bytes += reply->second.bytes;
  digest_.mix(reply->second.bytes);
  mark_dirty(session, known->second);
}

void Sessions::mark_dirty(LeaseId id, ReplyCache& session) {
  if (std::exchange(session.dirty, true)) return;
  dirty_.push_back(id);
}

void Sessions::forget(LeaseId session) {
  sessions_.erase(session);
  writer_.erase(Table::kSessions, number_key(session.value()));
}

void Sessions::save() {
  std::string record;
  for (const LeaseId id : std::exchange(dirty_, {})) {
    const auto known = sessions_.find(id);
    // The session may have ended, or have been recreated and so be listed twice.
    if (known == sessions_.end() || !std::exchange(known->second.dirty, false)) continue;
    record.clear();
    Encoder out(record);
    const bool has_fingerprints = std::ranges::any_of(
        known->second.replies, [](const auto& reply) { return reply.second.fingerprint != 0; });
    out.u8(has_fingerprints ? kFingerprintsVersion : kSessionsVersion);
    out.u64(known->second.floor.value());
    out.u32(static_cast<std::uint32_t>(known->second.replies.size()));
    for (const auto& [sequence, reply] : known->second.replies) {
      out.u64(sequence.value());
      if (has_fingerprints) out.u32(reply.fingerprint);
      encode_result(reply.result, record);
    }
    tables_.put(Table::kSessions, number_key(id.value()), record);
  }
}

void Sessions::load() {
  const auto cursor = tables_.seek(Table::kSessions, {});
  for (; cursor->valid(); cursor->next()) {
    ReplyCache& session = sessions_[LeaseId(number_of_key(cursor->key()))];
    Decoder in(cursor->value());
    const std::uint8_t version = in.u8();
    bool readable = version == kSessionsVersion || version == kFingerprintsVersion;
    session.floor = Sequence(in.u64());
    for (std::uint32_t left = in.u32(); left > 0 && readable; --left) {
      const Sequence sequence(in.u64());
      const std::uint32_t fingerprint = version == kFingerprintsVersion ? in.u32() : 0;
      WriteResult result;
      readable = decode_result(in, result);
      const std::size_t bytes = weight(result);
      session.bytes += bytes;
      session.replies.emplace(sequence, Reply{std::move(result), bytes, fingerprint});
    }
    if (!readable || !in.complete()) unreadable_record(Table::kSessions, cursor->key());
  }
}

namespace {

// Each type is described once, by a function that visits its fields in order. The three archives
// below encode, decode and measure the fields.

class Writer {
 public:
  explicit Writer(std::string& out) : out_(out) {}
  bool u8(const std::uint8_t& n) { return out_.u8(n), true; }
  bool u32(const std::uint32_t& n) { return out_.u32(n), true; }
  bool u64(const std::uint64_t& n) { return out_.u64(n), true; }
  bool text(const std::string& s) { return out_.bytes(s), true; }
  bool message(const std::string& s) { return text(s); }

 private:
  Encoder out_;
};

class Reader {
 public:
  explicit Reader(Decoder& in) : in_(in) {}
  bool u8(std::uint8_t& n) { return n = in_.u8(), in_.ok(); }
  bool u32(std::uint32_t& n) { return n = in_.u32(), in_.ok(); }
  bool u64(std::uint64_t& n) { return n = in_.u64(), in_.ok(); }
  bool text(std::string& s) { return s = in_.bytes(), in_.ok(); }
  bool message(std::string& s) { return text(s); }

 private:
  Decoder& in_;
};

class SizeCounter {
 public:
  bool u8(const std::uint8_t&) { return add(1); }
  bool u32(const std::uint32_t&) { return add(4); }
  bool u64(const std::uint64_t&) { return add(8); }
  bool text(const std::string& s) { return add(32 + s.size()); }
  // A constant, because versions word their messages differently.
  bool message(const std::string&) { return add(128); }
  std::size_t total() const { return total_; }

 private:
  bool add(std::size_t n) { return total_ += n, true; }
  std::size_t total_ = 128;  // a map's node and the result itself
};

template <class A>
constexpr bool kReads = std::is_same_v<A, Reader>;

// Only a Reader modifies the fields.
template <class A, class T>
using Field = std::conditional_t<kReads<A>, T, const T>;

template <class A, class Id>
requires requires(Id id) {
  id.value();
}
bool visit_id(A& a, Id& id) {
  std::uint64_t n = id.value();
  if (!a.u64(n)) return false;
  if constexpr (kReads<A>) id = std::remove_const_t<Id>(n);
  return true;
}

template <class A>
bool visit_bool(A& a, Field<A, bool>& flag) {
  std::uint8_t n = flag ? 1 : 0;
  if (!a.u8(n)) return false;
  if constexpr (kReads<A>) flag = n == 1;
  return n <= 1;
}

template <class A>
bool visit_ms(A& a, Field<A, milliseconds>& duration) {
  auto n = static_cast<std::uint64_t>(duration.count());
  if (!a.u64(n)) return false;
  if constexpr (kReads<A>) duration = milliseconds(static_cast<milliseconds::rep>(n));
  return true;
}

template <class A>
bool visit(A& a, Field<A, KeyValue>& item) {
  // No version has this bit. So a key without a TTL is stored as it is below kKeyTtlLevel.
  constexpr std::uint64_t kHasTtl = std::uint64_t{1} << 63;
  std::uint64_t version = item.version | (item.remaining_ms != 0 ? kHasTtl : 0);
  const bool ok = a.text(item.key) && a.text(item.value) && visit_id(a, item.create_revision) &&
                  visit_id(a, item.mod_revision) && a.u64(version);
  if constexpr (kReads<A>) item.version = version & ~kHasTtl;
  return ok && ((version & kHasTtl) != 0 ? a.u64(item.remaining_ms) : visit_id(a, item.lease));
}

template <class A>
bool visit(A& a, Field<A, std::optional<KeyValue>>& item) {
  bool present = item.has_value();
  if (!visit_bool<A>(a, present)) return false;
  if constexpr (kReads<A>) {
    if (present) item.emplace();
  }
  return !present || visit<A>(a, *item);
}

template <class A, class List, class VisitItem>
bool visit_list(A& a, List& items, VisitItem&& visit_item) {
  auto size = static_cast<std::uint32_t>(items.size());
  if (!a.u32(size)) return false;
  if constexpr (kReads<A>) {
    // No resize() up front: a corrupt length must not cause a huge allocation.
    items.clear();
    for (std::uint32_t i = 0; i < size; ++i) {
      items.emplace_back();
      if (!visit_item(items.back())) return false;
    }
  } else {
    for (auto& item : items) {
      if (!visit_item(item)) return false;
    }
  }
  return true;
}

template <class A>
bool visit(A& a, Field<A, std::vector<KeyValue>>& items) {
  return visit_list(a, items, [&](auto& item) { return visit<A>(a, item); });
}

template <class A>
bool visit(A& a, Field<A, RangeResult>& range) {
  return visit<A>(a, range.items) && a.u64(range.count) && visit_bool<A>(a, range.more) &&
         a.text(range.cursor) && visit_id(a, range.revision);
}

template <class A>
bool visit(A& a, Field<A, PutResult>& result) {
  return visit<A>(a, result.previous);
}
template <class A>
bool visit(A& a, Field<A, DeleteResult>& result) {
  return a.u64(result.deleted) && visit<A>(a, result.previous);
}
template <class A>
bool visit(A& a, Field<A, CompareAndSwapResult>& result) {
  return visit_bool<A>(a, result.succeeded) && visit<A>(a, result.current);
}
template <class A>
bool visit(A& a, Field<A, LeaseGrantResult>& result) {
  return visit_id(a, result.id) && visit_ms<A>(a, result.ttl);
}
template <class A>
bool visit(A& a, Field<A, std::int64_t>& number) {
  auto n = static_cast<std::uint64_t>(number);
  if (!a.u64(n)) return false;
  if constexpr (kReads<A>) number = static_cast<std::int64_t>(n);
  return true;
}
template <class A>
bool visit(A& a, Field<A, std::string>& text) {
  return a.text(text);
}

// Results without fields.
template <class A, class T>
requires std::is_empty_v<T>
bool visit(A&, T&) {
  return true;
}

template <class A>
bool visit(A& a, Field<A, Granted>& granted) {
  return visit_id(a, granted.token);
}
template <class A>
bool visit(A& a, Field<A, Queued>& queued) {
  return a.u64(queued.ahead);
}

// The kind is the index in the variant, so new alternatives must be added at the end.
template <class A, std::size_t I = 0, class Variant>
bool visit_alternative(A& a, Variant& variant, std::size_t kind) {
  using Plain = std::remove_const_t<Variant>;
  if constexpr (I == std::variant_size_v<Plain>) {
    return false;
  } else {
    if (kind != I) return visit_alternative<A, I + 1>(a, variant, kind);
    if constexpr (kReads<A>) variant.template emplace<I>();
    return visit<A>(a, *std::get_if<I>(&variant));
  }
}
template <class A, class Variant>
bool visit_variant(A& a, Variant& variant) {
  auto kind = static_cast<std::uint8_t>(variant.index());
  return a.u8(kind) && visit_alternative<A>(a, variant, kind);
}

template <class A>
bool visit(A& a, Field<A, LockAcquireResult>& result) {
  return visit_variant(a, result.standing);
}
template <class A>
bool visit(A& a, Field<A, LockCancelResult>& result) {
  return visit_variant(a, result.standing);
}

template <class A>
bool visit(A& a, Field<A, Unfinished>& removal) {
  return a.u64(removal.number);
}

template <class A>
bool visit_int32(A& a, Field<A, std::int32_t>& number) {
  auto n = static_cast<std::uint32_t>(number);
  if (!a.u32(n)) return false;
  if constexpr (kReads<A>) number = static_cast<std::int32_t>(n);
  return true;
}
template <class A>
bool visit(A& a, Field<A, NodeStat>& stat) {
  return visit<A>(a, stat.czxid) && visit<A>(a, stat.mzxid) && visit<A>(a, stat.pzxid) &&
         visit<A>(a, stat.ctime_ms) && visit<A>(a, stat.mtime_ms) && visit_id(a, stat.owner) &&
         visit_int32<A>(a, stat.version) && visit_int32<A>(a, stat.cversion) &&
         visit_int32<A>(a, stat.aversion) && a.u32(stat.data_bytes) && a.u32(stat.children);
}
template <class A>
bool visit(A& a, Field<A, NodeResult>& result) {
  bool present = result.stat.has_value();
  if (!visit_bool<A>(a, present)) return false;
  if constexpr (kReads<A>) {
    if (present) result.stat.emplace();
  }
  return (!present || visit<A>(a, *result.stat)) && a.text(result.suffix);
}
template <class A>
bool visit(A& a, Field<A, TreeResult>& result) {
  auto error = static_cast<std::uint8_t>(result.error);
  if (!a.u8(error)) return false;
  if constexpr (kReads<A>) result.error = static_cast<NodeError>(error);
  return a.u32(result.failed) &&
         visit_list(a, result.results, [&](auto& item) { return visit<A>(a, item); });
}
template <class A>
bool visit(A& a, Field<A, JobCallResult>& result) {
  return visit_variant(a, result.standing) && a.text(result.run);
}
template <class A>
bool visit(A& a, Field<A, SessionAttachResult>& result) {
  return visit_id(a, result.first_sequence) && visit_ms<A>(a, result.ttl);
}

template <class A>
bool visit(A& a, Field<A, TxnResult>& result);

template <class A>
bool visit(A& a, Field<A, std::vector<TxnResult>>& results) {
  return visit_list(a, results, [&](auto& result) { return visit<A>(a, result); });
}
template <class A>
bool visit(A& a, Field<A, OperationResult>& result) {
  return visit_variant(a, result.value);
}
template <class A>
bool visit(A& a, Field<A, TxnResult>& result) {
  return visit_bool<A>(a, result.succeeded) && a.u32(result.failed_compare) &&
         visit<A>(a, result.met) && a.u64(result.met_count) &&
         visit_list(a, result.results, [&](auto& item) { return visit<A>(a, item); });
}

template <class A>
bool visit(A& a, Field<A, Error>& error) {
  auto code = static_cast<std::uint32_t>(error.code);
  auto outcome = static_cast<std::uint8_t>(error.outcome);
  if (!a.u32(code) || !a.u8(outcome)) return false;
  if constexpr (kReads<A>) {
    error.code = static_cast<ErrorCode>(code);
    error.outcome = static_cast<Outcome>(outcome);
  }
  return outcome <= static_cast<std::uint8_t>(Outcome::kUnknown) && a.message(error.message) &&
         visit_id(a, error.revision);
}

template <class A>
bool visit(A& a, Field<A, WriteResult>& result) {
  return visit_id(a, result.revision) && visit_variant(a, result.value);
}

}  // namespace

void encode_result(const WriteResult& result, std::string& out) {
  Writer writer(out);
  CHECK(visit<Writer>(writer, result), "a result cannot be written");
}

bool decode_result(Decoder& in, WriteResult& result) {
  Reader reader(in);
  return visit<Reader>(reader, result);
}

std::size_t weight(const WriteResult& result) {
  SizeCounter counter;
  visit<SizeCounter>(counter, result);
  return counter.total();
}

}  // namespace coord::service
