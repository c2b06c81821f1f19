// The past holds of locks and elections, for Lock.history.
//
// The history of a lock's mirror key gives the holds and their times, the same at every member. It
// does not say why a hold ended, and lists only the oldest holders. So each member remembers the
// rest from the entries that it has applied, in bounded memory.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "schema/coord.capnp.h"
#include "service/state/loss.h"
#include "service/state/state.h"
#include "service/upkeep/lost_holds.h"

namespace coord::service {

class HoldHistory final {
 public:
  static constexpr std::size_t kLossBytesMax = 8 * limits::kMiB;  // about 30,000 losses
  static constexpr std::size_t kUnlistedEndsMax = 100'000;

  HoldHistory(const State& state, const LostHolds& lost_holds)
      : state_(state), lost_holds_(lost_holds) {}

  // As in StateObserver.
  void before_loss(const Loss& loss);
  void before_unlisted_end(const LockName& name, const LockHolder& holder);
  void on_reloaded() { losses_after_ = unlisted_after_ = state_.revision(); }

  // Writes one page, which ends with the timer's slice. Returns how many changes were read.
  // Errors: kInvalidArgument (the cursor).
  Result<std::size_t> read(schema::Lock::HistoryParams::Reader params, const SliceTimer& timer,
                           schema::Lock::HistoryResults::Builder out) const;

 private:
  struct Hold {
    LockToken token;
    LeaseId lease;
    friend auto operator<=>(const Hold&, const Hold&) = default;
  };
  struct End {
    Hold hold;
    KeyVersion before;  // of the mirror key
    Revision revision;
    std::uint64_t time_ms;
    std::string author;
  };
  struct KnownLoss {
    const char* cause;
    std::string by, name, host, user;
    std::uint32_t pid;
    std::size_t bytes() const { return 256 + by.size() + name.size() + host.size() + user.size(); }
  };
  // The token is zero if the whole lease ended. The revision is the last one before the loss.
  using Losses = std::map<std::tuple<LeaseId, LockToken, Revision>, KnownLoss>;
  // The locks of a set share the revision, so a hash of the name is part of the key.
  using UnlistedEnds = std::map<std::pair<Revision, std::size_t>, Hold>;

  const char* cause_of(const Loss& loss) const;
  static std::vector<Hold> holds_in(const LockName& name, const KeyVersion& mirror);
  std::optional<Hold> ended_by(const LockName& name, const KeyVersion& before,
                               const KeyVersion& after) const;
  const KnownLoss* loss_of(const End& end) const;
  void describe(const End& end, schema::PastHold::Builder out) const;

  const State& state_;
  const LostHolds& lost_holds_;
  Losses losses_;
  std::deque<Losses::iterator> loss_order_;  // the oldest first
  std::size_t loss_bytes_ = 0;
  UnlistedEnds unlisted_;
  // These two records are complete for the holds that ended after these revisions.
  Revision losses_after_ = state_.revision();
  Revision unlisted_after_ = state_.revision();
};

}  // namespace coord::service
