// The server's side of one HTTP/2 connection: nghttp2 between a byte stream and the requests.
//
// It knows nothing of gRPC. Output is collected once the turn's other work is done, so many
// responses leave in one write; but as soon as no request awaits a response, while the last is
// still in the cache. A client that floods gets a share of each turn, and one that does not read is
// no longer read from. All time comes from the timer. Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

struct nghttp2_session;

namespace coord::rpc {
class Stream;
}

namespace coord::service::etcd {

class Http2Session final {
 public:
  using StreamId = std::int32_t;
  struct Header {
    std::string_view name;
    std::string_view value;
  };
  using Headers = std::initializer_list<Header>;

  // Each waiting lock is a stream, and with jetcd or Rust's client each watch.
  static constexpr std::uint32_t kStreamsMax = 32'768;
  static constexpr std::uint32_t kHeaderBytesMax = 16 * 1024;
  // What a client may send on a stream before allow_input().
  static constexpr std::size_t kInitialWindowBytes = 65'535;

  // One request. Its methods are called from inside nghttp2, and must not throw.
  class Request {
   public:
    virtual void on_header(std::string_view name, std::string_view value) = 0;
    virtual void on_head_complete() = 0;
    virtual void on_data(std::string_view bytes) = 0;
    // After each frame of the request. `last`: the client has closed its side.
    virtual void on_frame(bool last) = 0;

    struct Output {
      std::size_t bytes = 0;  // none, and not the last: wait for resume()
      bool last = false;
      bool has_trailers = false;  // send_trailers() was called
    };
    // Announces more of the response's body. take_output() follows at once with that size.
    virtual Output next_output(std::size_t bytes_max) = 0;
    virtual void take_output(std::size_t bytes, std::string& out) = 0;

   protected:
    ~Request() noexcept {}

   private:
    friend class Http2Session;
    std::size_t header_bytes_ = 0;
    bool answered_ = false;
  };

  class Owner {
   public:
    // The request must live until close(), or until run() has ended.
    virtual Request& open(StreamId stream) = 0;
    virtual void close(StreamId stream) = 0;
    // Called outside nghttp2, after each piece of input.
    virtual void after_input() = 0;

   protected:
    ~Owner() noexcept {}
  };

  Http2Session(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer, Owner& owner,
               std::uint32_t streams_max = kStreamsMax);
  ~Http2Session() noexcept;
  Http2Session(const Http2Session&) = delete;

  // Resolves when the connection is over, for any reason.
  kj::Promise<void> run();

  enum class Body { kNone, kFollows };
  void respond(StreamId stream, Request& request, Headers headers, Body body);
  // The request has more output.
  void resume(StreamId stream);
  // Only from take_output().
  void send_trailers(StreamId stream, Headers trailers);
  // Lets the client send `bytes` more. Sends nothing while it may still send `enough`.
  struct Window {
    std::size_t bytes;
    std::size_t enough;
  };
  void allow_input(StreamId stream, Window window);
  // Resets a stream that has had no effect, so that the client may repeat it.
  void refuse(StreamId stream);
  // Resets a stream whose outcome the client cannot know.
  void break_off(StreamId stream);

  // Charges the connection for one frame or message. False if it must wait for the next turn.
  bool spend_turn(std::size_t bytes = 0);
  kj::Promise<void> next_turn();

  // GOAWAY in two steps (RFC 9113, 6.8): the first tells the client to open no more streams, the
  // second names the last one that is served. It follows after a round trip, or when it is called.
  void announce_close();
  void commit_close();
  // If so, the client will take any further stream as refused, so that must have no effect.
  bool close_committed() const { return closing_ == Closing::kCommitted; }
  kj::TimePoint last_input() const { return last_input_; }
  // As in rpc::Stream.
  bool is_input_late() const;
  void abort();

  // Call about once a second. Closes the connection if it has taken no output for too long, or
  // does not finish its preface or answer a ping.
  void check_deadlines();

 private:
  struct Callbacks;
  struct Deleter {
    void operator()(nghttp2_session* session) const;
  };
  enum class Closing { kNo, kAnnounced, kCommitted };

  rpc::Task<void> read_input();
  bool process(std::span<const std::byte> input);
  rpc::Task<void> write_output();
  bool collect_output();
  void make_room(std::size_t frame_bytes);
  void set_answered(Request& request);
  void count_abandoned_request();

  kj::Own<kj::AsyncIoStream> stream_;
  rpc::Stream* const socket_;  // the same stream, if it is one with buffers of its own
  kj::Timer& timer_;
  Owner& owner_;
  std::unique_ptr<nghttp2_session, Deleter> session_;
  std::string batch_;  // the frames of one write
  Closing closing_ = Closing::kNo;
  std::size_t unanswered_ = 0;  // open requests
  bool all_answered_ = false;   // by a response since the writer began to wait
  rpc::Signal output_ready_;
  rpc::Signal output_taken_;
  rpc::Signal aborted_;

  kj::TimePoint turn_;  // the time of the turn that `turn_cost_` is for
  std::size_t turn_cost_ = 0;
  // A leaky bucket of requests that were reset before their response: when it will be empty.
  kj::TimePoint resets_forgiven_at_;
  kj::TimePoint last_input_;
  std::optional<kj::TimePoint> awaiting_preface_;
  std::optional<kj::TimePoint> pinged_;   // and no input since
  std::optional<kj::TimePoint> writing_;  // since when a write has been waiting
  std::optional<kj::TimePoint> lingering_;
};

}  // namespace coord::service::etcd
