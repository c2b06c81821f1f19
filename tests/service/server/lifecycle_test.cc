#include "service/server/lifecycle.h"

#include <gtest/gtest.h>

namespace coord::service {
namespace {

constexpr AfterShutdown exits_with(int code) {
  return {AfterShutdown::Step::kExit, code};
}

TEST(Lifecycle, StopSignal_ExitsWithZero) {
  EXPECT_EQ(after_shutdown({.signalled = true}), exits_with(0));
}

TEST(Lifecycle, ReplaceableMember_Restarts_UnlessAStopSignalArrives) {
  for (const ErrorCode error : {ErrorCode::kMemberRemoved, ErrorCode::kCorrupt}) {
    for (const bool as_etcd : {false, true}) {
      ShutdownCauses causes{.error = error, .restart_helps = true, .as_etcd = as_etcd};
      EXPECT_EQ(after_shutdown(causes), (AfterShutdown{AfterShutdown::Step::kRestart, 1}));
      causes.signalled = true;
      EXPECT_EQ(after_shutdown(causes), exits_with(0));
    }
  }
}

TEST(Lifecycle, FullFollower_Rebuilds_UnlessAStopSignalArrives) {
  ShutdownCauses causes{.error = ErrorCode::kStorageFull};
  EXPECT_EQ(after_shutdown(causes), (AfterShutdown{AfterShutdown::Step::kRebuild, 1}));
  causes.signalled = true;
  EXPECT_EQ(after_shutdown(causes), exits_with(0));
}

TEST(Lifecycle, ErrorThatNeedsAnOperator_KeepsItsCode_DespiteAStopSignal) {
  for (const bool signalled : {false, true}) {
    const auto after = [&](ErrorCode error) {
      return after_shutdown({.signalled = signalled, .error = error});
    };
    EXPECT_EQ(after(ErrorCode::kMemberRemoved), exits_with(4));
    EXPECT_EQ(after(ErrorCode::kCorrupt), exits_with(5));
    EXPECT_EQ(after(ErrorCode::kWrongIncarnation), exits_with(5));
    EXPECT_EQ(after(ErrorCode::kUnsupported), exits_with(1));
  }
}

TEST(Lifecycle, UnderTheNameEtcd_OnlyARemovalExitsWithZero) {
  EXPECT_EQ(after_shutdown({.error = ErrorCode::kMemberRemoved, .as_etcd = true}), exits_with(0));
  EXPECT_EQ(after_shutdown({.error = ErrorCode::kCorrupt, .as_etcd = true}), exits_with(5));
}

}  // namespace
}  // namespace coord::service
