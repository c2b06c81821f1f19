#include "service/upkeep/lease_renewals.h"

#include <algorithm>
#include <map>
#include <utility>

#include "raft/base/check.h"
#include "schema/model.h"
#include "service/replica/clock.h"

namespace coord::service {

namespace {

// An urgent renewal may have waited at the gate already, so it must not wait out a slow commit too.
constexpr Duration kUrgentDelayMax = milliseconds(10);
// Between the barriers for one batch, which only a slow commit leaves time for.
constexpr Duration kBarrierPauseMin = milliseconds(100);
constexpr Duration kBarrierPauseMax = seconds(1);
constexpr Duration kNow(0);
constexpr Duration kNever = Duration::max();

// How long a renewal may be kept waiting for the sake of others.
Duration patience_of(milliseconds ttl) {
  return Duration(ttl) / 10;
}

Error not_found(LeaseId lease) {
  return make_error(ErrorCode::kLeaseNotFound, "there is no lease {}", lease);
}

Error left_behind(LeaseId lease) {
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "the renewal of lease {} must wait for a slow commit, but others in "
                           "this call cannot; repeat it without them",
                           lease);
  error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace

LeaseRenewals::LeaseRenewals(const LeaseSource& source, LeaderLog& log, kj::Timer& timer,
                             const LeaseKeeperOptions& options, LeaseDeadlines& deadlines)
    : source_(source),
      log_(log),
      timer_(timer),
      options_(options),
      deadlines_(deadlines),
      tasks_(*this) {}

kj::Promise<LeaseRenewals::Answer> LeaseRenewals::renew(std::vector<LeaseId> leases,
                                                        LeaseKeeper::Pace pace) {
  if (shut_down_) return Answer(shutting_down());
  if (leases.empty()) return Answer(std::vector<Renewal>());
  if (leases.size() > kRenewalsMax) {
    return Answer(make_error(ErrorCode::kTooManyOperations,
                             "{} renewals in one call, {} are allowed", leases.size(),
                             kRenewalsMax));
  }
  if (batch_.leases.size() + leases.size() > kRenewalsMax) send_batch();
  const bool urgent = pace == LeaseKeeper::Pace::kUrgent;
  const Instant now = from_kj(timer_.now());
  Instant due = now + (urgent ? kUrgentDelayMax : options_.batch_delay_max);
  for (const LeaseId lease : leases) {
    if (batch_.leases.insert(lease).second) deadlines_.hold(lease);
    if (const auto ttl = deadlines_.ttl(lease)) due = std::min(due, now + patience_of(*ttl));
  }
  auto paf = kj::newPromiseAndFulfiller<Answer>();
  batch_.calls.push_back({std::move(leases), kj::mv(paf.fulfiller)});
  auto send = [this, number = batch_.number] {
    if (batch_.number == number) send_batch();
  };
  const bool becomes_urgent = urgent && !batch_.urgent;
  if (becomes_urgent) batch_.urgent = true;
  if (becomes_urgent && in_flight_ == 0) {
    batch_.due = now;
    tasks_.add(kj::evalLast(std::move(send)));
  } else if (!batch_.due || due < *batch_.due) {
    batch_.due = due;
    tasks_.add(timer_.atTime(to_kj(due)).then(std::move(send)));
  }
  return kj::mv(paf.promise);
}

void LeaseRenewals::shut_down() {
  shut_down_ = true;
  Batch batch = take_batch();
  answer(batch, shutting_down());
}

void LeaseRenewals::hold_again() {
  for (const LeaseId lease : batch_.leases) deadlines_.hold(lease);
}

LeaseRenewals::Batch LeaseRenewals::take_batch() {
  Batch next{.number = batch_.number + 1};
  return std::exchange(batch_, std::move(next));
}

// --- The answer of the commit --------------------------------------------------------------------

rpc::Task<void> LeaseRenewals::commit(Batch batch) {
  const std::vector<LeaseId> leases(batch.leases.begin(), batch.leases.end());
  const Instant deadline = from_kj(timer_.now()) + options_.commit_timeout;
  auto appended = log_.append(encode_renew(leases, log_.stamp()), deadline);
  if (!appended.ok()) co_return answer(batch, appended.error());

  ++in_flight_;
  rpc::Task<void> answering = answer_early(batch, appended->term);
  auto result = co_await kj::mv(appended->outcome);
  --in_flight_;
  if (batch_.urgent && in_flight_ == 0) send_batch();
  // A long TTL's early answer can take longer than the commit's timeout.
  if (!result.ok() && result.error().code == ErrorCode::kDeadlineExceeded && log_.is_current()) {
    Duration longer(0);
    for (const LeaseId lease : leases) longer = std::max(longer, deadlines_.extra_wait(lease));
    co_await std::move(answering).promise().exclusiveJoin(timer_.afterDelay(to_kj(longer)));
  }
  if (result.ok() && result->failure) result = *std::move(result->failure);
  answer(batch, result);
}

void LeaseRenewals::answer(Batch& batch, const Result<CommandResults>& result) {
  std::map<LeaseId, Renewal> renewals;
  std::size_t i = 0;
  for (const LeaseId lease : batch.leases) {
    deadlines_.release(lease);
    if (!result.ok() || batch.calls.empty()) continue;
    const std::optional<milliseconds>& ttl = result->renewed.at(i++);
    renewals.emplace(lease, ttl ? Renewal(*ttl) : Renewal(not_found(lease)));
  }
  for (Call& call : std::exchange(batch.calls, {})) {
    if (!result.ok()) {
      call.answer->fulfill(result.error());
      continue;
    }
    std::vector<Renewal> own;
    own.reserve(call.leases.size());
    for (const LeaseId lease : call.leases) own.push_back(renewals.at(lease));
    call.answer->fulfill(std::move(own));
  }
}

// --- The early answer ----------------------------------------------------------------------------

rpc::Task<void> LeaseRenewals::answer_early(Batch& batch, Term term) {
  // The timer shows the start of a turn, which may be before a renewal was even sent. So the wait
  // counts from a later turn than the proposal's.
  std::optional<Instant> waiting_since;
  Duration pause = kBarrierPauseMin;
  while (true) {
    const bool is_current = log_.is_current();
    const Instant now = from_kj(timer_.now());
    const Confirmation confirmed{.clock = Instant(milliseconds(log_.stamp().clock_ms)),
                                 .waited = now - waiting_since.value_or(now)};
    const bool leads = co_await log_.confirm_leadership(term);
    if (!leads) co_return;
    if (is_current) {
      pause = kNever;
      for (Call& call : batch.calls) pause = std::min(pause, try_to_answer(call, confirmed));
      std::erase_if(batch.calls, [](Call& call) { return !call.answer->isWaiting(); });
      if (pause == kNever) co_return;
    }
    const Duration longest = waiting_since ? kBarrierPauseMax : kBarrierPauseMin;
    co_await timer_.afterDelay(to_kj(std::clamp(pause, kBarrierPauseMin, longest)));
    if (!waiting_since) waiting_since = from_kj(timer_.now());
  }
}

// Returns the time after which another barrier would help, or kNever.
Duration LeaseRenewals::try_to_answer(Call& call, const Confirmation& confirmed) {
  std::vector<Renewal> renewals;
  renewals.reserve(call.leases.size());
  Duration first = kNever;     // until one lease is safe
  Duration last = kNow;        // until all are
  Duration patience = kNever;  // until one lease can wait no longer for the others
  for (const LeaseId lease : call.leases) {
    const auto terms = source_.terms(lease);
    if (!terms) {
      renewals.emplace_back(not_found(lease));
      continue;
    }
    const Duration left = std::max(time_until_safe(lease, *terms, confirmed), -confirmed.waited);
    renewals.push_back(left <= kNow ? Renewal(terms->ttl) : Renewal(left_behind(lease)));
    // No further than a later leader would, or this one would report too much remaining time.
    if (left <= kNow) deadlines_.extend(lease, confirmed.clock - confirmed.waited);
    first = std::min(first, left);
    last = std::max(last, left);
    if (left != kNever) patience = std::min(patience, left + patience_of(terms->ttl));
  }
  if (last > kNow) {
    if (last <= patience) return last;
    if (patience > kNow) return first > kNow ? first : patience;
  }
  call.answer->fulfill(std::move(renewals));
  return kNever;
}

// A later leader that lacks the renewal keeps the lease for a TTL from `covered`. So the renewal is
// safe if it was sent before the clock can have reached that. Negative if it has been safe.
Duration LeaseRenewals::time_until_safe(LeaseId lease, const LeaseSource::Terms& terms,
                                        const Confirmation& confirmed) const {
  if (marked_.contains(lease)) return kNever;
  const Instant covered(LeaseTime::restart_limit(milliseconds(terms.renewed_clock_ms), terms.ttl));
  // One more, because the clock was rounded down.
  return confirmed.clock + milliseconds(1) - confirmed.waited - covered;
}

void LeaseRenewals::taskFailed(kj::Exception&& exception) {
  // The log's promises never reject, and timers do not fail.
  check_failed(__FILE__, __LINE__, "no task fails", exception.getDescription().cStr());
}

}  // namespace coord::service
