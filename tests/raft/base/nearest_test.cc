#include "raft/base/nearest.h"

#include <gtest/gtest.h>

namespace coord {
namespace {

const std::vector<std::string> kNames = {"get", "del", "data-dir", "initial-cluster"};

TEST(Nearest, SmallTypo_IsCorrected) {
  EXPECT_EQ(nearest("gte", kNames), "get");
  EXPECT_EQ(nearest("gt", kNames), "get");
  EXPECT_EQ(nearest("gett", kNames), "get");
  EXPECT_EQ(nearest("gat", kNames), "get");
  EXPECT_EQ(nearest("datadir", kNames), "data-dir");
  EXPECT_EQ(nearest("inital-clustre", kNames), "initial-cluster");
}

TEST(Nearest, CaseAndUnderscores_AreIgnored) {
  EXPECT_EQ(nearest("DATA_DIR", kNames), "data-dir");
}

TEST(Nearest, DistantText_HasNoMatch) {
  for (const char* typed : {"", "g", "ls", "move", "cluster", "data"}) {
    EXPECT_EQ(nearest(typed, kNames), "") << typed;
  }
  EXPECT_EQ(nearest(std::string(1'000'000, 'a'), kNames), "");
}

TEST(Nearest, ClosestOfSeveral_Wins) {
  EXPECT_EQ(nearest("lock", {"clock", "lock"}), "lock");
  EXPECT_EQ(nearest("prev", {"prefix", "prev"}), "prev");
}

}  // namespace
}  // namespace coord
