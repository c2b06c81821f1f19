// The store against a std::map: random writes, stepwise checkpoints, snapshots, replacements,
// restarts, and power cuts at any disk operation.
#include <gtest/gtest.h>

#include <algorithm>

#include "raft/base/prng.h"
#include "service/store/snapshot.h"
#include "tests/service/state/map_tables.h"
#include "tests/service/store/fixture.h"
#include "tests/service/store/memory_database.h"

namespace coord::service {
namespace {

constexpr Table kTables[] = {Table::kKeys, Table::kChanges, Table::kLocks, Table::kValues};
constexpr std::string_view kPositionKey = "position";

// Keys that collide often: short ones over a small alphabet, and long ones with shared prefixes
// that end around the slice boundaries of layers.h (510 bytes, then every 502).
std::string random_key(Prng& random) {
  if (random.chance(2, 3)) {
    std::string key;
    for (std::uint64_t i = 0, n = random.between(1, 5); i < n; ++i)
      key += "ab\0\xff"[random.below(4)];
    return key;
  }
  constexpr std::size_t kCuts[] = {510, 1012, 1514, 8192};
  const std::size_t length = kCuts[random.below(random.chance(1, 8) ? 4 : 3)] + random.below(5) - 2;
  std::string key(length, random.chance(3, 4) ? 'a' : '\0');
  for (int i = 0; i < 2; ++i) {
    const std::size_t back = random.below(6);
    const std::size_t place =
        random.chance(1, 2) ? length - 1 - back : kCuts[random.below(3)] + 2 - back;
    if (place < length) key[place] = "ab\0\xff"[random.below(4)];
  }
  return key;
}

// Changes a store and a map in the same way.
class Writer {
 public:
  Writer(Prng& random, Reference& reference) : random_(random), reference_(reference) {}

  void write(Store& store) {
    const Table table = kTables[random_.below(std::size(kTables))];
    auto& reference = reference_[static_cast<std::size_t>(table)];
    if (table == Table::kValues && !reference.empty() && random_.chance(2, 5)) {
      const std::string key = known(reference);
      store.erase(table, key);
      reference.erase(key);
    } else if (table == Table::kValues) {
      const std::string key = fmt::format("{:08}", ++next_);
      store.put(table, key, reference[key] = random_value());
    } else if (!is_queue(table)) {
      const std::string key = known_or_random(reference);
      if (random_.chance(1, 3)) {
        store.erase(table, key);
        reference.erase(key);
      } else {
        const std::string value = random_value();
        store.put(table, key, value);
        reference[key] = value;
      }
    } else if (random_.chance(9, 10)) {
      const std::string key = fmt::format("{:08}", next_ += 1 + random_.below(3));
      const std::string value = random_value();
      store.append(table, key, value);
      reference[key] = value;
    } else {
      const std::string key = random_.chance(1, 8) ? fmt::format("{:08}", next_ + 1)
                              : reference.empty()  ? fmt::format("{:08}", 0)
                                                   : known(reference);
      store.erase_before(table, key);
      reference.erase(reference.begin(), reference.lower_bound(key));
    }
  }
  std::string known_or_random(const std::map<std::string, std::string>& reference) {
    return reference.empty() || random_.chance(1, 2) ? random_key(random_) : known(reference);
  }

 private:
  std::string known(const std::map<std::string, std::string>& reference) const {
    return std::next(reference.begin(),
                     static_cast<std::ptrdiff_t>(random_.below(reference.size())))
        ->first;
  }
  std::string random_value() {
    constexpr std::size_t kSizes[] = {0, 20, 300, 1960, 9000, 70'000};
    return std::string(kSizes[random_.below(random_.chance(1, 20) ? 6 : 3)] + random_.below(20),
                       static_cast<char>('0' + random_.below(10)));
  }

  Prng& random_;
  Reference& reference_;
  std::uint64_t next_ = 0;
};

// A store on a machine that can lose power at any moment. It has no threads, because the simulated
// disk allows only one.
class ModelledStore {
 public:
  explicit ModelledStore(std::uint64_t seed) : random_(seed), disk_(files_, seed) { start(); }

  void run(int steps) {
    for (int i = 0; i < steps && !testing::Test::HasFatalFailure(); ++i) step();
    restart();
  }
  int power_cuts() const { return power_cuts_; }

 private:
  void start() {
    while (store_ == nullptr) {
      auto opened = Store::open({.directory = kDirectory,
                                 .open = disk_.opener(),
                                 .transaction_records = 1 + random_.below(200),
                                 .run = queue_.post()},
                                files_, queue_.post(), [this](const Error&) { failed_ = true; });
      if (opened.ok()) {
        store_ = std::move(*opened);
      } else {
        // Power may also be cut during startup.
        ASSERT_TRUE(files_.stopped()) << opened.error().message;
        lose_power();
      }
    }
    // The state records the index of its own last entry.
    const auto position = store_->get(Table::kMeta, kPositionKey);
    const std::uint64_t index = position ? std::stoull(std::string(*position)) : 0;
    EXPECT_GE(index, durable_) << "the log was truncated up to there";
    reference_ = states_[index];
    states_.erase(states_.upper_bound(index), states_.end());
    index_ = std::max(index_, index);
    // A machine that has stopped cannot read its value files.
    ASSERT_TRUE(files_.stopped() || contents_of(*store_) == reference_);
  }

