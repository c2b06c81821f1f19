// A handler's view of one call, by gRPC or through the JSON gateway.
//
// The transport owns the call and its handler's task. It drops the task when the client cancels,
// the deadline passes, a message is malformed or the connection closes. Loop thread.
#pragma once

#include <google/protobuf/message.h>
#include <kj/async.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/rpc/task.h"
#include "service/etcd/etcd.pb.h"
#include "service/etcd/shared.h"
#include "service/etcd/status.h"
#include "service/frontend/logins.h"
#include "service/frontend/retry.h"

namespace coord::service::etcd {

using frontend::Batcher;
using frontend::LoginFor;
using frontend::LoginPtr;
using frontend::LoginReply;
using frontend::Retry;
using Message = google::protobuf::Message;

// etcd's clients send a token with each call, and expect it to live while it is used.
struct Logins final : frontend::Logins {
  static constexpr frontend::LoginPolicy kPolicy{.profile = kProfile,
                                                 .client_name = "etcd",
                                                 .parse = frontend::set_token,
                                                 .concurrent = true,
                                                 .renews_client_tokens = true};
  Logins(Shared& shared, ClientPeer peer) : frontend::Logins(shared, kPolicy, std::move(peer)) {}
};

class Call {
 public:
  Call(Shared& server, Logins& connection) : shared(server), logins(connection) {}
  Call(const Call&) = delete;

  // Replaces `request` with the client's next message. False if the client has sent its last one;
  // it may still be listening. One at a time.
  virtual rpc::Task<bool> receive(Message& request) = 0;
  // Queues a message. A stream must await drained() before it produces more.
  virtual void send(const Message& response) = 0;
  // Queues one large message: the serialized `parts` followed by `last`, which protobuf merges.
  // The parts must hold only items of one repeated field. A transport that can send them as they
  // are overrides this.
  virtual void send_joined(std::vector<std::string> parts, const Message& last);
  // Whether the unsent output is below the low-water mark.
  virtual bool is_drained() const = 0;
  // Resolves when it is. Several callers may wait.
  virtual kj::Promise<void> drained() = 0;
  // Charges the call for what its handler holds for later messages, in place of the last charge.
  virtual void hold(std::size_t /*bytes*/) {}
  // Whether a stream that ends now is likely to be reopened at another member. The caller must end
  // it if so.
  virtual bool try_to_move(std::uint64_t /*term*/) { return false; }

  schema::Services::Reader services() const { return login->services(); }
  // For calls of the services. 0, their default, if the client has set no deadline.
  std::uint32_t deadline_ms() const { return shared.deadline_ms(deadline); }
  // Replaces kInvalidToken with etcd's error for a client that has sent no token. serve() does this
  // for the status of the call; a handler needs it for errors that it reports in a message.
  CallStatus refine(CallStatus status) const;

  Shared& shared;
  Logins& logins;
  // From the request's metadata.
  std::string token;
  std::optional<Instant> deadline;
  bool requires_leader = false;
  // Set by serve() before the handler runs.
  LoginPtr login;

 protected:
  ~Call() noexcept {}
};

// Receives the requests and sends the responses.
using Handler = rpc::Task<CallStatus>(Call& call);

struct Method {
  enum class Kind : std::uint8_t {
    kData,           // needs a login
    kHolder,         // the same, and it renews or releases beyond a quota on connections
    kWatch,          // as kData, and with an unknown token the stream opens but refuses watches
    kOptionalLogin,  // a client with a refused certificate continues anonymously
    kOpen,           // the client's token and certificate are ignored
  };
  enum class Shape : std::uint8_t {
    kUnary,
    kFiniteStream,  // one response in several messages
    kServerStream,
    kBothStreams,
  };

  std::string_view path;          // "/etcdserverpb.KV/Put"
  std::string_view gateway_path;  // "/kv/put", which follows "/v3"; empty: none
  Handler* handler;
  Kind kind = Kind::kData;
  Shape shape = Shape::kUnary;

  // Whether it goes on until its client ends it.
  bool is_endless() const { return shape == Shape::kServerStream || shape == Shape::kBothStreams; }
  // Also a call that waits for another client.
  bool is_long_lived() const {
    return is_endless() || path.ends_with("/Lock") || path.ends_with("/Campaign");
  }
};

// Null if there is no such method.
const Method* find_method(std::string_view path);
std::span<const Method> all_methods();

// Logs in, and runs the method's handler. Does not throw.
rpc::Task<CallStatus> serve(const Method& method, Call& call);

// How long a request waits for a leader. It is etcd's request timeout.
inline constexpr milliseconds kLeaderTimeout{7000};

// Waits for a leader after a request has failed with kNoLeader. False if the client has asked not
// to wait, or if `timeout` or most of the time to its deadline has passed since `began`.
rpc::Task<bool> await_election(Call& call, Instant began, milliseconds timeout);

// Receives a call's one request and runs `work(call, request, response, extra...)`, again after an
// election. Sends the response unless there are `extra` arguments: then `work` does.
template <class Request, class Response, class... Extra>
rpc::Task<CallStatus> serve_request(Call& call,
                                    rpc::Task<CallStatus> (*work)(Call&, const Request&, Response&,
                                                                  Extra...),
                                    milliseconds timeout, Extra... extra) {
  Request request;
  const bool received = co_await call.receive(request);
  if (!received) co_return kNoRequest;
  const Instant began = call.shared.now();
  for (;;) {
    Response response;
    CallStatus status = co_await work(call, request, response, extra...);
    if (status.ok() && sizeof...(extra) == 0) call.send(response);
    if (status.ok() || status != CallStatus(kNoLeader)) co_return status;
    const bool elected = co_await await_election(call, began, timeout);
    if (!elected) co_return status;
  }
}

// The handler for `rpc::Task<CallStatus> work(Call&, const Request&, Response&)`.
template <auto work>
rpc::Task<CallStatus> unary(Call& call) {
  return serve_request(call, work, kLeaderTimeout);
}

}  // namespace coord::service::etcd
