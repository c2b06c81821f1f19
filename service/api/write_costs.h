// Estimates how many records a write reads, to keep bulk entries apart (replica/scheduler.h).
#pragma once

#include <cstddef>
#include <span>

#include "schema/coord.capnp.h"
#include "service/state/state.h"

namespace coord::service {

// Applying entries that read this many records takes about a millisecond.
inline constexpr std::size_t kBulkRecords = 1000;

// Whether the write reads, counts or deletes a range of keys, reads the past, keeps a value, or
// names kBulkRecords nodes.
bool reads_stored_data(schema::Write::Reader write);

// Whether the write's cost depends on the amount of data: it has a range, or revokes a lease.
bool may_be_bulk(schema::Write::Reader write);

// The number of records now in those ranges or that lease, counted up to about `max`. A value that
// is kept counts as a record for each KiB.
std::size_t estimate_records(const State& state, schema::Write::Reader write, std::size_t max);

// Error: kOverloaded, while unfinished deletes would copy over limits::kWriteBytesMax to the
// history ahead of these writes. Applying has no such limit. Throws kj::Exception on a malformed
// write.
Status check_deletes_ahead(const State& state, std::span<const schema::Write::Reader> writes);

}  // namespace coord::service
