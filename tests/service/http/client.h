// An HTTP server on a cluster in virtual time, and a client that sends it raw bytes over a pipe.
#pragma once

#include <gtest/gtest.h>
#include <kj/async-io.h>

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>

#include "schema/rpc/task.h"
#include "service/http/server.h"
#include "tests/service/api/cluster.h"

namespace coord::service::http {

struct Reply {
  unsigned status = 0;  // 0: none came
  std::string head = {};
  std::string body = {};

  // Empty if it is absent.
  std::string header(std::string_view name) const;
  nlohmann::json json() const { return nlohmann::json::parse(body); }
  // A field of the body, as text.
  std::string field(const std::string& name) const;
};

class TestClient {
 public:
  TestClient(TestCluster& cluster, Server& server, Routes routes);
  ~TestClient() noexcept;

  // `line` is "METHOD TARGET". Each of the `headers` ends in CRLF.
  void start(std::string_view line, std::string_view headers = "", std::string_view body = "");
  Reply ask(std::string_view line, std::string_view headers = "", std::string_view body = "");
  void send(std::string bytes);
  Reply reply();
  // Runs the cluster until `text` has been received, and consumes everything through it. Returns
  // nothing if the connection closes or a minute passes first.
  std::string read_through(std::string_view text);
  std::string read(std::size_t bytes);
  // Runs the cluster until the server has closed its side, for at most `limit`.
  bool closes_within(milliseconds limit);
  void shut_down() { stream_->shutdownWrite(); }

  // While false, the client reads nothing from the pipe, which buffers nothing.
  void set_reading(bool reading);
  std::string received;

 private:
  bool run_until(const std::function<bool()>& done, milliseconds limit);
  rpc::Task<void> receive();

  TestCluster& cluster_;
  kj::Promise<void> served_ = kj::READY_NOW;
  bool server_done_ = false;
  kj::Own<kj::AsyncIoStream> stream_;
  kj::Promise<void> sent_ = kj::READY_NOW;
  std::optional<rpc::Task<void>> receiving_;
  bool closed_ = false;
};

class HttpTest : public ::testing::Test {
 protected:
  static constexpr std::size_t kMemoryBytes = 3 * limits::kMiB;

  explicit HttpTest(std::size_t members = 1);
  ~HttpTest() noexcept override {}

  std::unique_ptr<TestClient> connect(Routes routes = Routes::kAll);
  Reply ask(std::string_view line, std::string_view headers = "", std::string_view body = "") {
    return client_->ask(line, headers, body);
  }
  // Returns the revision.
  std::string put(const std::string& key, std::string_view value);
  // Returns the id.
  std::string session();

  TestCluster cluster_;
  TestMember& member_ = cluster_.leader();
  Status ready_;
  frontend::MemoryBudget memory_{cluster_.clock().timer, kMemoryBytes};
  Server server_;
  std::unique_ptr<TestClient> client_ = connect();
};

}  // namespace coord::service::http
