// Tests the resolver with lookups that block until the test answers them.
#include "schema/rpc/net/resolver.h"

#include <gtest/gtest.h>

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace coord::rpc {
namespace {

// A fake system resolver. Shared with the resolver's threads, which may outlive the test.
class SlowNames {
 public:
  // On a resolver's thread: blocks until the test answers.
  Resolver::Answer look_up(const std::string& host) {
    std::unique_lock lock(mutex_);
    ++asked_[host];
    changed_.notify_all();
    changed_.wait(lock, [&] { return answers_.contains(host); });
    ++answered_;
    changed_.notify_all();
    return answers_[host];
  }

  void answer(const std::string& host, const std::string& address) {
    Resolver::Answer answer;
    if (address.empty()) {
      answer.failure = "Name or service not known";
    } else {
      answer.addresses.push_back(*numeric_address({address, 0}));
    }
    const std::lock_guard lock(mutex_);
    answers_[host] = answer;
    changed_.notify_all();
  }
  void wait_until_asked(std::size_t names) {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return asked_.size() >= names; });
  }
  void wait_until_answered(int times) {
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return answered_ >= times; });
  }
  int asked(const std::string& host) {
    const std::lock_guard lock(mutex_);
    return asked_[host];
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::map<std::string, int> asked_;
  std::map<std::string, Resolver::Answer> answers_;
  int answered_ = 0;
};

class ResolverTest : public testing::Test {
 protected:
  using Addresses = std::vector<SocketAddress>;

  ~ResolverTest() noexcept override {}

  Resolver make_resolver(std::size_t threads_max = 8) {
    return Resolver([names = names_](const std::string& host) { return names->look_up(host); },
                    threads_max);
  }
  static std::string wait(kj::Promise<Addresses>& promise, Loop& loop) {
    std::string text;
    for (const SocketAddress& address : promise.wait(loop.wait_scope())) {
      text += address.to_string() + " ";
    }
    return text;
  }

  const std::shared_ptr<SlowNames> names_ = std::make_shared<SlowNames>();
};

TEST_F(ResolverTest, SlowNames_DoNotBlockOthers) {
  Loop loop;
  Resolver resolver = make_resolver();
  std::vector<kj::Promise<Addresses>> slow;
  for (int i = 0; i < 5; ++i) {
    slow.push_back(resolver.resolve(loop.impl(), {"slow" + std::to_string(i), 1}));
  }
  names_->wait_until_asked(5);
  names_->answer("quick", "10.0.0.1");
  auto quick = resolver.resolve(loop.impl(), {"quick", 4701});
  EXPECT_EQ(wait(quick, loop), "10.0.0.1:4701 ");
  for (auto& each : slow) EXPECT_FALSE(each.poll(loop.wait_scope()));
  for (int i = 0; i < 5; ++i) names_->answer("slow" + std::to_string(i), "10.0.0.2");
  for (auto& each : slow) EXPECT_EQ(wait(each, loop), "10.0.0.2:1 ");
}

TEST_F(ResolverTest, Lookup_IsAbandoned_WhenTheLoopIsDestroyed) {
  {
    Resolver resolver = make_resolver();
    Loop loop;
    auto waits = resolver.resolve(loop.impl(), {"slow", 1});
    names_->wait_until_asked(1);
    auto dropped = resolver.resolve(loop.impl(), {"slow", 2});
    EXPECT_FALSE(waits.poll(loop.wait_scope()));
  }
  // No waiter is left.
  names_->answer("slow", "10.0.0.1");
  names_->wait_until_answered(1);
}

TEST_F(ResolverTest, NameThatIsBeingLookedUp_IsNotLookedUpTwice) {
  Resolver resolver = make_resolver();
  Loop loop;
  { auto too_late = resolver.resolve(loop.impl(), {"slow", 1}); }
  auto first = resolver.resolve(loop.impl(), {"slow", 1});
  names_->wait_until_asked(1);
  { auto too_late = resolver.resolve(loop.impl(), {"slow", 1}); }
  auto second = resolver.resolve(loop.impl(), {"slow", 2});
  names_->answer("slow", "10.0.0.1");
  EXPECT_EQ(wait(first, loop), "10.0.0.1:1 ");
  EXPECT_EQ(wait(second, loop), "10.0.0.1:2 ");
  EXPECT_EQ(names_->asked("slow"), 1);
  // A later request resolves it again, because addresses change.
  names_->answer("slow", "10.0.0.9");
  auto third = resolver.resolve(loop.impl(), {"slow", 3});
  EXPECT_EQ(wait(third, loop), "10.0.0.9:3 ");
}

TEST_F(ResolverTest, Names_AreQueuedAtTheThreadLimit_AndSkippedWhenCancelled) {
  Resolver resolver = make_resolver(2);
  Loop loop;
  auto a = resolver.resolve(loop.impl(), {"a", 1});
  auto b = resolver.resolve(loop.impl(), {"b", 1});
  names_->wait_until_asked(2);
  auto c = resolver.resolve(loop.impl(), {"c", 1});
  auto d = resolver.resolve(loop.impl(), {"d", 1});
  c = nullptr;
  names_->answer("c", "10.0.0.3");
  names_->answer("d", "10.0.0.4");
  names_->answer("a", "10.0.0.1");
  EXPECT_EQ(wait(d, loop), "10.0.0.4:1 ");
  EXPECT_EQ(names_->asked("c"), 0);
  EXPECT_FALSE(b.poll(loop.wait_scope()));
  names_->answer("b", "10.0.0.2");
  EXPECT_EQ(wait(b, loop), "10.0.0.2:1 ");
}

TEST_F(ResolverTest, Failure_NamesTheHostAndTheCause) {
  Resolver resolver = make_resolver();
  Loop loop;
  names_->answer("db1", "");
  auto promise = resolver.resolve(loop.impl(), {"db1", 4701});
  KJ_IF_MAYBE (exception, kj::runCatchingExceptions([&] { wait(promise, loop); })) {
    EXPECT_EQ(exception->getType(), kj::Exception::Type::DISCONNECTED);
    EXPECT_STREQ(exception->getDescription().cStr(),
                 "cannot resolve 'db1': Name or service not known");
  } else {
    FAIL() << "resolved";
  }
}

}  // namespace
}  // namespace coord::rpc
