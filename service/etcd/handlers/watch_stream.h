// One call of Watch: its requests, its watches, and the sink that the Watch service delivers to.
//
// Three activities share it. The reader passes the create requests that have arrived on together,
// so that they share a read barrier. The responder answers the requests in their order, by which
// clients match them. The sink turns batches into responses. The last two wait for the client to
// read, and the service waits for the sink, so the events of a slow client stay in the history.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/api/endpoint.h"
#include "service/etcd/call.h"
#include "service/etcd/handlers/watch_output.h"

namespace coord::service::etcd {

class WatchStream final {
 public:
  explicit WatchStream(Call& call);
  WatchStream(const WatchStream&) = delete;
  ~WatchStream() noexcept;

  // Ends when this member cannot serve watches, or when the client has sent its last request and
  // no watch is left.
  kj::Promise<CallStatus> run();

 private:
  class Sink;
  // Identifies a watch to the service. Unlike ids, numbers are not soon reused.
  using Number = std::uint32_t;

  struct Watch {
    std::int64_t id = kNoWatchId;  // set when `created` is sent
    std::int64_t start = 0;        // the first revision to send; 0 until it is known
    std::uint64_t service_id = 0;  // 0 unless the service has opened it
    bool wants_progress = false;
    bool may_fragment = false;

    bool is_announced() const { return id != kNoWatchId; }
  };

  // Requests that wait for their response.
  struct Create {
    Number number = 0;
    pb::WatchRequest::Create request = {};
    std::size_t bytes = 0;  // of the request
    // In the first of the requests that were passed on together. It sets the replies of all.
    std::optional<rpc::Task<void>> asking = {};
    // The service's reply, or the error that kept the request from being sent.
    Result<SharedWatches::Opened> reply = Error();
    std::optional<std::uint64_t> revision = {};  // the member's, if the service has replied
  };
  struct Cancel {
    std::int64_t id = 0;
  };
  struct Progress {};
  using Request = std::variant<Create, Cancel, Progress>;

  // Requests (watch_requests.cc).
  rpc::Task<void> read_requests();
  // Asks the service for a shared sink, and notes the member's revision.
  rpc::Task<std::optional<Error>> attach();
  void open(pb::WatchRequest::Create create, std::optional<Error> failure);
  // The reader must call this before it waits: the responder expects that `unasked_` is empty.
  void pass_on();
  rpc::Task<void> ask_service(std::vector<Create*> creates);
  rpc::Task<CallStatus> answer_requests();
  rpc::Task<void> answer(Create& create);
  rpc::Task<void> answer(Cancel cancel);
  rpc::Task<void> answer(Progress);
  void announce(const Create& create);
  void refuse(Number number, const Error& error);

  // Batches (watch_stream.cc).
  // These two as in DirectSink.
  bool is_ready(Number number);
  void take(schema::WatchBatch::Reader batch, Number number);
  rpc::Task<void> deliver(schema::WatchBatch::Reader batch);
  rpc::Task<void> deliver_events(schema::WatchBatch::Reader batch);
  rpc::Task<void> deliver_failure(schema::WatchBatch::Reader batch);
  rpc::Task<void> deliver_progress(schema::WatchBatch::Reader batch);
  void on_all_caught_up(std::int64_t revision);
  void request_progress();
  // Resolves when the watch is announced or gone, and the client is reading.
  rpc::Task<void> wait_for(Number number);
  // Null unless the watch is announced and the stream has not ended.
  Watch* find(Number number);

  void close(Number number);
  // Ends the stream in such a way that the client resumes its watches, possibly elsewhere.
  void interrupt(const Error& error);
  void end(CallStatus status);

  Call& call_;
  WatchOutput output_;
  Sink* sink_;  // owned by sink_capability_
  schema::WatchSink::Client sink_capability_;
  std::optional<schema::Watch::Client> service_;       // delivers to the sink
  std::optional<schema::WatchHandle::Client> handle_;  // of all watches; set with service_
  SharedWatches* shared_ = nullptr;                    // owned by service_

  std::deque<Request> requests_;
  std::vector<Create*> unasked_;   // in requests_
  std::size_t request_bytes_ = 0;  // of the unanswered create requests
  std::size_t batch_bytes_ = 0;    // of the events that are being delivered
  bool half_closed_ = false;
  std::map<Number, Watch> watches_;
  std::map<std::int64_t, Number> announced_;  // by id
  Number last_number_ = 0;
  std::int64_t next_id_ = 0;
  std::int64_t latest_start_ = 0;  // no announced watch starts later

  // Unanswered progress requests. While there are any, one request to the service is open.
  std::size_t progress_owed_ = 0;
  // A watch was announced after that request, and the answer may not cover it.
  bool progress_outdated_ = false;

  rpc::Broadcast changed_;  // wakes the responder and the sink when one may be unblocked
  rpc::Signal has_room_;    // wakes the reader
  kj::Own<kj::PromiseFulfiller<CallStatus>> end_;
  bool ended_ = false;
  // Last: these use everything above.
  kj::Promise<void> asking_ = nullptr;
  kj::Promise<void> reading_ = nullptr;
  kj::Canceler deliveries_;
};

// The cancel_reason for an error. etcd's Go client compares it with the texts of its own errors.
std::string cancel_reason(const CallStatus& error);

}  // namespace coord::service::etcd
