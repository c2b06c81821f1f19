// Checkpoints are atomic even if the process is killed while it writes them.
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

// More than fits in one transaction.
constexpr int kKeys = 6000;
constexpr int kAppended = 500;
constexpr int kGenerationsInQueue = 2;

std::string queue_key(int generation, int number) {
  return fmt::format("{:04}/{:04}", generation, number);
}

constexpr int kLarge = 20;
std::string large_value(int generation) {
  return std::string(4000, 'v') + std::to_string(generation);
}

// Writes checkpoints in a loop. Each writes every key, appends to a queue and removes what was
// appended a few generations ago. Reports when each one is durable.
[[noreturn]] void write_until_killed(const std::filesystem::path& directory, int pipe) {
  test::PostedLoop queue;
  raft::PosixFileSystem files;
  auto store = Store::open({.directory = directory, .open = opener(files)}, files, queue.post(),
                           [](const Error&) { ::_exit(2); });
  if (!store.ok()) ::_exit(3);
  for (int generation = 1;; ++generation) {
    for (int i = 0; i < kKeys; ++i) {
      store.value()->put(Table::kKeys, "key" + std::to_string(i), std::to_string(generation));
    }
    for (int i = 0; i < kAppended; ++i) {
      store.value()->append(Table::kChanges, queue_key(generation, i), std::to_string(generation));
    }
    if (const int first = generation - kGenerationsInQueue + 1; first > 1) {
      store.value()->erase_before(Table::kChanges, queue_key(first, 0));
    }
    // One value of each generation stays, so the files get sparse and their rest moves.
    for (int i = 0; i < kLarge; ++i) {
      store.value()->put(Table::kValues, queue_key(generation, i), large_value(generation));
      if (i > 0) store.value()->erase(Table::kValues, queue_key(generation - 1, i));
    }
    store.value()->put(Table::kMeta, "generation", std::to_string(generation));
    store.value()->checkpoint({Term(1), Index(static_cast<std::uint64_t>(generation))}, [&] {
      if (::write(pipe, "x", 1) != 1) ::_exit(4);
    });
    store.value()->reclaim({});
    while (store.value()->checkpointing()) queue.run_one();
  }
}

TEST(StoreCrash, Checkpoints_AreAtomic_WhenTheProcessIsKilled) {
  for (int round = 0; round < 8; ++round) {
    Fixture f;
    int pipe[2];
    ASSERT_EQ(::pipe(pipe), 0);
    const pid_t child = ::fork();
    ASSERT_GE(child, 0);
    if (child == 0) write_until_killed(f.directory.path(), pipe[1]);
    ::close(pipe[1]);
    char durable = 0;
    for (int i = 0; i < 1 + round; ++i) ASSERT_EQ(::read(pipe[0], &durable, 1), 1);
    // The delay is the test's parameter, not a wait: each round kills at a different point of a
    // checkpoint.
    std::this_thread::sleep_for(std::chrono::microseconds(700 * round));
    ::kill(child, SIGKILL);
    int status = 0;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    ::close(pipe[0]);
    ASSERT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL)
        << "the child exited before it was killed: " << status;

    f.open();
    const std::string generation = f.get("generation", Table::kMeta);
    const int last = std::stoi(generation);
    ASSERT_GE(last, 1 + round) << "a durable checkpoint was lost";
    for (int i = 0; i < kKeys; ++i) ASSERT_EQ(f.get("key" + std::to_string(i)), generation);
    std::string queued;
    for (int g = std::max(1, last - kGenerationsInQueue + 1); g <= last; ++g) {
      for (int i = 0; i < kAppended; ++i) {
        queued += fmt::format("{}{}={}", queued.empty() ? "" : " ", queue_key(g, i), g);
      }
    }
    ASSERT_EQ(f.scan({}, Table::kChanges), queued);
    for (int g = 1; g <= last + 1; ++g) {
      ASSERT_EQ(f.get(queue_key(g, 0), Table::kValues), g <= last ? large_value(g) : "(none)");
      ASSERT_EQ(f.get(queue_key(g, 1), Table::kValues), g == last ? large_value(g) : "(none)");
    }
  }
}

}  // namespace
}  // namespace coord::service
