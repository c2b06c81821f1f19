// A gRPC client for tests, on any stream. It has no clock: to time a call out, drop its task.
// Nothing here throws. Loop thread.
#pragma once

#include <google/protobuf/message.h>
#include <kj/async-io.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/rpc/task.h"
#include "service/etcd/status.h"

namespace coord::service::etcd {

// Request headers, such as {"token", "..."}, {"hasleader", "true"} or {"grpc-timeout", "500m"}.
// They replace the default ones of the same name.
using GrpcHeaders = std::vector<std::pair<std::string, std::string>>;

// How a call has ended.
struct GrpcEnd {
  enum class Cause : std::uint8_t {
    kAnswered,  // `status` is the server's
    kRefused,   // the server never began the call: REFUSED_STREAM, GOAWAY, or a closed connection
    kBroken,    // the stream was reset or the connection lost, so the outcome is unknown
  };
  Cause cause = Cause::kAnswered;
  CallStatus status = {};  // kUnavailable unless the call was answered

  bool ok() const { return status.ok(); }
};

class GrpcClient final {
  struct Connection;

 public:
  // One call. Dropping it cancels the call. It must outlive its tasks, and may outlive the client.
  class Stream final {
   public:
    struct State;
    explicit Stream(std::shared_ptr<State> state);
    ~Stream() noexcept;
    Stream(const Stream&) = delete;

    void write(const google::protobuf::Message& request);
    // Bytes of the request's body, without any framing added.
    void write_bytes(std::string_view bytes);
    void half_close();
    // False once the call has ended and all responses were read. One at a time. The server can
    // send only a window's worth while nobody reads.
    rpc::Task<bool> read(google::protobuf::Message& response);
    // Discards unread responses, and waits for the end.
    rpc::Task<GrpcEnd> finish();

    bool ended() const;
    // A response header or trailer as it was sent; empty if there is none so far.
    std::string header(std::string_view name) const;

   private:
    const std::shared_ptr<State> state_;
  };

  explicit GrpcClient(kj::Own<kj::AsyncIoStream> stream);
  // Closes the connection. Calls in progress end as broken.
  ~GrpcClient() noexcept;
  GrpcClient(const GrpcClient&) = delete;

  // `path` is as in "/etcdserverpb.KV/Put".
  std::unique_ptr<Stream> open(std::string_view path, const GrpcHeaders& headers = {});
  // A unary call. Only `response` must outlive the task.
  rpc::Task<GrpcEnd> call(std::string_view path, const google::protobuf::Message& request,
                          google::protobuf::Message& response, const GrpcHeaders& headers = {});

  // False after GOAWAY or the end of the connection: further calls are refused.
  bool usable() const;

 private:
  std::unique_ptr<Connection> connection_;
};

}  // namespace coord::service::etcd
