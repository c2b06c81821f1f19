// Runs each fuzz target on its seeds, and on mutations of them from a fixed random seed.
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdlib>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "tests/fuzz/targets.h"

namespace coord::fuzz {
namespace {

constexpr int kMutantsPerSeed = 150;

void mutate(std::string& input, Prng& random) {
  if (input.empty()) return;
  const std::size_t at = random.between(0, input.size() - 1);
  const std::size_t length = random.between(1, 16);
  switch (random.between(0, 7)) {
    case 0:
      input.resize(at);
      break;
    case 1:
      input.erase(at, length);
      break;
    case 2:
      input.insert(at, input.substr(random.between(0, at), length));
      break;
    case 3:
      input[at] = random.between(0, 1) == 0 ? '\0' : '\xff';
      break;
    default:
      input[at] = static_cast<char>(input[at] ^ (1 << random.between(0, 7)));
  }
}

void run_mutants(const Target& target) {
  const char* chosen = std::getenv("COORD_TEST_SEED");
  Prng random(20'261'224 + std::stoull(chosen == nullptr ? "1" : chosen));
  const std::vector<std::string> seeds = target.seeds();
  ASSERT_FALSE(seeds.empty());
  for (const std::string& seed : seeds) {
    ASSERT_GT(seed.size(), 1u);
    target.run(seed);
    for (int i = 0; i < kMutantsPerSeed; ++i) {
      std::string input = seed;
      for (auto edits = random.between(1, 4); edits > 0; --edits) mutate(input, random);
      ASSERT_NO_THROW(target.run(input)) << testing::PrintToString(input);
    }
  }
}

TEST(Fuzz, Rpc_AnswersOrCloses_WhenInputIsMutated) {
  run_mutants(rpc_target);
}

TEST(Fuzz, TlsSetUp_RefusesCleanly_WhenInputIsMutated) {
  run_mutants(tls_target);
}

TEST(Fuzz, Http_AnswersOrCloses_WhenInputIsMutated) {
  run_mutants(http_target);
}

TEST(Fuzz, Login_AdmitsOnlyExactCredentials_WhenInputIsMutated) {
  run_mutants(login_target);
}

TEST(Fuzz, ZooKeeperPackets_LeaveAWholeTree_WhenMutated) {
  run_mutants(zookeeper_target);
}

TEST(Fuzz, Http2_ReleasesEverything_WhenInputIsMutated) {
  run_mutants(http2_target);
}

TEST(Fuzz, GrpcFraming_ReleasesEverything_WhenInputIsMutated) {
  run_mutants(grpc_target);
}

TEST(Fuzz, EtcdMethods_AnswerOrRefuse_WhenMessagesAreMutated) {
  run_mutants(messages_target);
}

TEST(Fuzz, EtcdSnapshot_IsRefusedOrUsable_WhenMutated) {
  run_mutants(snapshot_target);
}

TEST(Fuzz, ZooKeeperFiles_AreRefusedOrUsable_WhenMutated) {
  run_mutants(import_target);
}

TEST(Fuzz, NativeCalls_LeaveAReadableState_WhenMutated) {
  run_mutants(native_target);
}

TEST(Fuzz, OwnFormats_AreRefusedOrUsable_WhenMutated) {
  run_mutants(formats_target);
}

TEST(Fuzz, TokensAndKeySets_AdmitNoForgery_WhenMutated) {
  run_mutants(jwt_target);
}

TEST(Fuzz, SaslFilesAndResponses_AreRefusedOrUsable_WhenMutated) {
  run_mutants(sasl_target);
}

TEST(Fuzz, Settings_AreRefusedOrUsable_WhenMutated) {
  run_mutants(settings_target);
}

TEST(Fuzz, CoordctlInput_IsRefusedOrUsable_WhenMutated) {
  run_mutants(coordctl_target);
}

}  // namespace
}  // namespace coord::fuzz
