// Messages in flight, encoded by the real codec. A message is encoded once, and each copy that
// arrives is decoded and validated as untrusted input.
#pragma once

#include <cstdint>
#include <vector>

#include "raft/core/message.h"

namespace coord::sim {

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

}  // namespace coord::sim
