// Connection: unary gRPC calls to etcd over HTTP/2, with minimal CPU use. nghttp2 does the framing,
// one thread serves all connections, and the calls begun in one loop iteration go out in one write.
//
// Errors that make the measurement pointless, such as a lost connection, exit the process.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace coord::bench {

[[noreturn]] void fail(const std::string& message);

// Holds one call at a time, and must outlive it.
class Call {
 public:
  Call() = default;
  virtual ~Call() = default;
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;

 protected:
  // `succeeded` is false if the server answered with an error, which gRPC sends with HTTP status
  // 200 and in the trailers. The response is valid until the next call begins.
  virtual void answered(bool succeeded, std::string_view response) = 0;

 private:
  friend class Connection;

  std::string request_;  // with gRPC's prefix
  std::size_t sent_ = 0;
  std::string response_;  // with gRPC's prefix
  std::string status_;
};

class Connection final {
 public:
  explicit Connection(const std::string& endpoint);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // The request is sent by the next exchange(). `method` is "/package.Service/Method".
  void begin(std::string_view method, std::string_view request, Call& call);
  // Makes a blocking call and returns the response.
  std::string call(std::string_view method, std::string_view request);

  // Sends pending requests, waits for data on any of the connections, and dispatches it to the
  // calls, which may begin new ones.
  static void exchange(const std::vector<Connection*>& connections);

 private:
  struct DeleteSession {
    void operator()(nghttp2_session* session) const { nghttp2_session_del(session); }
  };

  void send();
  void receive();
  void check(int code) const;

  const std::string endpoint_;
  const int socket_;
  std::unique_ptr<nghttp2_session, DeleteSession> session_;
  std::string unsent_;
};

}  // namespace coord::bench
