// Describes who is in the way of a request for locks, for the messages of front ends and clients.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/date_time.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/codec.h"

namespace coord::schema {

// "vm:6866 (billing), since 2026-01-31T12:00:00Z, shared, session 7"
inline std::string describe_claim(LockHolder::Reader claim, LockInfo::Reader lock) {
  std::string text = printable(view(claim.getHost()));
  if (claim.getPid() != 0) text += ":" + std::to_string(claim.getPid());
  if (claim.getName().size() != 0) text += " (" + printable(view(claim.getName())) + ")";
  std::erase(text, '"');
  if (text.empty()) text = "an unnamed client";  // also once its session has ended
  text += ", since " + format_time(claim.getSinceMs());
  if (lock.getPermits() > 1) {
    text += ", " + std::to_string(claim.getTake()) + " of " + std::to_string(lock.getPermits()) +
            " permits";
  } else if (!lock.getLock().getElection()) {
    text += claim.getMode() == LockAcquire::Mode::SHARED ? ", shared" : ", exclusive";
  }
  if (claim.getNames() > 1) text += ", in a set of " + std::to_string(claim.getNames()) + " locks";
  return text + ", session " + std::to_string(claim.getLease());
}

// `the lock "a" is taken: held by CLAIM; queued ahead: CLAIM; 3 more ahead`, and so on for each
// lock of WriteResult.blockedBy. One line of printable text, which is empty if the list is.
inline std::string describe_blockers(capnp::List<LockInfo>::Reader locks) {
  std::string text;
  for (const auto lock : locks) {
    if (!text.empty()) text += "; ";
    text += lock.getLock().getElection() ? "the election " : "the lock ";
    text += printable(view(lock.getLock().getName())) + " is taken";
    std::string_view separator = ": ";
    const auto add = [&](const std::string& part) {
      text.append(separator).append(part);
      separator = "; ";
    };
    const auto add_omitted = [&](std::uint32_t all, std::uint32_t listed, const char* what) {
      if (all > listed) add(std::to_string(all - listed) + what);
    };
    for (const auto holder : lock.getHolders()) add("held by " + describe_claim(holder, lock));
    add_omitted(lock.getHolderCount(), lock.getHolders().size(), " more holding");
    for (const auto former : lock.getDelayed()) {
      add("delayed for another " + format_duration(milliseconds(former.getDelayMs())) + " after " +
          describe_claim(former, lock));
    }
    for (const auto waiter : lock.getWaiters())
      add("queued ahead: " + describe_claim(waiter, lock));
    add_omitted(lock.getWaiterCount(), lock.getWaiters().size(), " more ahead");
  }
  return text;
}

}  // namespace coord::schema
