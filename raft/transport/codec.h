// Encodes and decodes messages between members (schema/peer.capnp). Decoding validates: a decoded
// message is well-formed, so no input from a peer can trip a CHECK in the core. The core checks
// whether its content is plausible. Pure functions.
#pragma once

#include <cstddef>
#include <span>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/core/message.h"
#include "schema/peer.capnp.h"

namespace coord::raft {

// Terms, indexes and rounds at or above this are rejected, so that arithmetic cannot overflow.
inline constexpr std::uint64_t kNumberLimit = UINT64_MAX - (std::uint64_t{1} << 32);

// The message's size on the wire, within a few words: enough to size a builder and enforce limits.
std::size_t encoded_bytes(const Message& message);
// How many of those bytes encode() references instead of copying.
std::size_t referred_bytes(const Message& message);
// The builder references a snapshot chunk's data, so `message` must outlive the builder.
void encode(const Message& message, schema::Message::Builder builder);
void encode(std::span<const Message> messages, capnp::List<schema::Message>::Builder builder);

// Returns kInvalidArgument, with the reason, for an invalid message. The payloads of an append are
// 8-byte-aligned slices of one block. A malformed pointer throws, as everywhere in Cap'n Proto.
Result<Message> decode(schema::Message::Reader reader,
                       std::size_t entry_bytes_max = limits::kEntryBytesMax);

}  // namespace coord::raft
