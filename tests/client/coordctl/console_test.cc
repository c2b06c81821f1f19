#include "client/coordctl/io/console.h"

#include <capnp/message.h>
#include <gtest/gtest.h>

#include "schema/codec.h"

namespace coord::ctl {
namespace {

ExitCode code_of(ErrorCode code, Outcome outcome = Outcome::kNotApplied) {
  Error error;
  error.code = code;
  error.outcome = outcome;
  return exit_code_of(error);
}

TEST(ExitCode, EachKindOfFailure_HasItsOwnCode) {
  EXPECT_EQ(code_of(ErrorCode::kLeaseNotFound), ExitCode::kNotFound);
  EXPECT_EQ(code_of(ErrorCode::kNoLeaderElected), ExitCode::kNotFound);
  EXPECT_EQ(code_of(ErrorCode::kLockBusy), ExitCode::kNotHeld);
  EXPECT_EQ(code_of(ErrorCode::kNoQuorum), ExitCode::kUnavailable);
  EXPECT_EQ(code_of(ErrorCode::kUnreachable), ExitCode::kUnavailable);
  EXPECT_EQ(code_of(ErrorCode::kValueTooLarge), ExitCode::kRefused);
  EXPECT_EQ(code_of(ErrorCode::kCompacted), ExitCode::kOther);
}

TEST(ExitCode, UnknownOutcome_TakesPrecedenceOverTheErrorCode) {
  EXPECT_EQ(code_of(ErrorCode::kDeadlineExceeded, Outcome::kUnknown), ExitCode::kOutcomeUnknown);
  EXPECT_EQ(code_of(ErrorCode::kConnectionLost, Outcome::kUnknown), ExitCode::kOutcomeUnknown);
}

TEST(Printer, Hint_FollowsTheCause_NotTheWording) {
  const auto suggests_passwd = [](std::string_view message, ErrorCause cause) {
    capnp::MallocMessageBuilder wire;
    auto failure = wire.initRoot<schema::Failure>();
    encode(make_error(ErrorCode::kUnauthenticated, "{}", message).because(cause), failure);
    ::testing::internal::CaptureStderr();
    Printer(false).fail(decode(failure.asReader()));
    return ::testing::internal::GetCapturedStderr().find("user passwd") != std::string::npos;
  };
  EXPECT_TRUE(suggests_passwd("reworded", ErrorCause::kWrongPassword));
  EXPECT_FALSE(suggests_passwd("wrong user name or password", ErrorCause::kUnstated));
  EXPECT_FALSE(suggests_passwd("wrong user name or password", ErrorCause::kInvalidToken));
}

}  // namespace
}  // namespace coord::ctl
