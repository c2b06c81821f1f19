// The write window in front of a model of the log: one queue with a rate and a fixed delay.
#include "service/admission/write_window.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <list>
#include <optional>

namespace coord::service {
namespace {

class WriteWindowTest : public testing::Test {
 protected:
  struct Load {
    std::size_t clients;
    std::size_t bytes;
    Duration timeout = seconds(60);  // from the grant
  };
  struct Log {
    std::size_t bytes_per_ms;
    Duration delay;
    int jitter_ms = 0;  // added to the delay
  };
  // Of the second half of a run.
  struct Figures {
    Duration backlog{0};  // the most that a renewal would have waited for
    double use = 0;       // of the log's rate
  };

  ~WriteWindowTest() noexcept override {}

  Figures run(Load load, Log log) {
    constexpr int kMs = 10'000;
    struct Client {
      std::optional<WriteWindow::Permit> permit;
      std::optional<Instant> sent;
      Instant answered;
    };
    std::list<Client> clients(load.clients);
    Figures figures;
    Instant free_at = now();
    for (int ms = 0; ms < kMs; ++ms) {
      for (Client& client : clients) {
        if (client.sent && now() >= std::min(client.answered, *client.sent + load.timeout)) {
          if (now() >= client.answered) {
            client.permit->measure();
            client.permit->finish();
          }
          client.permit.reset();
          client.sent.reset();
        }
        if (!client.permit) client.permit.emplace(window_, WriteWindow::Call{.bytes = load.bytes});
        if (client.sent || !client.permit->granted()) continue;
        free_at = std::max(free_at, now()) + microseconds(1000 * load.bytes / log.bytes_per_ms);
        client.sent = now();
        client.answered = free_at + log.delay + milliseconds(ms * 37 % (log.jitter_ms + 1));
      }
      if (ms >= kMs / 2 && free_at > now()) {
        figures.backlog = std::max(figures.backlog, free_at - now());
        figures.use += 2.0 / kMs;
      }
      timer_.advanceTo(timer_.now() + 1 * kj::MILLISECONDS);
      scope_.poll();
    }
    for (Client& client : clients) client.permit->finish();
    return figures;
  }

  Instant now() const { return from_kj(timer_.now()); }

  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  WriteWindow window_{Clock{timer_, [this] { return now(); }, {}}};
};

TEST_F(WriteWindowTest, Flood_KeepsTheLogBusy_WithAShortBacklog_AsTheLogChanges) {
  for (const Log log : {Log{100'000, milliseconds(1)}, Log{4'000, milliseconds(1)},
                        Log{20'000, milliseconds(150)}}) {
    const Figures figures = run({.clients = 400, .bytes = 20'000}, log);
    EXPECT_LE(figures.backlog, milliseconds(600)) << log.bytes_per_ms;
    EXPECT_GE(figures.use, 0.9) << log.bytes_per_ms;
  }
}

TEST_F(WriteWindowTest, UnevenDisk_DoesNotShrinkTheWindow) {
  run({.clients = 1, .bytes = 100}, {100'000, milliseconds(1)});
  run({.clients = 100, .bytes = 10'000}, {100'000, milliseconds(5), 300});
  EXPECT_GE(window_.bytes_max(), WriteWindow::kBytesAtStart);
}

TEST_F(WriteWindowTest, Burst_AfterAQuietTime_DoesNotWait) {
  run({.clients = 1, .bytes = 100}, {100'000, milliseconds(500)});
  std::list<WriteWindow::Permit> burst;
  for (int i = 0; i < 50; ++i) burst.emplace_back(window_, WriteWindow::Call{.bytes = 10'000});
  EXPECT_EQ(window_.waiting(), 0u);
}

TEST_F(WriteWindowTest, FixedSize_IgnoresTheMeasurements_UntilItIsUnset) {
  const Load load{.clients = 400, .bytes = 20'000};
  const Log log{4'000, milliseconds(1)};
  window_.fix_size(6'000'000);
  EXPECT_GE(run(load, log).backlog, milliseconds(1400));
  window_.fix_size(0);
  EXPECT_LE(run(load, log).backlog, milliseconds(500));
}

TEST_F(WriteWindowTest, DiskThatHasBecomeSlow_IsLearnedFromLoneWrites) {
  const Log slow{5'000, milliseconds(600)};
  run({.clients = 1, .bytes = 100}, {20'000, milliseconds(1)});
  run({.clients = 1, .bytes = 100}, slow);
  EXPECT_GE(run({.clients = 400, .bytes = 20'000}, slow).use, 0.9);
}

TEST_F(WriteWindowTest, DiskThatBecomesSlow_UnderSteadyLoad_IsLearnedToo) {
  const Load load{.clients = 200, .bytes = 20'000};
  const Log slow{5'000, milliseconds(600)};
  run(load, {20'000, milliseconds(1)});
  for (int i = 0; i < 3; ++i) run(load, slow);
  EXPECT_GE(run(load, slow).use, 0.9);
}

TEST_F(WriteWindowTest, WritesLargerThanTheWindow_GoOneAtATime) {
  const Log log{700, milliseconds(1)};
  run({.clients = 1, .bytes = 100}, log);
  run({.clients = 20, .bytes = 1'000'000}, log);
  const Figures figures = run({.clients = 20, .bytes = 1'000'000}, log);
  EXPECT_LE(figures.backlog, milliseconds(1430));
  EXPECT_GE(figures.use, 0.9);
}

TEST_F(WriteWindowTest, ClientsThatGiveUp_DoNotFillTheLog) {
  const Figures figures = run({.clients = 20, .bytes = 1'000'000, .timeout = milliseconds(10)},
                              {4'000, milliseconds(1)});
  EXPECT_LE(figures.backlog, milliseconds(500)) << "two writes";
  EXPECT_GT(figures.use, 0);
}

TEST_F(WriteWindowTest, Call_WaitsOnlyForThoseOfItsSize_AndNotForOneThatWasCancelled) {
  window_.fix_size(WriteWindow::kBytesMin);
  std::list<WriteWindow::Permit> permits;
  for (const std::size_t bytes : {1'000'000, 8'000, 60'000, 300}) {
    const WriteWindow::Call call{.bytes = bytes};
    EXPECT_TRUE(permits.emplace_back(window_, call).granted()) << bytes;
    for (int i = 0; i < 300; ++i) permits.emplace_back(window_, call);
    EXPECT_FALSE(permits.back().granted()) << bytes;
  }
  permits.pop_front();
  EXPECT_TRUE(permits.front().granted());
}

TEST_F(WriteWindowTest, Call_OvertakesTheQueueOfAnotherSender) {
  window_.fix_size(WriteWindow::kBytesMin);
  std::list<WriteWindow::Permit> busy;
  for (int i = 0; i < 2000; ++i) busy.emplace_back(window_, WriteWindow::Call{.sender = "busy"});
  const WriteWindow::Permit quiet(window_, {.sender = "quiet"});
  for (int i = 0; i < 2; ++i) {
    EXPECT_FALSE(quiet.granted());
    busy.front().finish();
    busy.pop_front();
  }
  EXPECT_TRUE(quiet.granted());
}

}  // namespace
}  // namespace coord::service
