// Members with full disks keep running, refuse new data, and resume when there is space. Each
// member gets its own small tmpfs, which requires root or a user namespace.
#include <coord/client.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

using testing::HasSubstr;

// Lets an ordinary user mount a tmpfs, as root of a user namespace. The process must have a single
// thread. Returns false, with errno set, if the system forbids a step.
bool become_root() {
  const auto user = ::geteuid();
  const auto group = ::getegid();
  if (user == 0) return true;
  return ::unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0 &&
         std::ofstream("/proc/self/setgroups") << "deny" << std::flush &&
         std::ofstream("/proc/self/uid_map") << "0 " << user << " 1" << std::flush &&
         std::ofstream("/proc/self/gid_map") << "0 " << group << " 1" << std::flush;
}

class SmallDisk {
 public:
  SmallDisk(std::string directory, int mib) : directory_(std::move(directory)) {
    std::filesystem::create_directories(directory_);
    const std::string size = "size=" + std::to_string(mib) + "m";
    mounted_ = become_root() && ::mount("tmpfs", directory_.c_str(), "tmpfs", 0, size.c_str()) == 0;
    if (!mounted_) why_not_ = std::strerror(errno);
  }
  ~SmallDisk() {
    if (mounted_) ::umount2(directory_.c_str(), MNT_DETACH);
  }
  SmallDisk(const SmallDisk&) = delete;
  SmallDisk& operator=(const SmallDisk&) = delete;

  bool mounted() const { return mounted_; }
  const std::string& why_not() const { return why_not_; }
  // Fills the disk with an unrelated file, by default to the last byte.
  void fill(std::streamoff bytes = 1 << 30) {
    std::ofstream out(file(), std::ios::binary);
    const std::string block(1 << 16, 'x');
    while (out && out.tellp() < bytes) out << block << std::flush;
  }
  void free() { std::filesystem::remove(file()); }

 private:
  std::string file() const { return directory_ + "/filler"; }

  std::string directory_;
  std::string why_not_;
  bool mounted_ = false;
};

class FullDisk : public testing::Test {
 protected:
  void SetUp() override {
    for (int member = 0; member < cluster_.size(); ++member) {
      disks_.push_back(std::make_unique<SmallDisk>(cluster_.data_directory(member), 160));
      if (!disks_.back()->mounted()) GTEST_SKIP() << "no file system: " << disks_.back()->why_not();
    }
    cluster_.start_all();
    cluster_.wait_until_serving();
  }
  void TearDown() override {
    cluster_.kill_all();
    disks_.clear();
  }

