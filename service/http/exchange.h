// One request and its response: what a handler works with. Loop thread.
#pragma once

#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/rpc/task.h"
#include "service/frontend/connection.h"
#include "service/frontend/event_cache.h"
#include "service/frontend/logins.h"
#include "service/http/arguments.h"
#include "service/http/response.h"
#include "service/http/server.h"
#include "service/http/wire/request.h"

namespace coord::service::http {

// What the exchanges of all connections share.
struct Shared final : frontend::Context {
  Shared(Options given, Dependencies provided, frontend::MemoryBudget& memory)
      : Context(provided.endpoint, given.limits),
        options(std::move(given)),
        dependencies(std::move(provided)),
        events(timer(), memory) {}

  Options options;
  const Dependencies dependencies;
  frontend::EventCache events;
  std::map<unsigned, std::uint64_t> responses = {};  // by status code
  std::uint64_t date_s = 0;                          // since 1970
  std::string date_header = {};                      // for date_s
};

// The longest wait that a request may ask for.
inline constexpr milliseconds kWaitMax = std::chrono::hours(1);

class Exchange final {
 public:
  Exchange(Shared& server, frontend::Connection& client, frontend::Logins& users,
           const ClientPeer& origin, Routes allowed)
      : shared(server), connection(client), logins(users), peer(origin), routes(allowed) {}

  // These return the refusal if the request is malformed, too large, too slow or cut off.
  rpc::Task<std::optional<Response>> read_head();
  rpc::Task<std::optional<Response>> read_body(std::size_t bytes_max);

  // Instead of read_body(), for a body that is a stream and may pause for any time. Appends what
  // has arrived to `body`, after waiting if that is nothing. The caller must empty `body`.
  rpc::Task<std::optional<Response>> read_body_part();
  bool is_body_read() const { return body_read_; }
  // Charges a part of the body, or of one of its messages. If false, await_turn() and repeat it.
  bool admit(frontend::RequestQueue::Progress progress);
  kj::Promise<void> await_turn() { return granted_.wait(); }
  // Call it after each message of a stream.
  void end_turn() { sender_.finish(); }

  // Frees the body and the arguments, before a long wait.
  void drop_body();

  // Sends a whole response. Does nothing if one has been begun.
  rpc::Task<void> respond(Response response);
  // A response in parts. Unless end() is called, the connection closes, and the client can tell
  // that the response is incomplete. After status 101, the parts are sent as they are.
  rpc::Task<void> begin(Response head, std::optional<std::uint64_t> length = std::nullopt);
  rpc::Task<void> send(std::string part);
  rpc::Task<void> end();

  // Whether the connection can carry another request.
  bool is_reusable() const { return keep_alive_ && ended_; }
  void close_afterwards() { keep_alive_ = false; }

  schema::Services::Reader services() const { return login->services(); }
  const RequestLimits& limits() const { return shared.options.limits; }
  kj::Timer& timer() const { return shared.timer(); }
  // Resolves in the next turn of the loop.
  kj::Promise<void> yield() const { return timer().afterDelay(0 * kj::SECONDS); }

  Shared& shared;
  frontend::Connection& connection;
  frontend::Logins& logins;
  const ClientPeer& peer;
  const Routes routes;

  Request request;
  bool came_while_draining = false;  // its connection
  // The router sets these before it calls the handler.
  frontend::LoginPtr login;           // if the route needs one
  bool is_beyond_quota = false;       // on connections: it has logged in only as a holder
  std::vector<std::string> captures;  // the decoded variable parts of the path
  std::optional<Arguments> arguments;
  std::string body;
  std::uint32_t deadline_ms = 0;  // for calls; 0: the services' default

 private:
  // Returns whether the client waits for 100 Continue.
  bool begin_body();
  // Moves the input to `body`. False if it is malformed.
  bool decode_body();
  std::string start_response(const Response& response, std::optional<std::uint64_t> length);

  rpc::Signal granted_;
  frontend::RequestQueue::Sender sender_ = connection.make_sender("http", granted_);
  frontend::RequestQueue::Turn turn_;
  std::size_t head_bytes_ = 0;
  std::optional<BodyDecoder> decoder_;  // set by begin_body()
  bool keep_alive_ = false;
  bool body_read_ = false;
  bool begun_ = false;
  bool chunked_ = false;  // the response
  bool ended_ = false;
};

}  // namespace coord::service::http
