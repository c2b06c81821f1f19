#include "client/lib/deadlines.h"

#include "client/lib/pipeline.h"

namespace coord::internal {
namespace {

// Empty lists are dropped beyond this count, so that ever-changing timeouts cannot leak memory.
constexpr std::size_t kTimeoutListsMax = 256;

}  // namespace

void Deadlines::add(Request& request, milliseconds timeout) {
  if (lists_.size() >= kTimeoutListsMax) {
    std::erase_if(lists_, [](const auto& line) { return line.second.empty(); });
  }
  request.deadline = environment_.clock() + timeout;
  request.deadline_class = timeout;
  lists_[timeout].push_back(request);
  if (request.deadline < armed_) arm();
}

void Deadlines::remove(Request& request) {
  lists_[request.deadline_class].remove(request);
}

void Deadlines::arm() {
  Instant earliest = Instant::max();
  for (const auto& [timeout, line] : lists_) {
    if (!line.empty()) earliest = std::min(earliest, line.first()->deadline);
  }
  if (earliest >= armed_) return;
  armed_ = earliest;
  const Duration delay = std::max(Duration(0), earliest - environment_.clock());
  tasks_.add(environment_.timer.afterDelay(to_kj(delay)).then([this, earliest] {
    // Ignore this timer if an earlier one has superseded it.
    if (armed_ == earliest) expire_due();
  }));
}

void Deadlines::expire_due() {
  const Instant now = environment_.clock();
  armed_ = Instant::max();
  for (auto& [timeout, line] : lists_) {
    while (!line.empty() && line.first()->deadline <= now) {
      Request& request = *line.first();
      request.pipeline->expire(request);
    }
  }
  arm();
}

void Deadlines::taskFailed(kj::Exception&& exception) {
  CHECK(false, "a deadline failed: {}", exception.getDescription().cStr());
}

}  // namespace coord::internal
