// gRPC's wire format inside HTTP/2: request headers, length-prefixed messages, and the status.
//
// The texts of errors are grpc-go's, because etcd's users and tests match them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/types.h"
#include "service/etcd/call.h"

namespace coord::service::etcd {

enum class Encoding : std::uint8_t { kIdentity, kGzip };

// What the headers of a request say.
struct RequestHead {
  void add(std::string_view name, std::string_view value);
  bool is_grpc() const { return is_post && has_grpc_type; }

  bool is_post = false;
  bool is_head = false;
  bool has_grpc_type = false;
  const Method* method = nullptr;
  CallStatus refusal = {};  // why the call cannot begin
  std::string token = {};
  std::optional<Duration> timeout = {};
  bool requires_leader = false;
  bool is_etcds_go_client = false;
  Encoding encoding = Encoding::kIdentity;  // of the messages that are marked as compressed
};

// Parses the value of grpc-timeout, such as "250m". The result is at most ten years.
std::optional<Duration> parse_timeout(std::string_view text);
// For grpc-message.
std::string percent_encode(std::string_view text);

// A byte for compression, and four for the length.
inline constexpr std::size_t kMessagePrefixBytes = 5;

// Cuts a body into its messages.
class MessageReader final {
 public:
  void feed(std::string_view bytes);
  // Bytes that were fed and not popped.
  std::size_t size() const { return buffer_.size() - begin_; }

  // The size of the first message with its prefix; of the prefix alone while that is incomplete.
  std::size_t front_bytes() const;
  // Fails as soon as the prefix shows that the first message is too large, or wrongly encoded.
  CallStatus check_front(std::size_t message_bytes_max,
                         Encoding encoding = Encoding::kIdentity) const;
  bool front_is_compressed() const { return size() > 0 && buffer_[begin_] == 1; }
  // The first message, if it is complete. Valid until the reader is changed.
  std::optional<std::string_view> front() const;
  // The first message must be complete.
  void pop();

  // Allocates room for all of the first message.
  void reserve_front();
  void clear();

 private:
  std::string buffer_;
  std::size_t begin_ = 0;
};

// Decompresses gzip. Stops as soon as the result exceeds `bytes_max`.
CallStatus inflate_message(std::string_view bytes, std::size_t bytes_max, std::string& inflated);

// A field of two bytes can take a hundred once it is parsed. This many are enough for the largest
// transaction that a member can be configured to accept.
inline constexpr std::size_t kRequestFieldsMax = 65'536;

// Parses a message without its prefix, unless it has too many fields. Sets `memory_bytes` to an
// estimate of what the result holds.
CallStatus parse_request(std::string_view bytes, Message& request,
                         std::size_t* memory_bytes = nullptr);

// The unsent part of a body. It copies no large part, and frees memory as it is taken.
class MessageWriter final {
 public:
  // Appends one message, the serialized `parts` followed by `last`, unless that is too large.
  CallStatus append(const Message& last, std::vector<std::string> parts = {});
  void append_bytes(std::string_view bytes);
  // Moves the first `wanted` bytes to the end of `out`.
  void take(std::size_t wanted, std::string& out);
  void clear();

  std::size_t size() const { return held_bytes_ - begin_; }
  // Includes what has been taken of the first piece.
  std::size_t held_bytes() const { return held_bytes_; }

 private:
  // A small part is cheaper to copy than to keep as a piece of its own.
  static constexpr std::size_t kCopiedBytesMax = 1024;
  static constexpr std::size_t kGrowingBytesMax = 16 * 1024;  // of tail_

  void seal_tail();

  std::list<std::string> sealed_;
  std::string tail_;       // follows them
  std::size_t begin_ = 0;  // in the first of all
  std::size_t held_bytes_ = 0;
};

}  // namespace coord::service::etcd
