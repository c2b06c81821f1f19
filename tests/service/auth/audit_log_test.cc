#include "service/auth/audit_log.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <deque>
#include <filesystem>
#include <fstream>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace coord::service {
namespace {

class AuditLogTest : public testing::Test {
 protected:
  AuditLogTest() {
    std::filesystem::create_directories(folder_);
    log_.emplace(path_,
                 AuditLog::Dependencies{
                     .clock = {timer_, [] { return Instant(); }, [] { return 1'700'000'000'007U; }},
                     .member_name = [] { return "n1"; },
                     .warn = [this](const std::string& line) { warnings_.push_back(line); },
                     .post = [](const std::function<void()>& done) { done(); },
                     .run = [this](auto job) { jobs_.push_back(std::move(job)); }});
  }
  ~AuditLogTest() noexcept override {
    log_.reset();
    std::filesystem::remove_all(folder_);
  }

  void add(const std::string& user, const Status& outcome = {}) {
    log_->add({AuditRecord::Event::kLogin, user, "10.0.0.1:5", "password"}, outcome);
  }
  // Lets the worker finish first.
  std::vector<nlohmann::json> lines(const std::filesystem::path& path) {
    for (; !jobs_.empty(); jobs_.pop_front()) jobs_.front()();
    std::vector<nlohmann::json> all;
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);) all.push_back(nlohmann::json::parse(line));
    return all;
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  const std::filesystem::path folder_ =
      std::filesystem::path(testing::TempDir()) / fmt::format("coord-audit-{}", ::getpid());
  const std::filesystem::path path_ = folder_ / "audit.log";
  std::deque<std::function<void()>> jobs_;
  std::vector<std::string> warnings_;
  std::optional<AuditLog> log_;
};

TEST_F(AuditLogTest, File_IsPrivate_AndUsersTextStaysInItsField) {
  EXPECT_FALSE(std::filesystem::exists(path_));
  add("a\"}\n{\x1b\xff");
  const auto all = lines(path_);
  ASSERT_EQ(all.size(), 1U);
  EXPECT_EQ(all[0].dump(-1, ' ', true),
            R"({"address":"10.0.0.1:5","event":"login","member":"n1","outcome":"ok",)"
            R"("time":"2023-11-14T22:13:20.007Z","user":"a\"}\n{\u001b\ufffd","what":"password"})");
  EXPECT_EQ(std::filesystem::status(path_).permissions(), std::filesystem::perms(0600));
}

TEST_F(AuditLogTest, Records_GoToANewFile_AfterRotationOrRemoval) {
  add("first");
  ASSERT_EQ(lines(path_).size(), 1U);
  std::filesystem::rename(path_, folder_ / "old");
  add("second");
  EXPECT_EQ(lines(path_).at(0).at("user"), "second");
  EXPECT_EQ(lines(folder_ / "old").size(), 1U);
  std::filesystem::remove(path_);
  add("third");
  EXPECT_EQ(lines(path_).at(0).at("user"), "third");
}

TEST_F(AuditLogTest, FloodOfRefusals_IsSummarized_ButHidesNoLogin) {
  const Error refusal = make_error(ErrorCode::kUnauthenticated, "no");
  for (std::size_t i = 0; i < AuditLog::kRefusalsPerWindow + 500; ++i) add("ann", refusal);
  add("bob");
  timer_.advanceTo(timer_.now() + to_kj(AuditLog::kWindow));
  scope_.poll();
  add("eve", refusal);
  const auto all = lines(path_);
  ASSERT_EQ(all.size(), AuditLog::kRefusalsPerWindow + 3);
  EXPECT_EQ(all.end()[-3].at("user"), "bob");
  EXPECT_EQ(all.end()[-2].at("count"), 500);
  EXPECT_EQ(all.end()[-2].at("address"), "10.0.0.1");
  EXPECT_EQ(all.end()[-1].at("user"), "eve");
}

TEST_F(AuditLogTest, FailingFile_WarnsOnce_AndTheLossIsReportedLater) {
  std::filesystem::create_directory(path_);
  for (int i = 0; i < 3; ++i) {
    add("lost");
    lines(folder_ / "none");
  }
  EXPECT_EQ(warnings_.size(), 1U);
  EXPECT_EQ(log_->dropped(), 3U);
  std::filesystem::remove(path_);
  add("kept");
  const auto all = lines(path_);
  ASSERT_EQ(all.size(), 2U);
  EXPECT_EQ(all[0].at("event"), "lost");
  EXPECT_EQ(all[0].at("count"), 3);
}

TEST_F(AuditLogTest, Queue_IsBounded_AndWrittenAtShutdown) {
  const std::string what(16'000, 'x');
  const std::size_t records = AuditLog::kQueuedBytesMax / what.size() + 10;
  for (std::size_t i = 0; i < records; ++i) {
    log_->add({AuditRecord::Event::kAdministration, "root", "10.0.0.1:5", what}, {});
  }
  const std::uint64_t dropped = log_->dropped();
  EXPECT_GT(dropped, 0U);
  log_.reset();
  std::ifstream file(path_);
  std::size_t written = 0;
  for (std::string line; std::getline(file, line);) ++written;
  EXPECT_EQ(written, records - dropped + 1) << "the last line reports the loss";
}

}  // namespace
}  // namespace coord::service
