// Estimates how many records applying a write will read, so that the leader can keep expensive
// entries apart in the log (service/replica/scheduler.h). A malformed write throws.
#pragma once

#include <cstddef>

#include "schema/coord.capnp.h"
#include "service/state/state.h"

namespace coord::service {

// Whether the write reads, counts or deletes a range of keys.
bool has_range(schema::Write::Reader write);
// Whether its cost depends on the amount of data: it has a range, or revokes a lease.
bool may_be_bulk(schema::Write::Reader write);

// How many records those ranges or that lease have now, counted up to about `max`.
std::size_t estimate_records(const State& state, schema::Write::Reader write, std::size_t max);

}  // namespace coord::service
