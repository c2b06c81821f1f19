// The driver for libcoord. drivers.py describes it.
#include <coord/client.h>

#include <cstdlib>
#include <fstream>
#include <iostream>
#include <mutex>
#include <set>
#include <sstream>
#include <stop_token>
#include <string>
#include <utility>
#include <vector>

namespace {

using namespace coord;

template <class Outcome>
Outcome must(Outcome outcome) {
  if (outcome) return outcome;
  std::cerr << outcome.error().message << '\n';
  std::_Exit(EXIT_FAILURE);
}

struct Batch {
  Client& client;
  std::vector<std::string> keys = {};
  std::string prefix = {};
  std::uint64_t revision = 0;
  std::string value = {};
  std::size_t runs = 0;
  std::size_t right = 0;  // items so far

  void round(const std::string& feature) {
    if (feature == "get") check(0, must(client.get(keys[0]))->record.value());
    if (feature == "put") right += must(client.put(keys[0], value))->revision > Revision{revision};
    if (feature == "txn") transact();
    if (feature == "list") list();
    if (feature == "watch") watch();
    if (feature == "view") view();
    if (feature == "lock") lock(0, {});
    if (feature == "job") job(0);
    if (feature == "group") group();
  }

  void check(std::size_t position, const KeyValue& item) {
    right += item.key == keys.at(position) && item.value == value;
  }

  void transact() {
    Txn puts = Txn().when(txn::absent(prefix));
    for (const auto& key : keys) puts.then(txn::put(key, value));
    right += must(client.txn(std::move(puts)))->results.size();
  }

  void list() {
    RangeOptions options;
    for (std::size_t seen = 0;;) {
      const auto page = must(client.range(KeyRange::prefix(prefix), options));
      for (const auto& item : page->items) check(seen++, item);
      if (!page->more) return;
      options.cursor = page->cursor;
    }
  }

  void watch() {
    auto watcher = client.watch(KeyRange::prefix(prefix), {.from = Revision{revision + 1}});
    for (std::size_t seen = 0; seen < keys.size();) {
      const auto update = must(watcher.next());
      for (const auto& event : update->events) check(seen++, event.current);
    }
  }

  void view() {
    const auto snapshot = must(must(client.view(prefix))->snapshot());
    for (std::size_t seen = 0; const auto& item : snapshot->items()) check(seen++, *item);
  }

  void lock(std::size_t depth, LockToken before) {
    if (depth == keys.size()) return;
    auto held = must(client.lock(keys[depth]));
    right += held->token() > before;
    lock(depth + 1, held->token());
    (void)must(held->release());
  }

  void job(std::size_t depth) {
    if (depth == keys.size()) return;
    const auto work = [this, depth](const JobAttempt& attempt) {
      right += attempt.number() == 1;
      job(depth + 1);
      return Status();
    };
    const std::string id = std::to_string(revision) + "-" + std::to_string(runs++);
    (void)must(client.run_once(keys[depth], work, {.id = id}));
  }

  void group() {
    std::mutex mutex;
    std::set<std::uint32_t> started;
    std::stop_source leave;
    const auto work = [&](Shard& shard) {
      const std::scoped_lock guard(mutex);
      started.insert(shard.number());
      if (started.size() == keys.size()) leave.request_stop();
      return Status();
    };
    const auto shards = static_cast<std::uint32_t>(keys.size());
    (void)must(client.join(keys[0], "", work, {.shards = shards, .stop = leave.get_token()}));
    right += started.size();
  }
};

}  // namespace

int main() {
  Client client(*must(ClientOptions::from_environment()));
  std::size_t size = 0;
  std::size_t rounds = 0;
  for (std::string feature, file; std::cin >> feature >> size >> rounds;) {
    Batch batch{.client = client};
    std::getline(std::cin >> batch.prefix >> batch.revision >> std::ws, file);
    batch.value = (std::ostringstream() << std::ifstream(file).rdbuf()).str();
    for (std::size_t number = 0; number < size; ++number) {
      batch.keys.push_back(batch.prefix + std::to_string(100'000 + number));
    }
    while (rounds-- > 0) batch.round(feature);
    std::cout << batch.right << '\n' << std::flush;
  }
}
