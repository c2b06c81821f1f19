#include <gtest/gtest.h>

#include "raft/base/prng.h"
#include "service/settings/cluster_settings.h"

namespace coord::service {
namespace {

// Each list is an edit of the last valid one, so that they share a beginning and an end.
TEST(QuotaLists, ReadingOnlyTheDifference_EqualsReadingAll) {
  const Setting& setting = *find_setting(kPrefixKeysQuota);
  const std::vector<std::string> pieces = {"",  "",  "a",    "b",    "0",  "1",
                                           ",", "=", "a=1,", ",b=2", "c=3"};
  Prng random(1);
  StoredSettings stored;
  StoredSettings in_force;
  std::map<std::string, std::uint64_t> followed;
  for (int step = 0; step < 3000; ++step) {
    std::string text = stored[setting.name];
    const std::size_t at = random.below(text.size() + 1);
    const std::size_t removed = random.below(step % 50 == 0 ? 40 : 2);
    text.replace(at, removed, pieces[random.below(pieces.size())]);
    const auto whole = read_value(setting, text);
    const auto checked = check_setting({}, stored, {setting.name, text});
    ASSERT_EQ(checked.ok(), whole.ok()) << stored[setting.name] << " -> " << text;
    if (!whole) continue;
    ASSERT_EQ(checked->value, *whole);
    stored[setting.name] = *whole;
    std::vector<std::string> warnings;
    for (const QuotaChange& change : follow_quota_lists({}, stored, in_force, warnings)) {
      for (const auto& [name, limit] : change.before) followed.erase(name);
      followed.insert(change.after.begin(), change.after.end());
    }
    ASSERT_EQ(followed, *parse_prefix_limits(setting.kind, *whole));
  }
}

TEST(QuotaLists, OneChangeAmongThousands_ReachesOnlyItsNeighbours) {
  std::string list = "=5";
  for (int team = 1000; team < 3000; ++team) list += fmt::format(",t{}/=7", team);
  StoredSettings in_force = {{"max-prefix-keys", list}};
  list.replace(list.find("t2000/=7"), 8, "t2000/=80");
  std::vector<std::string> warnings;
  const auto changes = follow_quota_lists({}, {{"max-prefix-keys", list}}, in_force, warnings);
  ASSERT_EQ(changes.size(), 1u);
  EXPECT_EQ(changes[0].after.size(), 3u);
  EXPECT_EQ(changes[0].after.at("t2000/"), 80u);
}

}  // namespace
}  // namespace coord::service
