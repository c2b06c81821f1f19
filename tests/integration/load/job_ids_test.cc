// A job with very many ids, at a real member. COORD_LARGE_SCALE=10 runs the full size, a million.
#include <capnp/rpc-twoparty.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <kj/async-io.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <fstream>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "schema/codec.h"
#include "tests/support/cluster.h"

namespace coord::test {
namespace {

// Speaks RPC itself, because it predicts the tokens, and so runs hundreds of ids in one call.
class JobCaller {
 public:
  explicit JobCaller(const Cluster& cluster)
      : stream_(io_.provider->getNetwork()
                    .parseAddress(cluster.endpoint(0))
                    .wait(io_.waitScope)
                    ->connect()
                    .wait(io_.waitScope)),
        rpc_(*stream_),
        kv_(rpc_.bootstrap().castAs<schema::Coord>().loginRequest().send().getServices().getKv()) {
    auto request = kv_.writeRequest();
    request.initWrites(1)[0].initLeaseGrant().setTtlMs(3'600'000);
    const auto reply = request.send().wait(io_.waitScope);
    lease_ = reply.getResults()[0].getLeaseGrant().getId();
    revision_ = reply.getResults()[0].getRevision();
  }
  ~JobCaller() noexcept {}

  void run(std::uint64_t from, std::uint64_t to) {
    constexpr unsigned kRunsPerCall = 50;
    while (from < to) {
      auto request = kv_.writeRequest();
      auto writes = request.initWrites(2 * kRunsPerCall);
      for (unsigned i = 0; i < kRunsPerCall; ++i, ++from, revision_ += 2) {
        job_of(writes[2 * i]).initCall().setId(to_data(id_of(from)));
        auto report = job_of(writes[2 * i + 1]).initFinish();
        report.setId(to_data(id_of(from)));
        report.setToken(revision_ + 1);
        report.setDone(true);
      }
      const auto reply = request.send().wait(io_.waitScope);
      ASSERT_FALSE(reply.hasFailure()) << reply.getFailure().getMessage().cStr();
      for (const auto result : reply.getResults()) ASSERT_FALSE(result.isFailure());
    }
  }

  std::chrono::microseconds time_to_answer(std::uint64_t done) {
    const auto begun = std::chrono::steady_clock::now();
    auto request = kv_.writeRequest();
    job_of(request.initWrites(1)[0]).initCall().setId(to_data(id_of(done)));
    const auto reply = request.send().wait(io_.waitScope);
    EXPECT_EQ(reply.getResults()[0].getLockAcquire().getRun().getOutcome(),
              schema::JobRun::Outcome::DONE);
    return std::chrono::ceil<std::chrono::microseconds>(std::chrono::steady_clock::now() - begun);
  }

 private:
  static std::string id_of(std::uint64_t number) { return fmt::format("customer-{}", number); }
  schema::JobWrite::Builder job_of(schema::Write::Builder write) const {
    auto job = write.initJob();
    job.setName(to_data("bill"));
    job.setLease(lease_);
    return job;
  }

  kj::AsyncIoContext io_ = kj::setupAsyncIo();
  kj::Own<kj::AsyncIoStream> stream_;
  capnp::TwoPartyClient rpc_;
  schema::Kv::Client kv_;
  std::uint64_t lease_ = 0;
  std::uint64_t revision_ = 0;
};

// After a restore, so that the log and the buffers of the writes do not count.
std::uint64_t resting_kib(Cluster& cluster) {
  const TemporaryDirectory folder;
  const std::string backup = folder.path() / "backup";
  EXPECT_EQ(cluster.ctl({"snapshot", "save", backup}).exit_code, 0);
  EXPECT_EQ(cluster.terminate(0), 0);
  cluster.wipe(0);
  const RunResult restored =
      cluster.ctl({"snapshot", "restore", backup, "--data-dir", cluster.data_directory(0), "--name",
                   cluster.name(0), "--initial-cluster", cluster.member_list()});
  EXPECT_EQ(restored.exit_code, 0) << restored.err;
  cluster.start(0);
  cluster.wait_until_serving();
  std::ifstream status(fmt::format("/proc/{}/status", cluster.process(0).pid()));
  std::string word;
  while (status >> word && word != "RssAnon:") {
  }
  std::uint64_t kib = 0;
  EXPECT_TRUE(status >> kib);
  return kib;
}

TEST(JobIds, OldOnesAreAnsweredAsFastAsNewOnes_AndTakeNoMemory) {
  const char* const scale = std::getenv("COORD_LARGE_SCALE");
  const std::uint64_t ids = 100'000 * (scale == nullptr ? 1 : std::stoull(scale));
  Cluster cluster({.members = 1});
  cluster.start_all();
  cluster.wait_until_serving();
  // Any state of more than 64 MiB is scrubbed in the background, so both sizes must exceed that.
  std::string ballast;
  for (int i = 0; i < 700; ++i)
    ballast += fmt::format(R"({{"key": "{}", "value": "{:x>100000}"}}{})", i, "", '\n');
  ASSERT_EQ(cluster.ctl({"import"}, ballast).exit_code, 0);
  JobCaller(cluster).run(0, 1000);
  const std::uint64_t few_kib = resting_kib(cluster);
  JobCaller(cluster).run(1000, ids);
  const std::uint64_t many_kib = resting_kib(cluster);

  JobCaller caller(cluster);
  Prng random(1);
  std::vector<std::chrono::microseconds> old;
  std::vector<std::chrono::microseconds> recent;
  for (int i = 0; i < 1000; ++i) {
    old.push_back(caller.time_to_answer(random.below(ids - 1000)));
    recent.push_back(caller.time_to_answer(ids - 1 - random.below(1000)));
  }
  std::ranges::sort(old);
  std::ranges::sort(recent);
  fmt::print("{} ids: median {} us for an old one, {} us for a new one; {} KiB, {} with 1,000\n",
             ids, old[500].count(), recent[500].count(), many_kib, few_kib);
  EXPECT_LE(old[500], 2 * recent[500]);
  // A hash of each id alone would take 16 bytes.
  EXPECT_LE(many_kib, few_kib + 1024);
}

}  // namespace
}  // namespace coord::test
