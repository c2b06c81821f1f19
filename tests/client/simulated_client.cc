#include "tests/client/simulated_client.h"

#include "schema/codec.h"

namespace coord::scripted {
namespace {

const std::vector<std::string> kAddresses = {"member1:1", "member2:1", "member3:1", "member4:1"};

}  // namespace

kj::Promise<kj::Own<kj::NetworkAddress>> PipeNetwork::parseAddress(kj::StringPtr address,
                                                                   kj::uint) {
  const std::string text = address.cStr();
  auto connect = [this, text]() -> kj::Promise<kj::Own<kj::AsyncIoStream>> {
    if (text == kBlackHole) return kj::NEVER_DONE;
    auto pipe = kj::newTwoWayPipe();
    if (cluster_.connect(route(text), kj::mv(pipe.ends[0]))) return kj::mv(pipe.ends[1]);
    return KJ_EXCEPTION(DISCONNECTED, "connection refused");
  };
  auto parsed = address_of({addresses.contains(text) ? addresses.at(text) : text, kj::mv(connect)});
  return look_up().then([parsed = kj::mv(parsed)]() mutable { return kj::mv(parsed); });
}

Fault refuse_each_write(ErrorCode code) {
  return {.deliver = false, .edit_response = [code](Reader request, Builder response) {
            const unsigned writes = request.as<schema::Kv::WriteParams>().getWrites().size();
            for (auto result : response.as<schema::Kv::WriteResults>().initResults(writes)) {
              schema::encode(make_error(code, "refused"), result.initFailure());
            }
          }};
}

SimulatedClientTest::SimulatedClientTest(const ClusterOptions& cluster_options)
    : cluster({cluster_timer_, wait_scope_}, timer_, kAddresses, cluster_options) {
  options.endpoints = {kAddresses.begin(), kAddresses.begin() + 3};
  options.name = "test";
}

SimulatedClientTest::~SimulatedClientTest() noexcept {
  client_.reset();
}

Client& SimulatedClientTest::client() {
  if (!client_.has_value()) {
    const internal::EnginePtr engine =
        internal::Engine::attach(internal::Environment{.network = network_,
                                                       .timer = timer_,
                                                       .clock = [this] { return now(); },
                                                       .random = [this] { return prng_.next(); },
                                                       .host = "host",
                                                       .pid = 7},
                                 options);
    engine_ = engine;
    client_.emplace(internal::Access::client(engine));
  }
  return *client_;
}

void SimulatedClientTest::destroy_client() {
  client_.reset();
}

void SimulatedClientTest::end_client() {
  destroy_client();
  settle();
  if (const internal::EnginePtr engine = engine_.lock()) engine->detach();
}

bool SimulatedClientTest::pass_until(const std::function<bool()>& holds, Duration most) {
  const kj::TimePoint end = timer_.now() + to_kj(most);
  for (settle(); !holds(); settle()) {
    if (timer_.now() == end) return false;
    const kj::TimePoint next = kj::min(end, timer_.nextEvent().orDefault(end));
    const Duration step = cluster.advance(from_kj(next) - from_kj(timer_.now()));
    timer_.advanceTo(timer_.now() + to_kj(step));
  }
  return true;
}

void SimulatedClientTest::pass(Duration time) {
  (void)pass_until([] { return false; }, time);
}

void SimulatedClientTest::freeze(Duration time) {
  timer_.advanceTo(timer_.now() + to_kj(time));
}

Result<PutResult> SimulatedClientTest::put(std::string key, std::string value,
                                           PutOptions put_options) {
  std::optional<Result<PutResult>> answer;
  client().async_put(std::move(key), std::move(value), std::move(put_options), into(answer));
  return wait(answer);
}

Result<Lock> SimulatedClientTest::lock(std::string name, LockOptions lock_options) {
  std::optional<Result<Lock>> answer;
  client().async_lock(std::move(name), std::move(lock_options), into(answer));
  return wait(answer);
}

std::vector<std::string> SimulatedClientTest::applied() {
  std::vector<std::string> puts;
  const auto add = [&](Revision, std::span<const service::Change> changes) {
    for (const service::Change& change : changes) {
      if (change.deleted || service::is_reserved(change.key)) continue;
      puts.push_back(fmt::format("{}={}", change.key, change.value));
    }
  };
  EXPECT_TRUE(cluster.state().changes_since(Revision(1), SIZE_MAX, add).ok());
  return puts;
}

void SimulatedClientTest::end_session(LeaseId id) {
  if (cluster.state().lease(id).has_value()) cluster.write(service::commands::revoke(id.value()));
}

}  // namespace coord::scripted
