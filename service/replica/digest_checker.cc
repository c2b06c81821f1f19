#include "service/replica/digest_checker.h"

#include <utility>

#include "schema/rpc/sync.h"

namespace coord::service {

namespace {

using Digests = capnp::Response<schema::Forward::DigestsResults>;

kj::Duration interval() {
  return DigestChecker::kInterval.count() * kj::MILLISECONDS;
}

}  // namespace

DigestChecker::DigestChecker(const DigestHistory& history, kj::Timer& timer, Service service,
                             Handlers handlers)
    : history_(history),
      timer_(timer),
      service_(std::move(service)),
      handlers_(std::move(handlers)) {}

void DigestChecker::set_others(const std::vector<MemberId>& others) {
  const std::set<MemberId> now(others.begin(), others.end());
  std::erase_if(polls_, [&](const auto& entry) { return !now.contains(entry.first); });
  std::erase_if(different_, [&](MemberId other) { return !now.contains(other); });
  for (const MemberId other : now) {
    if (!polls_.contains(other)) polls_.emplace(other, poll(other));
  }
}

rpc::Task<void> DigestChecker::poll(MemberId other) {
  while (true) {
    co_await rpc::tick(timer_, interval());
    auto service = service_(other);
    KJ_IF_MAYBE (capability, service) {
      // A peer that is down is ignored.
      auto request = capability->castAs<schema::Forward>().digestsRequest();
      request.setFormat(kDigestFormat);
      co_await timer_.timeoutAfter(interval(), request.send())
          .then(
              [this, other](Digests&& answer) {
                if (answer.getFormat() != kDigestFormat) return;
                compare(other, answer.getDigests());
              },
              [](kj::Exception&&) {});
    }
  }
}

void DigestChecker::compare(MemberId other, capnp::List<schema::StateDigest>::Reader theirs) {
  // Compare at the latest common index: digests that diverge once stay different.
  for (unsigned i = theirs.size(); i-- > 0;) {
    const Index index(theirs[i].getIndex());
    const auto ours = history_.at(index);
    if (!ours) continue;
    if (*ours == theirs[i].getDigest()) {
      different_.erase(other);
      return;
    }
    different_.insert(other);
    const Error error =
        make_error(ErrorCode::kCorrupt,
                   "the state of this member differs from that of member {}: at entry {} their "
                   "digests are {:016x} and {:016x}",
                   other, index, *ours, theirs[i].getDigest());
    handlers_.differs(other, error);
    if (2 * different_.size() > polls_.size() + 1) handlers_.outvoted(error);
    return;
  }
}

}  // namespace coord::service
