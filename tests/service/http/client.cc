#include "tests/service/http/client.h"

#include <fmt/format.h>

#include <array>
#include <utility>

namespace coord::service::http {

namespace {
constexpr milliseconds kPatience{60'000};
}  // namespace

std::string Reply::header(std::string_view name) const {
  const std::size_t line = head.find(fmt::format("\r\n{}: ", name));
  if (line == std::string::npos) return "";
  const std::size_t value = line + name.size() + 4;
  return head.substr(value, head.find('\r', value) - value);
}

std::string Reply::field(const std::string& name) const {
  const auto value = json().value(name, nlohmann::json("absent from " + body));
  return value.is_string() ? value.get<std::string>() : value.dump();
}

TestClient::TestClient(TestCluster& cluster, Server& server, Routes routes) : cluster_(cluster) {
  auto pipe = kj::newTwoWayPipe();
  stream_ = kj::mv(pipe.ends[0]);
  served_ = server.serve(kj::mv(pipe.ends[1]), {.address = "10.0.0.7:5000"}, routes)
                .then([this] { server_done_ = true; })
                .eagerlyEvaluate(nullptr);
  set_reading(true);
}

TestClient::~TestClient() noexcept {
  receiving_.reset();
  sent_ = nullptr;
  stream_ = nullptr;
  EXPECT_TRUE(run_until([this] { return server_done_; }, kPatience));
}

void TestClient::start(std::string_view line, std::string_view headers, std::string_view body) {
  send(fmt::format("{} HTTP/1.1\r\nHost: localhost:4701\r\nContent-Length: {}\r\n{}\r\n{}", line,
                   body.size(), headers, body));
}

Reply TestClient::ask(std::string_view line, std::string_view headers, std::string_view body) {
  start(line, headers, body);
  return reply();
}

void TestClient::send(std::string bytes) {
  auto kept = kj::heap<std::string>(std::move(bytes));
  sent_ = sent_.then([this, &text = *kept] { return stream_->write(text.data(), text.size()); })
              .attach(kj::mv(kept))
              .eagerlyEvaluate([](kj::Exception&&) {});
}

Reply TestClient::reply() {
  Reply reply{.head = read_through("\r\n\r\n")};
  if (reply.head.empty()) return reply;
  reply.status = static_cast<unsigned>(std::stoul(reply.head.substr(9, 3)));
  const std::string length = reply.header("Content-Length");
  if (!length.empty()) reply.body = read(std::stoul(length));
  return reply;
}

std::string TestClient::read_through(std::string_view text) {
  const auto found = [&] { return received.find(text) != std::string::npos; };
  run_until([&] { return found() || closed_; }, kPatience);
  return found() ? read(received.find(text) + text.size()) : "";
}

std::string TestClient::read(std::size_t bytes) {
  run_until([&] { return received.size() >= bytes || closed_; }, kPatience);
  std::string taken = received.substr(0, bytes);
  received.erase(0, bytes);
  return taken;
}

bool TestClient::closes_within(milliseconds limit) {
  return run_until([this] { return closed_ || server_done_; }, limit);
}

void TestClient::set_reading(bool reading) {
  receiving_.reset();
  if (reading) receiving_.emplace(receive());
}

bool TestClient::run_until(const std::function<bool()>& done, milliseconds limit) {
  const Instant end = cluster_.now() + limit;
  while (!done() && cluster_.now() < end) cluster_.step();
  return done();
}

rpc::Task<void> TestClient::receive() {
  std::array<char, 16 * limits::kKiB> buffer;
  while (!closed_) {
    const std::size_t bytes = co_await stream_->tryRead(buffer.data(), 1, buffer.size());
    received.append(buffer.data(), bytes);
    closed_ = bytes == 0;
  }
}

HttpTest::HttpTest(std::size_t members)
    : cluster_(members),
      server_({.hosts = {"coord.example", "*.coord.svc"}, .limits = {}},
              {.endpoint = member_.api().endpoint,
               .metrics = [](const auto&) { return "coord_up 1\n"; },
               .readiness = [this]() -> kj::Promise<std::vector<Check>> {
                 return std::vector<Check>{{"disk", Status::success()}, {"quorum", ready_}};
               },
               .backup_label = [](ClusterId) { return "coord-backup 1\n"; }},
              memory_) {}

std::unique_ptr<TestClient> HttpTest::connect(Routes routes) {
  return std::make_unique<TestClient>(cluster_, server_, routes);
}

std::string HttpTest::put(const std::string& key, std::string_view value) {
  const Reply reply = ask("PUT /v1/kv/" + key, "", value);
  EXPECT_EQ(reply.status, 200u) << reply.body;
  return reply.header("Coord-Revision");
}

std::string HttpTest::session() {
  return ask("POST /v1/sessions?ttl=1h").field("id");
}

}  // namespace coord::service::http
