// The simulated network: decides whether, when and how often a message arrives. It sees only a
// message's kind, and stores no messages.
//
// A link is one direction between two members. An ordered link behaves like a connection: messages
// arrive in order, and a reset drops the tail of those in flight. An unordered link behaves like
// datagrams.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/core/message.h"
#include "tests/sim/stage.h"

namespace coord::sim {

// Messages in flight, encoded by the real codec. A message is encoded once, and each copy that
// arrives is decoded and validated as untrusted input.
class Wire {
 public:
  using Parcel = std::uint32_t;

  // The parcel is to be opened `copies` times.
  Parcel pack(const raft::Message& message, Instant now);
  void expect(Parcel parcel, std::uint32_t copies) { parcels_[parcel].copies += copies; }
  raft::Message open(Parcel parcel);
  // For a copy that does not arrive.
  void discard(Parcel parcel);

  Instant packed_at(Parcel parcel) const { return parcels_[parcel].packed_at; }
  // Of its content.
  std::uint64_t hash(Parcel parcel) const;

 private:
  struct Slot {
    std::vector<std::uint64_t> words;
    Instant packed_at{};
    std::uint32_t copies = 0;
  };

  std::vector<Slot> parcels_;
  std::vector<Parcel> free_;
  std::vector<std::uint64_t> scratch_;  // zeroed between uses, as MallocMessageBuilder requires
};

class Network {
 public:
  struct Copy {
    Instant at;
    Arrival arrival;
  };
  struct Copies {
    std::array<Copy, 3> copies;
    std::size_t count = 0;
    bool lost = false;  // the original is not among them
    std::uint16_t epoch = 0;

    void add(Copy copy) { copies[count++] = copy; }
  };

  explicit Network(Stage& stage) : stage_(stage) {}

  // When copies of a message that is sent now arrive.
  Copies send(const raft::Message& message);
  // A copy reaches its destination. Returns false if it is dropped, for example by a reset.
  bool arrives(const Deliver& delivery);

  bool connected(std::uint64_t from, std::uint64_t to) const {
    return !links_[from][to].blocked || links_[from][to].kind;
  }
  // A time after every message in flight on that link.
  Instant behind(std::uint64_t from, std::uint64_t to) const;
  // When everything sent so far will have arrived.
  Instant all_arrived() const { return all_arrived_; }
  Duration delay() { return stage_.about(stage_.network_rng, stage_.swarm.delay_mean); }

  // --- Called by the nemesis, with its own generator ---
  // Cuts some links, in one of several shapes; `favourite` is affected more often than others.
  void partition(Prng& rng, std::uint64_t members, std::uint64_t favourite);
  void heal_partition();
  // Delays new messages from the member until then; on one link only if `to` is given.
  void clog(std::uint64_t from, std::optional<std::uint64_t> to, Instant until);
  void reset(Prng& rng, std::uint64_t from, std::uint64_t to);
  // Drops messages to the member, from all others or from one. Its own messages still arrive.
  void deafen(std::uint64_t member, std::optional<std::uint64_t> sender);
  // Nothing passes between the two groups.
  void separate(const std::array<bool, kMembersMax>& group);
  // Stops all network faults.
  void stop_faults();

 private:
  struct Link {
    bool blocked = false;
    std::optional<std::size_t> kind;  // only messages of that kind, an index into MessageBody
    Instant last_arrival{};
    Instant clogged_until{};
    std::uint64_t in_flight = 0;
    std::uint16_t epoch = 0;     // counts resets
    Instant previous_ends_at{};  // messages sent before the last reset arrive only until then
  };

  template <class Change>
  void for_links(std::uint64_t members, Change change);
  void isolate(std::uint64_t members, std::uint64_t isolated, bool one_way);
  void split(Prng& rng, std::uint64_t members);
  void bridge(Prng& rng, std::uint64_t members);
  void ring(std::uint64_t members);

  Stage& stage_;
  std::array<std::array<Link, kMembersMax>, kMembersMax> links_{};  // [from][to]
  Instant all_arrived_{};
};

}  // namespace coord::sim
