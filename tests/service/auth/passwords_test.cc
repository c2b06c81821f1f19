// Passwords, the limits on guessing them, and tokens.
#include "service/auth/passwords.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <algorithm>
#include <ctime>
#include <deque>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "service/auth/login_throttle.h"

namespace coord::service {
namespace {

class PasswordsTest : public testing::Test {
 protected:
  ~PasswordsTest() noexcept override {}

  Passwords make(PasswordCost cost) {
    return Passwords(cost, {.post = [](const std::function<void()>& done) { done(); },
                            .run = [this](auto job) { jobs_.push_back(std::move(job)); }});
  }
  template <class T>
  T finish(kj::Promise<T> promise) {
    for (const auto& job : std::exchange(jobs_, {})) job();
    return promise.wait(scope_);
  }
  Result<bool> verify(const std::string& hash, const std::string& password) {
    return finish(passwords_.verify("ann", hash, Secret(password)).matches);
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  std::deque<std::function<void()>> jobs_;
  Passwords passwords_ = make(kCheapPasswordCost);
  const std::string hash_ = *finish(passwords_.hash(Secret("right")));
};

TEST_F(PasswordsTest, Hash_IsSalted_AndMatchesOnlyItsPassword) {
  EXPECT_NE(*finish(passwords_.hash(Secret("right"))), hash_);
  EXPECT_TRUE(*verify(hash_, "right"));
  EXPECT_FALSE(*verify(hash_, "wrong"));
  EXPECT_FALSE(*verify(hash_, std::string("right\0more", 10)));
  EXPECT_FALSE(*verify("", ""));
  EXPECT_FALSE(*verify(*finish(passwords_.hash(Secret("changed"))), "right"));
  EXPECT_FALSE(verify("damaged", "right").ok());
}

TEST_F(PasswordsTest, UnknownUser_CostsAsMuch_AsAWrongPassword) {
  Passwords real = make({});
  const std::string hash = *finish(real.hash(Secret("right")));
  EXPECT_TRUE(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$")) << hash;
  // Processor time, so that other processes matter little.
  int guesses = 0;
  const auto cost_of = [&](const std::string& stored) {
    const std::clock_t start = std::clock();
    EXPECT_FALSE(*finish(real.verify("ann", stored, Secret(std::to_string(++guesses))).matches));
    return std::clock() - start;
  };
  const std::clock_t wrong = std::min(cost_of(hash), cost_of(hash));
  const std::clock_t unknown = std::min(cost_of(""), cost_of(""));
  EXPECT_LT(wrong, 4 * unknown);
  EXPECT_LT(unknown, 4 * wrong);
}

TEST_F(PasswordsTest, Fleet_SharesOneHash_AndARepeatedPasswordIsNoNewGuess) {
  std::vector<Passwords::Verification> fleet;
  for (int i = 0; i < 1000; ++i) fleet.push_back(passwords_.verify("ann", hash_, Secret("right")));
  EXPECT_EQ(jobs_.size(), 1U);
  EXPECT_EQ(std::ranges::count(fleet, true, &Passwords::Verification::is_new_guess), 1);
  for (auto& login : fleet) EXPECT_TRUE(*finish(kj::mv(login.matches)));
  EXPECT_FALSE(passwords_.verify("ann", hash_, Secret("right")).is_new_guess);
  EXPECT_TRUE(jobs_.empty());
  EXPECT_FALSE(*verify(hash_, "wrong"));
  EXPECT_FALSE(passwords_.verify("ann", hash_, Secret("wrong")).is_new_guess);
  EXPECT_FALSE(*verify(hash_, "wrong"));
  EXPECT_TRUE(passwords_.verify("ann", hash_, Secret("another")).is_new_guess);
}

TEST_F(PasswordsTest, FullQueue_RefusesAtOnce_AndCountsAsAGuess) {
  for (std::size_t i = 0; i < Passwords::kQueueMax; ++i) {
    passwords_.verify("ann", hash_, Secret(std::to_string(i)));
  }
  auto refused = passwords_.verify("ann", hash_, Secret("one more"));
  EXPECT_TRUE(refused.is_new_guess);
  EXPECT_EQ(refused.matches.wait(scope_).error().code, ErrorCode::kOverloaded);
  EXPECT_EQ(jobs_.size(), Passwords::kQueueMax);
}

class ThrottleTest : public testing::Test {
 protected:
  // Returns whether the attempt was admitted.
  bool fail(const std::string& user, const std::string& host) {
    const auto attempt = throttle_.admit({.user = user, .host = host});
    if (attempt) throttle_.charge(*attempt);
    return attempt.ok();
  }

  Instant now_{};
  LoginThrottle throttle_{[this] { return now_; }, [] { return 1U; }};
};

TEST_F(ThrottleTest, OneClient_IsSlowed_WithoutAffectingOthers) {
  int admitted = 0;
  for (int i = 0; i <= 1000; ++i, now_ += milliseconds(100)) admitted += fail("ann", "10.0.0.1");
  EXPECT_EQ(admitted, 5 + 50);
  EXPECT_TRUE(fail("bob", "10.0.0.1"));
  EXPECT_TRUE(fail("ann", "10.0.0.2"));
  const Error error = throttle_.admit({.user = "ann", .host = "10.0.0.1"}).error();
  now_ += error.retry_after - milliseconds(1);
  EXPECT_FALSE(fail("ann", "10.0.0.1"));
  now_ += milliseconds(1);
  EXPECT_TRUE(fail("ann", "10.0.0.1"));
}

TEST_F(ThrottleTest, OneNetwork_IsSlowed_AcrossUsersAndAddresses) {
  int admitted = 0;
  for (int i = 1; i <= 100; ++i)
    admitted += fail(std::to_string(i), fmt::format("[2001:db8::{}]", i));
  EXPECT_EQ(admitted, 30);
  EXPECT_TRUE(fail("ann", "[2001:db8:0:1::1]"));
  EXPECT_TRUE(fail("ann", "[::ffff:10.0.0.1]"));
}

TEST_F(ThrottleTest, ManyStrangers_GetOneGuessEach_AndDoNotLockTheUserOut) {
  for (int i = 0; i < 40; ++i) ASSERT_TRUE(fail("ann", fmt::format("10.0.1.{}", i)));
  for (int i = 0; i < 40; ++i) EXPECT_FALSE(fail("ann", fmt::format("10.0.1.{}", i)));
  for (int i = 0; i < 100; ++i) {
    const auto attempt = throttle_.admit({.user = "ann", .host = "10.0.0.1"});
    ASSERT_TRUE(attempt.ok());
    throttle_.charge(*attempt);
    throttle_.refund(*attempt);
  }
}

TEST(Token, IsRandom_AndHashedWithSha256) {
  EXPECT_NE(make_token({}).view(), make_token({}).view());
  const Secret zeros = make_token([] { return 0U; });
  EXPECT_EQ(zeros.view(), "coord_" + std::string(64, '0'));
  EXPECT_EQ(hash_token(zeros.view())->substr(0, 4), "\xbd\xc1\x91\x70");
}

RC_GTEST_PROP(Token, Parser_AcceptsAnEdit_OnlyOfOneHexDigit, (const std::string& inserted)) {
  const auto word = *rc::gen::arbitrary<std::uint64_t>();
  const std::string token(make_token([word] { return word; }).view());
  const auto at = *rc::gen::inRange<std::size_t>(0, token.size());
  std::string edited = token;
  edited.replace(at, 1, inserted.substr(0, *rc::gen::inRange<std::size_t>(0, 3)));
  const bool is_digit = at >= 6 && edited.size() == token.size() &&
                        std::string_view("0123456789abcdef").find(edited[at]) != std::string::npos;
  RC_ASSERT(hash_token(edited).ok() == (edited == token || is_digit));
  if (is_digit && edited != token) RC_ASSERT(*hash_token(edited) != *hash_token(token));
  RC_ASSERT(!hash_token(inserted).ok());
}

}  // namespace
}  // namespace coord::service
