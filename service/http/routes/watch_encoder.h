// Turns the batches of a watch into the bytes of an event stream, a WebSocket or a long poll.
//
// A client resumes after the last revision that it has received, so a revision must reach it whole
// or not at all. One that spans batches is one message all the same, which is sent in parts, so
// that its size does not matter.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "raft/base/json_writer.h"
#include "schema/coord.capnp.h"
#include "service/frontend/event_cache.h"

namespace coord::service::http {

enum class WatchFormat { kEventStream, kWebSocket, kLongPoll };

class WatchEncoder final {
 public:
  struct Options {
    WatchFormat format = WatchFormat::kEventStream;
    std::uint64_t after = 0;  // the revision before the first event, and that of the list
    bool list = false;
    bool previous = false;
  };
  WatchEncoder(Options options, frontend::EventCache& events);

  void add(schema::WatchBatch::Reader batch);
  void fail(Error error);
  // Ends a long poll's object. Not within a revision.
  void finish();
  // The output since the last call.
  std::string take();

  // Everything up to this revision has been encoded.
  std::uint64_t through() const { return through_; }
  bool has_events() const { return has_events_; }
  // Part of a revision has been encoded. After a failure, the output must be cut off, not ended.
  bool within_revision() const { return open_revision_ != 0; }
  const std::optional<Error>& failure() const { return failure_; }

 private:
  void add_events(capnp::List<schema::WatchEvent>::Reader events, bool partial);
  void add_listed(capnp::List<schema::KeyValue>::Reader items);
  void add_progress(std::uint64_t revision);
  void end_revision();
  void begin_message(std::string_view type);
  void end_message(std::optional<std::uint64_t> id);
  void flush(bool last);

  const Options options_;
  frontend::EventCache& events_;
  JsonWriter json_;
  std::string out_;
  std::uint64_t through_;
  std::uint64_t open_revision_ = 0;
  bool flushed_ = false;  // part of the current message is in the output
  bool has_events_ = false;
  std::optional<Error> failure_;
};

}  // namespace coord::service::http