  static std::string key(std::size_t writer, std::size_t number) {
    return "load/" + std::to_string(writer) + "/" + std::to_string(number);
  }
  static std::string value(std::size_t writer, std::size_t number) {
    return key(writer, number) + std::string(60'000, 'v');
  }
  Client client() {
    return Client({.endpoints = cluster_.endpoint_list(), .timeout = seconds(20)});
  }

  // Writes until a put is refused. Returns the number of acknowledged writes per writer.
  std::vector<std::size_t> write_until_refused() {
    std::vector<std::size_t> acknowledged(8);
    std::vector<std::string> errors(acknowledged.size());
    std::vector<std::thread> writers;
    for (std::size_t writer = 0; writer < acknowledged.size(); ++writer) {
      writers.emplace_back([&, writer] {
        Client own = client();
        for (std::size_t& number = acknowledged[writer];; ++number) {
          const auto put = own.put(key(writer, number), value(writer, number));
          if (put) continue;
          errors[writer] = std::string(to_string(put.error().code)) + ": " + put.error().message;
          return;
        }
      });
    }
    for (std::thread& writer : writers) writer.join();
    for (const std::string& error : errors) {
      EXPECT_THAT(error, HasSubstr("storageFull: the disk of n"));
      EXPECT_THAT(error,
                  HasSubstr(std::filesystem::path(cluster_.data_directory(0)).parent_path()));
      EXPECT_THAT(error, HasSubstr("40.0 MiB are kept in reserve"));
    }
    return acknowledged;
  }
  void expect_there(const std::vector<std::size_t>& acknowledged, std::size_t first_writer) {
    Client reader = client();
    for (std::size_t writer = first_writer; writer < acknowledged.size(); ++writer) {
      for (std::size_t number = 0; number < acknowledged[writer]; ++number) {
        const auto found = reader.get(key(writer, number));
        ASSERT_TRUE(found) << found.error().message;
        ASSERT_TRUE(found->found()) << key(writer, number) << " is lost";
        ASSERT_EQ(found->value(), value(writer, number));
      }
    }
  }
  void expect_all_running() {
    for (int member = 0; member < cluster_.size(); ++member) {
      EXPECT_TRUE(cluster_.process(member).running()) << cluster_.log(member);
    }
  }
  bool writes_again() {
    return eventually(
        [&] {
          return cluster_.ctl({"put", "again", "1"}).exit_code == 0;
        },
        Milliseconds(60000));
  }
  std::size_t count(int member, const std::string& text) {
    std::size_t count = 0;
    for (const std::string& line : lines(cluster_.log(member))) {
      if (line.find(text) != std::string::npos) ++count;
    }
    return count;
  }

  Cluster cluster_;
  std::vector<std::unique_ptr<SmallDisk>> disks_;
};

TEST_F(FullDisk, OnAllMembers_IsFreedByDeletes_AndLosesNothing) {
  const auto acknowledged = write_until_refused();
  expect_all_running();
  expect_there(acknowledged, 0);
  EXPECT_EQ(cluster_.ctl({"health"}).exit_code, 0);
  EXPECT_THAT(cluster_.ctl({"health", "--strict"}).err, HasSubstr("are kept in reserve"));
  EXPECT_THAT(cluster_.ctl({"status"}).err, HasSubstr("are kept in reserve"));

  EXPECT_LE(count(cluster_.leader(), "refuses new data"), 3u)
      << "one line per episode, not per write";

  // Members also start on a full disk.
  cluster_.kill_all();
  cluster_.start_all();
  cluster_.wait_until_serving();
  expect_there(acknowledged, 7);

  // Delete three quarters of the data.
  for (const char* prefix : {"load/0", "load/1", "load/2", "load/3", "load/4", "load/5"}) {
    const RunResult deleted =
        cluster_.ctl({"del", prefix, "--prefix", "--yes"}, {}, Milliseconds(60000));
    EXPECT_EQ(deleted.exit_code, 0) << deleted.err;
  }
  EXPECT_TRUE(writes_again()) << cluster_.log(cluster_.leader());
  expect_all_running();
  expect_there(acknowledged, 6);
}

TEST_F(FullDisk, OnOneFollower_BlocksNoWrites_AndItCatchesUpLater) {
  const int leader = cluster_.leader();
  const int full = (leader + 1) % 3;
  disks_[full]->fill();
  Client writer = client();
  for (std::size_t number = 0; number < 400; ++number) {
    const auto put = writer.put(key(0, number), value(0, number));
    ASSERT_TRUE(put) << put.error().message;
  }
  EXPECT_TRUE(eventually([&] { return count(full, "stops appending data") == 1; }))
      << cluster_.log(full);
  EXPECT_EQ(cluster_.leader(), leader) << "it does not campaign";
  expect_all_running();
  disks_[full]->free();
  const std::string last = key(0, 399);
  EXPECT_TRUE(eventually(
      [&] {
        return cluster_.ctl({"get", last, "--stale", "--endpoints", cluster_.endpoint(full)})
                   .exit_code == 0;
      },
      Milliseconds(60000)))
      << cluster_.log(full);
  expect_all_running();
}

TEST_F(FullDisk, MemberWithoutRoomForTheState_SaysSo_AndIsRebuiltFromFullMembers) {
  const int behind = (cluster_.leader() + 1) % 3;
  cluster_.kill(behind);
  write_until_refused();
  disks_[behind]->fill(100 << 20);
  cluster_.start(behind);
  RunResult health;
  EXPECT_TRUE(eventually([&] {
    health = cluster_.ctl({"health", "--strict"});
    return health.err.find(cluster_.name(behind) + " has not enough disk space") !=
           std::string::npos;
  })) << health.err
      << cluster_.log(behind);
  cluster_.kill(behind);
  disks_[behind]->free();
  cluster_.start(behind, {"--rebuild"});
  EXPECT_TRUE(
      eventually([&] { return count(behind, "rebuild complete") == 1; }, Milliseconds(60000)))
      << cluster_.log(behind) << cluster_.log(cluster_.leader());
}

TEST_F(FullDisk, FilledByOtherFiles_RefusesWritesUntilTheyAreRemoved) {
  ASSERT_EQ(cluster_.ctl({"put", "k", "1"}).exit_code, 0);
  for (auto& disk : disks_) disk->fill();
  RunResult refused;
  EXPECT_TRUE(eventually([&] {
    refused = cluster_.ctl({"put", "k", "2"});
    return refused.err.find("are kept in reserve") != std::string::npos;
  })) << refused.err;
  EXPECT_EQ(cluster_.ctl({"get", "k", "--value-only"}).exit_code, 0);
  for (int member = 0; member < 3; ++member) cluster_.kill(member);
  cluster_.start_all();
  cluster_.wait_until_serving();
  expect_all_running();
  for (auto& disk : disks_) disk->free();
  EXPECT_TRUE(writes_again()) << cluster_.log(cluster_.leader());
}

}  // namespace
}  // namespace coord::test
