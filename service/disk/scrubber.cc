#include "service/disk/scrubber.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <tuple>
#include <vector>

#include "service/directory/anchor.h"

namespace coord::service {

void Scrubber::poll(Instant now) {
  // Appends wait for the log's step, so it is small.
  constexpr std::size_t kLogStepBytes = 64 * limits::kKiB;
  if (stepping_ || now < next_step_at_) return;
  // Polls come on a tick, so the one that is a second after this may be slightly less late.
  next_step_at_ = std::chrono::floor<seconds>(now) + seconds(1);
  stepping_ = true;
  // A failed read of the log always stops the member.
  deps_.log.scrub(interval_ > milliseconds(0) && others_have_quorum() ? kLogStepBytes : 0);
  deps_.store.scrub_some(static_cast<std::uint64_t>(std::chrono::ceil<seconds>(interval_).count()),
                         [this](const Result<bool>& completed) { on_step(completed); });
}

bool Scrubber::others_have_quorum() const {
  const raft::CoreStatus core = deps_.node.status();
  const auto have_quorum = [&](const std::vector<MemberId>& voters) {
    const auto others = std::ranges::count_if(
        voters, [&](MemberId voter) { return voter != core.self && deps_.is_connected(voter); });
    return voters.empty() || static_cast<std::size_t>(others) > voters.size() / 2;
  };
  return have_quorum(core.configuration.voters) && have_quorum(core.configuration.outgoing);
}

void Scrubber::on_step(const Result<bool>& completed) {
  stepping_ = false;
  if (completed.ok()) {
    if (!*completed || !std::exchange(is_pass_clean_, true)) return;
    ++passes_;
    if (!warning_.empty()) spdlog::info("the scrub finds no damage any more");
    warning_.clear();
    if (std::exchange(has_drained_, false)) deps_.drain.undo();
    return;
  }
  if (others_have_quorum()) return deps_.store.report_damage(completed.error());
  is_pass_clean_ = false;
  if (!warning_.empty()) return;
  warning_ = fmt::format(
      "the state is damaged: {}. This member serves until a request needs that record, because "
      "there is no quorum without it. Bring the other members back, so that it can be rebuilt; or "
      "stop it, run coordctl snapshot recover FILE --data-dir DIR --salvage, and restore that file",
      with_given_paths(completed.error().message));
  spdlog::error("{}", warning_);
  has_drained_ =
      deps_.node.status().configuration.voters.size() > 1 && !deps_.drain.was_requested();
  if (has_drained_) std::ignore = deps_.drain.begin(Drain::Until::kUndone);
}

}  // namespace coord::service
