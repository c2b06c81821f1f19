#include "tests/sim/network.h"

#include <capnp/message.h>

#include <algorithm>

#include "raft/base/check.h"
#include "raft/base/hash.h"
#include "raft/transport/codec.h"

namespace coord::sim {

Network::Copies Network::send(const raft::Message& message) {
  Link& link = links_[message.from.value()][message.to.value()];
  const Swarm& swarm = stage_.swarm;
  Prng& rng = stage_.network_rng;
  Copies copies{.copies = {}, .epoch = link.epoch};
  if (swarm.replay > 0 && rng.chance(swarm.replay, 1000)) {
    copies.add({stage_.now + seconds(1) + up_to(rng, seconds(30)), Arrival::kReplay});
  }
  copies.lost = (link.blocked && (!link.kind || *link.kind == message.body.index())) ||
                (swarm.loss > 0 && rng.chance(swarm.loss, 1000)) ||
                (swarm.link_capacity > 0 && link.in_flight >= swarm.link_capacity);
  if (copies.lost) return copies;
  Instant at = std::max(stage_.now, link.clogged_until) + delay();
  if (swarm.ordered) at = link.last_arrival = std::max(at, link.last_arrival);
  copies.add({at, Arrival::kOriginal});
  all_arrived_ = std::max(all_arrived_, at);
  ++link.in_flight;
  if (swarm.duplicate > 0 && rng.chance(swarm.duplicate, 1000)) {
    copies.add({at + delay(), Arrival::kDuplicate});
  }
  return copies;
}

bool Network::arrives(const Deliver& delivery) {
  Link& link = links_[delivery.from][delivery.to];
  if (delivery.arrival != Arrival::kOriginal) return !stage_.healed;
  --link.in_flight;
  if (delivery.epoch == link.epoch) return true;
  return delivery.epoch + 1 == link.epoch && stage_.now < link.previous_ends_at;
}

Instant Network::behind(std::uint64_t from, std::uint64_t to) const {
  return stage_.swarm.ordered ? std::max(stage_.now, links_[from][to].last_arrival) : stage_.now;
}

template <class Change>
void Network::for_links(std::uint64_t members, Change change) {
  for (std::uint64_t from = 1; from <= members; ++from) {
    for (std::uint64_t to = 1; to <= members; ++to) change(from, to, links_[from][to]);
  }
}

void Network::heal_partition() {
  for_links(kMembersMax - 1, [](auto, auto, Link& link) {
    link.blocked = false;
    link.kind.reset();
  });
}

void Network::stop_faults() {
  heal_partition();
  for_links(kMembersMax - 1,
            [&](auto, auto, Link& link) { link.clogged_until = link.last_arrival = stage_.now; });
  stage_.swarm.loss = stage_.swarm.duplicate = stage_.swarm.replay = 0;
  stage_.swarm.link_capacity = 0;
  stage_.swarm.delay_mean = std::min<Duration>(stage_.swarm.delay_mean, milliseconds(1));
}

void Network::partition(Prng& rng, std::uint64_t members, std::uint64_t favourite) {
  heal_partition();
  if (members < 2) return;
  // Separate statements: the evaluation order of arguments is unspecified.
  const std::uint64_t shape = rng.below(8);
  const std::uint64_t one = rng.between(1, members);
  const std::uint64_t other = rng.between(1, members);
  const bool one_way = rng.chance(1, 3);
  switch (shape) {
    case 0:
      return isolate(members, one, one_way);
    case 1:
    case 2:
      return isolate(members, favourite, one_way);
    case 3:
      return split(rng, members);
    case 4:
      return bridge(rng, members);
    case 5:
      return ring(members);
    case 6: {
      // One link in one direction, all messages or one kind of them.
      Link& link = links_[one][other];
      link.blocked = true;
      if (rng.chance(1, 2)) link.kind = rng.below(std::variant_size_v<raft::MessageBody>);
      return;
    }
    case 7: {
      // One kind of message is dropped on every link.
      const std::size_t kind = rng.below(std::variant_size_v<raft::MessageBody>);
      for_links(members, [&](auto, auto, Link& link) {
        link.blocked = true;
        link.kind = kind;
      });
      return;
    }
  }
}

// With `one_way`, the member can send but not receive.
void Network::isolate(std::uint64_t members, std::uint64_t isolated, bool one_way) {
  for_links(members, [&](std::uint64_t from, std::uint64_t to, Link& link) {
    if (to == isolated || (from == isolated && !one_way)) link.blocked = true;
  });
}

void Network::split(Prng& rng, std::uint64_t members) {
  std::array<bool, kMembersMax> side{};
  for (std::uint64_t member = 1; member <= members; ++member) side[member] = rng.chance(1, 2);
  const bool one_way = rng.chance(1, 3);
  for_links(members, [&](std::uint64_t from, std::uint64_t to, Link& link) {
    if (side[from] != side[to] && (!one_way || side[from])) link.blocked = true;
  });
}

// Two sides that cannot reach each other, and one member that reaches both.
void Network::bridge(Prng& rng, std::uint64_t members) {
  const std::uint64_t middle = rng.between(1, members);
  std::array<bool, kMembersMax> side{};
  for (std::uint64_t member = 1; member <= members; ++member) side[member] = rng.chance(1, 2);
  for_links(members, [&](std::uint64_t from, std::uint64_t to, Link& link) {
    if (from != middle && to != middle && side[from] != side[to]) link.blocked = true;
  });
}

// Each member reaches only its two neighbours.
void Network::ring(std::uint64_t members) {
  for_links(members, [&](std::uint64_t from, std::uint64_t to, Link& link) {
    const std::uint64_t distance = (from + members - to) % members;
    if (distance > 1 && distance < members - 1) link.blocked = true;
  });
}

void Network::separate(const std::array<bool, kMembersMax>& group) {
  for_links(kMembersMax - 1, [&](std::uint64_t from, std::uint64_t to, Link& link) {
    link.blocked = group[from] != group[to];
    link.kind.reset();
  });
}

void Network::deafen(std::uint64_t member, std::optional<std::uint64_t> sender) {
  for (std::uint64_t from = 1; from < kMembersMax; ++from) {
    if (!sender || *sender == from) links_[from][member].blocked = true;
  }
}

void Network::clog(std::uint64_t from, std::optional<std::uint64_t> to, Instant until) {
  for (std::uint64_t other = 1; other < kMembersMax; ++other) {
    if (to && *to != other) continue;
    Link& link = links_[from][other];
    link.clogged_until = std::max(link.clogged_until, until);
  }
}

void Network::reset(Prng& rng, std::uint64_t from, std::uint64_t to) {
  Link& link = links_[from][to];
  ++link.epoch;
  link.previous_ends_at =
      stage_.now + up_to(rng, std::max(link.last_arrival - stage_.now, Duration(0)));
  link.last_arrival = stage_.now;
}

Wire::Parcel Wire::pack(const raft::Message& message, Instant now) {
  Parcel parcel = static_cast<Parcel>(parcels_.size());
  if (free_.empty()) {
    parcels_.emplace_back();
  } else {
    parcel = free_.back();
    free_.pop_back();
  }
  const std::size_t words = raft::encoded_bytes(message) / sizeof(capnp::word) + 16;
  if (scratch_.size() < words) scratch_.resize(std::max<std::size_t>(words, 1024));
  capnp::MallocMessageBuilder builder(
      kj::arrayPtr(reinterpret_cast<capnp::word*>(scratch_.data()), words));
  raft::encode(message, builder.initRoot<schema::Message>());
  const auto segments = builder.getSegmentsForOutput();
  CHECK(segments.size() == 1, "a message of {} words in {} segments", words, segments.size());
  const auto* begin = reinterpret_cast<const std::uint64_t*>(segments[0].begin());
  parcels_[parcel].words.assign(begin, begin + segments[0].size());
  parcels_[parcel].packed_at = now;
  parcels_[parcel].copies = 0;
  return parcel;
}

raft::Message Wire::open(Parcel parcel) {
  const Slot& slot = parcels_[parcel];
  CHECK_GT(slot.copies, 0u);
  const kj::ArrayPtr<const capnp::word> segment(
      reinterpret_cast<const capnp::word*>(slot.words.data()), slot.words.size());
  capnp::SegmentArrayMessageReader reader(kj::arrayPtr(&segment, 1));
  raft::Message message = raft::decode(reader.getRoot<schema::Message>()).value();
  discard(parcel);
  return message;
}

void Wire::discard(Parcel parcel) {
  CHECK_GT(parcels_[parcel].copies, 0u);
  if (--parcels_[parcel].copies == 0) free_.push_back(parcel);
}

std::uint64_t Wire::hash(Parcel parcel) const {
  return hash64(std::as_bytes(std::span(parcels_[parcel].words)));
}

}  // namespace coord::sim