  void step() {
    const std::uint64_t what = random_.below(100);
    if (what < 10) {
      store_->reclaim({});
      if (store_->reclaiming()) queue_.run_one();
    } else if (what < 65) {
      for (std::uint64_t n = random_.below(40); n > 0; --n) writer_.write(*store_);
    } else if (what < 80) {
      advance_checkpoint();
    } else if (what < 84) {
      ASSERT_TRUE(files_.stopped() || contents_of(*store_) == reference_);
    } else if (what < 87) {
      replace();
    } else if (what < 89) {
      restart();
    } else if (!store_->checkpointing()) {
      files_.stop_at_operation(random_.below(15));
    }
    if (failed_) cut_power();
  }

  void advance_checkpoint() {
    if (store_->checkpointing()) {
      for (int i = 0; i < 3 && !queue_.empty(); ++i) queue_.run_one();
      return;
    }
    store_->put(Table::kMeta, kPositionKey, std::to_string(++index_));
    reference_[0][std::string(kPositionKey)] = std::to_string(index_);
    states_[index_] = reference_;
    store_->checkpoint({Term(1), Index(index_)}, [this, index = index_] { durable_ = index; });
  }

  // Installs a later state from another member's snapshot.
  void replace() {
    if (store_->checkpointing()) return;
    index_ += 10;
    Reference later = reference_;
    later[0][std::string(kPositionKey)] = std::to_string(index_);
    later[1]["from another member"] = std::to_string(index_);
    disk_.at("/incoming") = {};
    auto builder = StateBuilder::begin(disk_.opener(), "/incoming");
    if (!builder.ok()) return cut_power();
    try {
      for (std::size_t i = 0; i < kTableCount; ++i) {
        for (const auto& [key, value] : later[i]) {
          (*builder)->put(static_cast<Table>(i), key, value);
        }
      }
    } catch (const DatabaseFailure&) {
      return cut_power();
    }
    const raft::LogId position{Term(1), Index(index_)};
    auto built = (*builder)->finish(position, position);
    if (!built.ok()) return cut_power();
    states_[index_] = later;
    bool done = false;
    store_->replace(std::move(*built), [&] { done = true; });
    while (!done && !failed_) queue_.run_one();
    if (failed_) return;
    durable_ = index_;
    reference_ = std::move(later);
    ASSERT_TRUE(files_.stopped() || contents_of(*store_) == reference_);
  }

  void stop() {
    store_.reset();
    while (!queue_.empty()) queue_.run_one();
    failed_ = false;
  }
  void restart() {
    stop();
    if (files_.stopped()) lose_power();
    start();
  }
  void cut_power() {
    stop();
    lose_power();
    start();
  }
  void lose_power() {
    ++power_cuts_;
    files_.power_cut(random_.next());
  }

  static constexpr const char* kDirectory = "/state";

  Prng random_;
  raft::testing::FaultFileSystem files_;
  MemoryDisk disk_;
  test::PostedLoop queue_;
  std::unique_ptr<Store> store_;
  bool failed_ = false;
  int power_cuts_ = 0;
  Reference reference_;
  Writer writer_{random_, reference_};
  std::uint64_t index_ = 0;
  std::uint64_t durable_ = 0;                                    // the log starts after this entry
  std::map<std::uint64_t, Reference> states_{{0, Reference()}};  // as of each checkpoint
};

TEST(StoreProperty, MatchesAMap_ThroughCheckpointsSnapshotsAndCrashes) {
  int power_cuts = 0;
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    ModelledStore machine(seed);
    machine.run(300);
    power_cuts += machine.power_cuts();
    if (testing::Test::HasFatalFailure()) return;
  }
  EXPECT_GT(power_cuts, 40) << "too few power cuts were simulated";
}

// The same on LMDB, without power cuts.
TEST(StoreProperty, MatchesAMap_OnLmdb) {
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    Prng random(seed);
    Reference reference;
    Writer writer(random, reference);
    Fixture f;
    f.open();
    std::uint64_t index = 0;
    for (int step = 0; step < 400; ++step) {
      for (std::uint64_t n = random.below(30); n > 0; --n) writer.write(*f.store);
      f.store->reclaim({});
      if (random.chance(1, 3)) {
        if (f.store->checkpointing()) {
          f.queue.run_one();
        } else {
          f.store->checkpoint({Term(1), Index(++index)}, [] {});
        }
      }
      const Table table = kTables[random.below(std::size(kTables))];
      const auto& expected = reference[static_cast<std::size_t>(table)];
      const std::string key = writer.known_or_random(expected);
      const auto found = expected.find(key);
      ASSERT_EQ(f.get(key, table), found == expected.end() ? "(none)" : found->second);
      auto cursor = f.store->seek(table, key);
      const auto bound = expected.lower_bound(key);
      ASSERT_EQ(cursor->valid(), bound != expected.end());
      ASSERT_TRUE(!cursor->valid() || cursor->key() == bound->first);
      cursor.reset();  // before the store closes
      if (step % 50 == 0) {
        ASSERT_TRUE(contents_of(*f.store) == reference);
      }
      if (step % 100 == 99) {
        f.finish();
        f.checkpoint(++index);
        f.open();
        ASSERT_TRUE(contents_of(*f.store) == reference);
      }
    }
  }
}

}  // namespace
}  // namespace coord::service
