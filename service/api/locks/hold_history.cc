#include "service/api/locks/hold_history.h"

#include <algorithm>
#include <sstream>
#include <utility>

#include "service/api/codec.h"
#include "service/state/command_reader.h"
#include "service/state/keys/keyspace.h"
#include "service/state/leases.h"

namespace coord::service {

void HoldHistory::before_loss(const Loss& loss) {
  if (!loss.group.empty() || loss.leases.claim_count(loss.lease) == 0) return;
  const char* const cause = cause_of(loss);
  if (cause == nullptr) return;
  const LeaseRecord lease = loss.leases.find(loss.lease).value_or(LeaseRecord());
  const auto [added, is_new] =
      losses_.try_emplace({loss.lease, loss.token, state_.revision()},
                          KnownLoss{cause, std::string(state_.origin().author), lease.name,
                                    lease.host, lease.owner, lease.pid});
  if (!is_new) return;  // a new lease with that id, which held nothing
  loss_order_.push_back(added);
  loss_bytes_ += added->second.bytes();
  while (loss_bytes_ > kLossBytesMax) {
    loss_bytes_ -= loss_order_.front()->second.bytes();
    losses_.erase(loss_order_.front());
    loss_order_.pop_front();
    // One loss can take many revisions, up to the next loss.
    losses_after_ = std::max(losses_after_, std::get<Revision>(loss_order_.front()->first));
  }
}

void HoldHistory::before_unlisted_end(const LockName& name, const LockHolder& holder) {
  unlisted_.try_emplace({state_.revision().next(), std::hash<std::string>()(name.name)},
                        Hold{holder.token, holder.lease});
  if (unlisted_.size() <= kUnlistedEndsMax) return;
  unlisted_after_ = std::max(unlisted_after_, unlisted_.begin()->first.first);
  unlisted_.erase(unlisted_.begin());
}

Result<std::size_t> HoldHistory::read(schema::Lock::HistoryParams::Reader params,
                                      const SliceTimer& timer,
                                      schema::Lock::HistoryResults::Builder out) const {
  const LockName name = decode(params.getLock());
  const auto key =
      std::string(name.election ? kElectionMirrorPrefix : kLockMirrorPrefix) + name.name;
  // A step compares two versions, so the next page starts with this page's last one.
  std::string cursor(view(params.getCursor()));
  auto newer = state_.history({.key = key, .limit = 1, .cursor = cursor});
  if (!newer) return newer.error();
  std::vector<End> ends;
  std::size_t changes = 0;
  std::size_t bytes = 0;
  while (!newer->cursor.empty()) {
    cursor = newer->cursor;
    auto older = state_.history({.key = key, .limit = 1, .cursor = cursor});
    const KeyVersion& after = newer->items.at(0);
    const KeyVersion& before = older->items.at(0);
    if (const auto hold = ended_by(name, before, after)) {
      ends.push_back({*hold, before, after.revision, after.time_ms, after.author});
      if (!name.election) ends.back().before.value.clear();
    } else if (!name.election && before.value == after.value && after.revision <= unlisted_after_) {
      out.setUnlisted(out.getUnlisted() + 1);
    }
    bytes += before.value.size();
    newer = std::move(older);
    if (++changes == limits::kHistoryItemsMax || bytes >= limits::kMiB || timer.is_over() ||
        (!ends.empty() && ends.size() == params.getLimit())) {
      break;
    }
  }
  if (!newer->cursor.empty()) out.setCursor(to_data(cursor));
  auto holds = out.initHolds(list_size(ends.size()));
  for (unsigned i = 0; i < holds.size(); ++i) describe(ends[i], holds[i]);
  if (state_.compacted() > state_.founded_at()) {
    // A restored cluster has no change until its first write.
    const std::uint64_t since_ms = state_.time_of(state_.compacted());
    out.setSinceMs(since_ms != 0 ? since_ms : state_.origin().time_ms);
  }
  return changes;
}

// Null for a release.
const char* HoldHistory::cause_of(const Loss& loss) const {
  if (loss.cause == Loss::Cause::kExpired) return "expired";
  const bool is_involuntary = lost_holds_.is_involuntary(loss);
  if (loss.cause != Loss::Cause::kRevoked) return is_involuntary ? "broken" : nullptr;
  if (is_involuntary) return "revoked";
  // Only a request in the lease's own session is certainly the holder's.
  return loss.by_session == loss.lease ? nullptr : "closed";
}

// In the order of their tokens.
std::vector<HoldHistory::Hold> HoldHistory::holds_in(const LockName& name,
                                                     const KeyVersion& mirror) {
  if (mirror.deleted) return {};
  if (name.election) return {{LockToken(mirror.create_revision.value()), mirror.lease}};
  std::vector<Hold> holds;
  std::istringstream lines(mirror.value);
  for (std::uint64_t token = 0, lease = 0; lines >> token >> lease;) {
    holds.push_back({LockToken(token), LeaseId(lease)});
  }
  return holds;
}

// A change of a mirror key ends at most one hold.
std::optional<HoldHistory::Hold> HoldHistory::ended_by(const LockName& name,
                                                       const KeyVersion& before,
                                                       const KeyVersion& after) const {
  const std::vector<Hold> held = holds_in(name, before);
  const auto gone = std::ranges::mismatch(held, holds_in(name, after)).in1;
  if (gone != held.end()) return *gone;
  const auto unlisted = unlisted_.find({after.revision, std::hash<std::string>()(name.name)});
  return unlisted == unlisted_.end() ? std::nullopt : std::optional(unlisted->second);
}

const HoldHistory::KnownLoss* HoldHistory::loss_of(const End& end) const {
  for (const LockToken token : {end.hold.token, LockToken()}) {
    const auto found =
        losses_.lower_bound({end.hold.lease, token, Revision(end.hold.token.value())});
    if (found != losses_.end() && found->first < std::tuple(end.hold.lease, token, end.revision)) {
      return &found->second;
    }
  }
  return nullptr;
}

void HoldHistory::describe(const End& end, schema::PastHold::Builder out) const {
  auto holder = out.initHolder();
  const Revision granted(end.hold.token.value());
  holder.setLease(end.hold.lease.value());
  holder.setToken(granted.value());
  holder.setSinceMs(granted == end.before.revision ? end.before.time_ms : state_.time_of(granted));
  out.setEndedMs(end.time_ms);
  out.setValue(to_data(end.before.value));
  const KnownLoss* const loss = loss_of(end);
  out.setBy(to_text(loss != nullptr ? loss->by : end.author));
  if (loss != nullptr) {
    out.setCause(loss->cause);
    holder.setName(to_text(loss->name));
    holder.setHost(to_text(loss->host));
    holder.setUser(to_text(loss->user));
    holder.setPid(loss->pid);
  } else if (end.author.empty() && end.time_ms != 0) {
    // Not "expired": a revocation that takes several entries has no author either.
    out.setCause("session-ended");
  } else {
    out.setCause(end.revision > losses_after_ ? "released" : "unknown");
  }
}

}  // namespace coord::service
