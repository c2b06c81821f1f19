// The responses of one watch stream.
//
// Clients resume from the revisions in these responses, so:
// - The header's revision never decreases. For events it is that of the last one, unless the stream
//   has already stated a higher one.
// - A revision's events are in one response, unless the watch has asked for fragments.
// - No other response may come between fragments: etcd's Go client would drop those before it.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/limits.h"
#include "schema/coord.capnp.h"
#include "service/etcd/call.h"

namespace coord::service::etcd {

// The id in responses that concern no watch, or all of them.
inline constexpr std::int64_t kNoWatchId = -1;
// The largest revision that a watch without fragments receives.
inline constexpr std::size_t kWatchResponseBytesMax = 64 * limits::kMiB;

class WatchOutput final {
 public:
  explicit WatchOutput(Call& call);

  // The revision that the next header has at least.
  std::int64_t revision() const { return header_.revision(); }
  void advance(std::int64_t revision);
  // Takes the ids and the term from a header of the services.
  void set_member(schema::Header::Reader header);

  void send_created(std::int64_t id);
  // Answers a create request that has opened no watch.
  void send_refused(const std::string& reason);
  void send_canceled(std::int64_t id, const std::string& reason = "");
  // Ends a watch that can only continue at the revision `oldest`.
  void send_compacted(std::int64_t id, std::int64_t oldest, const std::string& reason = "");
  // Sends nothing if the stream is already beyond `revision`, or keeps events of the watch back.
  void send_progress(std::int64_t id, std::int64_t revision);

  struct Event {
    std::int64_t revision = 0;
    frontend::EventCache::Encoded bytes;  // a part for Call::send_joined()
  };
  std::vector<Event> serialize(schema::WatchBatch::Reader batch);

  struct EventOptions {
    std::int64_t id = 0;
    std::int64_t start = 0;  // earlier events are left out
    bool may_fragment = false;
    bool partial = false;  // the next events are for the same watch, and continue the last revision
  };
  // Sends the events, or keeps them until their revision is complete. False if the revision is too
  // large: the watch must then be ended.
  [[nodiscard]] bool send_events(std::span<const Event> events, EventOptions options);

  bool is_joining() const { return joined_.has_value(); }
  // The watch that has received some fragments of a revision, but not the last.
  std::optional<std::int64_t> fragmenting() const;
  // The size of the part of a revision that has been joined so far.
  std::size_t joined_bytes() const { return joined_ ? joined_->bytes : 0; }
  // Why send_events() has returned false.
  std::string too_large(std::int64_t revision) const;

 private:
  std::size_t joined_bytes_max() const;

  struct Joined {
    std::int64_t id = 0;
    std::vector<std::string> parts = {};  // for Call::send_joined()
    std::size_t bytes = 0;                // of the parts
    std::int64_t revision = 0;            // of the last event
    bool fragment_sent = false;
  };

  void send(std::int64_t id, pb::WatchResponse& response, std::vector<std::string> events = {});
  void send_joined(pb::WatchResponse& response);
  void forget(std::int64_t id);

  Call& call_;
  pb::Header header_;
  // The unsent events of a revision that the service has split. It splits one at a time.
  std::optional<Joined> joined_;
};

}  // namespace coord::service::etcd
