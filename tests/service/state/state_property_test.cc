#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <capnp/serialize.h>

#include <algorithm>
#include <set>
#include <utility>

#include "service/state/limits.h"
#include "service/state/records.h"
#include "tests/service/state/machine.h"
#include "tests/service/state/model.h"

namespace coord::service {
namespace {

using Seeds = std::vector<std::uint64_t>;

// A few initial leases, so that not every command is rejected.
commands::CommandFill prelude() {
  return commands::writes({commands::grant(1, {.session = true}), commands::grant(2),
                           commands::grant(3, {.nonce = 1, .session = true})});
}

CommandResults apply(Model& model, const Bytes& command) {
  capnp::FlatArrayMessageReader message(kj::arrayPtr(
      reinterpret_cast<const capnp::word*>(command.data()), command.size() / sizeof(capnp::word)));
  return model.apply(message.getRoot<schema::Command>());
}

// Does not compare the details of errors, or the bytes of cursors.
void strip(TxnResult& result);
void strip(OperationResult& result) {
  if (auto* range = std::get_if<RangeResult>(&result.value)) range->cursor.clear();
  if (auto* nested = std::get_if<std::vector<TxnResult>>(&result.value)) {
    for (TxnResult& txn : *nested) strip(txn);
  }
}
void strip(TxnResult& result) {
  for (OperationResult& operation : result.results) strip(operation);
}
std::string stripped(CommandResults results) {
  for (WriteResult& result : results.writes) {
    if (auto* error = std::get_if<Error>(&result.value)) {
      error->message.clear();
      error->revision = {};
    }
    if (auto* txn = std::get_if<TxnResult>(&result.value)) strip(*txn);
  }
  return show(results);
}

std::string describe(const KeyValue& item) {
  return fmt::format("{}={} c{} m{} v{} l{};", item.key, item.value, item.create_revision,
                     item.mod_revision, item.version, item.lease);
}
std::string describe(const Model::Keys& keys) {
  std::string text;
  for (const auto& [key, item] : keys) text += describe(item);
  return text;
}
std::string describe(const std::vector<KeyValue>& items) {
  std::string text;
  for (const KeyValue& item : items) text += describe(item);
  return text;
}

std::string read_in_pages(State& state, std::uint64_t revision, std::size_t limit) {
  std::vector<KeyValue> items;
  std::string cursor;
  do {
    const auto result = state.range({.range = with_prefix(""),
                                     .revision = Revision(revision),
                                     .limit = limit,
                                     .cursor = cursor,
                                     .scan_max = 4});
    if (!result.ok()) return std::string(to_string(result.error().code));
    items.insert(items.end(), result->items.begin(), result->items.end());
    if (!result->more) {
      RC_ASSERT(result->count == items.size());
      break;
    }
    cursor = result->cursor;
  } while (true);
  return describe(items);
}

void check_reads(State& state, const Model& model) {
  RC_ASSERT(state.revision().value() == model.revision());
  RC_ASSERT(state.compacted().value() == model.compacted());
  for (std::uint64_t r = std::max<std::uint64_t>(model.compacted(), 1); r <= model.revision();
       ++r) {
    RC_ASSERT(read_in_pages(state, r, 2) == describe(model.history()[r]));
  }
  if (model.compacted() > 1)
    RC_ASSERT(read_in_pages(state, model.compacted() - 1, 2) == "compacted");
  RC_ASSERT(read_in_pages(state, model.revision() + 1, 2) == "futureRevision");
}

// Every revision's changes lead from the keys before it to the keys after it.
void check_changes(State& state, const Model& model) {
  std::uint64_t expected = std::max<std::uint64_t>(model.compacted(), 1);
  // The level was raised in the empty state.
  if (expected == 1 && model.revision() > 0 && model.history()[1].empty()) ++expected;
  const auto visit = [&](Revision revision, std::span<const Change> changes) {
    RC_ASSERT(revision.value() == expected);
    ++expected;
    const Model::Keys& before = model.history()[revision.value() - 1];
    Model::Keys keys = before;
    for (const Change& change : changes) {
      const std::string key(change.key);
      const auto old = before.find(key);
      const std::uint64_t old_mod = old == before.end() ? 0 : old->second.mod_revision.value();
      RC_ASSERT(change.previous_mod_revision.value() == old_mod);
      const auto previous = state.previous_of(change);
      RC_ASSERT((previous ? describe(*previous) : "") ==
                (old == before.end() ? "" : describe(old->second)));
      if (change.deleted) {
        keys.erase(key);
      } else {
        keys[key] = {key,
                     std::string(change.value),
                     change.create_revision,
                     revision,
                     change.version,
                     change.lease};
      }
    }
    RC_ASSERT(describe(keys) == describe(model.history()[revision.value()]));
  };
  Revision next(model.compacted());
  while (next <= state.revision()) {
    const auto result = state.changes_since(next, 200, visit);
    RC_ASSERT(result.ok());
    next = *result;
  }
  RC_ASSERT(expected == model.revision() + 1);
}

void check_leases(State& state, const Model& model) {
  RC_ASSERT(state.lease_count() == model.leases().size());
  const auto leases = state.leases();
  RC_ASSERT(leases.size() == model.leases().size());
  for (const LeaseRecord& lease : leases) {
    const auto twin = model.leases().find(lease.id.value());
    RC_ASSERT(twin != model.leases().end());
    RC_ASSERT(lease.renewed_at.value() == twin->second.renewed_at);
    std::vector<std::string> keys;
    for (const auto& [key, item] : model.history().back()) {
      if (item.lease == lease.id && key.rfind("_coord/", 0) != 0) keys.push_back(key);
    }
    RC_ASSERT(state.lease_keys(lease.id) == keys);
    RC_ASSERT(lease.attached_keys == keys.size());
    std::vector<LockName> held;
    for (const auto& [name, lock] : model.locks()) {
      for (const auto& holder : lock.holders) {
        if (holder.lease == lease.id.value()) held.push_back(name);
      }
    }
    RC_ASSERT(lease.held == held);
  }
}

void check_counts(const State& state) {
  LockCounts listed;
  for (const bool elections : {false, true}) {
    for (const LockRecord& lock : state.locks(elections, "", "", SIZE_MAX)) {
      if (!lock.holders.empty()) ++(elections ? listed.elections : listed.locks);
      (elections ? listed.election_waiters : listed.lock_waiters) += lock.waiters.size();
    }
  }
  RC_ASSERT((state.lock_counts() == listed));
}

void check_locks(State& state, const Model& model) {
  const std::size_t count =
      state.locks(false, "", "", 100).size() + state.locks(true, "", "", 100).size();
  RC_ASSERT(count == model.locks().size());
  const auto same = [](const std::vector<LockHolder>& places,
                       const std::vector<Model::Place>& twins) {
    RC_ASSERT(places.size() == twins.size());
    for (std::size_t i = 0; i < places.size(); ++i) {
      RC_ASSERT(places[i].lease.value() == twins[i].lease);
      RC_ASSERT(places[i].token.value() == twins[i].token);
    }
  };
  for (const auto& [name, twin] : model.locks()) {
    const auto lock = state.lock(name);
    RC_ASSERT(lock.has_value());
    same(lock->holders, twin.holders);
    same(lock->waiters, twin.waiters);
    same(lock->delayed, twin.delayed);
    RC_ASSERT(lock->value == twin.value);
  }
}

// Each version of each key, with the time and author of the revision that made it.
void check_versions(State& state, const Model& model) {
  std::set<std::string> keys;
  for (const Model::Keys& at : model.history()) {
    for (const auto& [key, item] : at) keys.insert(key);
  }
  const std::uint64_t line = model.compacted();
  for (const std::string& key : keys) {
    std::string expected;
    const auto find = [&](std::uint64_t revision) {
      const auto found = model.history()[revision].find(key);
      return found == model.history()[revision].end() ? nullptr : &found->second;
    };
    const auto expect = [&](std::uint64_t revision, const KeyValue* item, std::string author) {
      expected += fmt::format("{}: {} at {} by {};", revision, item ? describe(*item) : "none",
                              model.origins()[revision].time_ms, author);
    };
    const std::uint64_t first = std::max<std::uint64_t>(line, 1);
    for (std::uint64_t r = model.revision(); r >= first; --r) {
      const KeyValue* item = find(r);
      const bool changed = item ? item->mod_revision.value() == r : find(r - 1) != nullptr;
      if (changed) expect(r, item, model.origins()[r].author);
    }
    // The version at the compaction revision is known, but its author is not.
    if (const KeyValue* item = find(first - 1)) expect(item->mod_revision.value(), item, "");
    std::string told;
    std::string cursor;
    do {
      const auto page = state.history({.key = key, .limit = 2, .cursor = cursor});
      RC_ASSERT(page.ok());
      for (const KeyVersion& item : page->items) {
        const KeyValue value{key,           item.value,   item.create_revision,
                             item.revision, item.version, item.lease};
        told += fmt::format("{}: {} at {} by {};", item.revision,
                            item.deleted ? "none" : describe(value), item.time_ms, item.author);
      }
      cursor = page->cursor;
    } while (!cursor.empty());
    RC_ASSERT(told == expected);
  }
}

// Searches over the changes agree with a linear scan.
void check_searches(State& state, const Model& model) {
  std::vector<std::uint64_t> made;  // revisions that have changes
  for (std::uint64_t r = std::max<std::uint64_t>(model.compacted(), 1); r <= model.revision();
       ++r) {
    if (describe(model.history()[r]) != describe(model.history()[r - 1])) made.push_back(r);
  }
  for (std::uint64_t n = 0; n < 60; ++n) {
    std::uint64_t by_clock = 0;
    std::uint64_t by_time = 0;
    for (const std::uint64_t r : made) {
      if (model.origins()[r].clock_ms <= n) by_clock = r;
      if (model.origins()[r].time_ms <= n) by_time = r;
    }
    RC_ASSERT(state.newest_by_clock(n).value() == by_clock);
    const auto found = state.revision_at(n);
    if (model.level() == 1) {
      RC_ASSERT(found.error().code == ErrorCode::kUnsupported);
    } else if (n < model.raised_ms() || (by_time == 0 && model.compacted() > 1)) {
      RC_ASSERT(found.error().code == ErrorCode::kCompacted);
    } else {
      RC_ASSERT(found->value() == std::max<std::uint64_t>(by_time, 1));
    }
  }
}

// The tables hold exactly the records that keyspace.h describes.
void check_tables(Machine& machine, const Model& model) {
  std::size_t changes = 0;
  std::size_t deletes = 0;
  std::set<std::string> keys;
  std::set<std::pair<std::string, std::string>> large_values;
  std::size_t large_versions = 0;
  for (std::uint64_t r = std::max<std::uint64_t>(model.compacted(), 1) - 1; r <= model.revision();
       ++r) {
    for (const auto& [key, item] : model.history()[r]) {
      if (item.value.size() <= limits::kInlineValueBytesMax) continue;
      if (large_values.emplace(key, item.value).second || item.mod_revision.value() == r)
        ++large_versions;
    }
  }
  for (std::uint64_t r = std::max<std::uint64_t>(model.compacted(), 1); r <= model.revision();
       ++r) {
    for (const auto& [key, item] : model.history()[r]) {
      if (item.mod_revision.value() == r) ++changes;
    }
    for (const auto& [key, item] : model.history()[r - 1]) {
      if (model.history()[r].count(key) != 0) continue;
      ++deletes;
      keys.insert(key);
    }
  }
  for (const auto& [key, item] : model.history().back()) keys.insert(key);
  RC_ASSERT(machine.tables().size(Table::kChanges) == changes + deletes);
  RC_ASSERT(machine.tables().size(Table::kDeletes) == deletes);
  RC_ASSERT(machine.tables().size(Table::kKeys) + machine.tables().size(Table::kTombstones) ==
            keys.size());
  // Versions share a value if a put kept it.
  RC_ASSERT(machine.tables().size(Table::kValues) <= large_versions);
}

// Leaders' clocks and the wall clocks of machines differ, and some go back.
void move_clocks(Machine& machine, std::uint64_t seed) {
  machine.set_now(seed / 7 % 50 + 1);
  machine.set_clock(seed / 11 % 50);
  machine.set_author(seed % 3 == 0 ? "ann" : "bob");
}

RC_GTEST_PROP(StateProperty, MatchesTheReferenceModel, (const Seeds& seeds)) {
  Machine machine;
  Model model;
  const auto step = [&](const commands::CommandFill& command) {
    const std::string expected = stripped(apply(model, machine.encode(command)));
    RC_ASSERT(stripped(machine.apply(command)) == expected);
    RC_ASSERT(machine.state().level() == model.level());
  };
  step(prelude());
  for (const std::uint64_t seed : seeds) {
    move_clocks(machine, seed);
    step(commands::random_command(seed, model.revision(), model.applied()));
    if (seed % 8 == 0) check_reads(machine.state(), model);
  }
  check_reads(machine.state(), model);
  check_changes(machine.state(), model);
  check_versions(machine.state(), model);
  check_searches(machine.state(), model);
  check_leases(machine.state(), model);
  check_locks(machine.state(), model);
  check_counts(machine.state());
  check_tables(machine, model);
}

// Extra puts keep many keys alive, so that sorting and the past matter.
RC_GTEST_PROP(StateProperty, AtTheNewestLevel_MatchesTheReferenceModel, (const Seeds& seeds)) {
  Machine machine;
  Model model;
  const auto step = [&](const commands::CommandFill& command) {
    const std::string expected = stripped(apply(model, machine.encode(command)));
    RC_ASSERT(stripped(machine.apply(command)) == expected);
  };
  step(commands::raise_level(kFeatureLevel));
  step(prelude());
  for (const std::uint64_t seed : seeds) {
    const std::string key(1 + seed % 3, static_cast<char>('a' + seed / 3 % 3));
    step(commands::writes({commands::put(key, std::to_string(seed / 9 % 4))}));
    const Selection order{.sort_by = static_cast<Selection::Attribute>(seed / 37 % 5),
                          .descending = seed / 191 % 2 == 0};
    const auto limit = static_cast<std::uint32_t>(seed / 383 % 4);
    step(commands::writes(
        {commands::txn({.then = {commands::op_get(commands::prefix(""),
                                                  {.limit = limit, .selection = order})}})}));
    step(commands::random_command(seed, model.revision(), model.applied()));
  }
  check_reads(machine.state(), model);
  check_changes(machine.state(), model);
  check_versions(machine.state(), model);
  check_leases(machine.state(), model);
  check_tables(machine, model);
}

RC_GTEST_PROP(StateProperty, LocksWithTerms_MatchTheReferenceModel, (const Seeds& seeds)) {
  Machine machine;
  Model model;
  const auto step = [&](const commands::CommandFill& command) {
    const std::string expected = stripped(apply(model, machine.encode(command)));
    RC_ASSERT(stripped(machine.apply(command)) == expected);
  };
  step(commands::raise_level(seeds.size() % 3 == 0 ? kLockTermsLevel : kBreakWaitLevel));
  step(prelude());
  for (const std::uint64_t seed : seeds) {
    machine.set_clock(model.applied());
    step(commands::random_lock_command(seed + model.applied(), model.revision(), model.applied()));
    if (seed % 3 == 0) machine.restart();
    check_locks(machine.state(), model);
    check_counts(machine.state());
  }
  check_changes(machine.state(), model);
  check_leases(machine.state(), model);
  for (const LeaseRecord& lease : machine.state().leases()) {
    machine.write(commands::revoke(lease.id.value()));
  }
  machine.set_clock(model.applied() + 2000);
  machine.apply(commands::advance_locks());
  RC_ASSERT(machine.tables().size(Table::kLocks) == 0u);
}

// A member that restarts midway, and one that collects no results, reach the same state as one that
// runs without interruption.
RC_GTEST_PROP(StateProperty, RestartsAndDiscardedResults_ChangeNothing, (const Seeds& seeds)) {
  Machine straight;
  Machine restarted;
  Machine unheard;
  const auto step = [&](const commands::CommandFill& command) {
    const std::string answer = show(straight.apply(command));
    RC_ASSERT(show(restarted.apply(command)) == answer);
    unheard.apply_unheard(command);
    const std::uint64_t digest = straight.state().position().digest;
    RC_ASSERT(restarted.state().position().digest == digest);
    RC_ASSERT(unheard.state().position().digest == digest);
    const auto told = straight.observer().take();
    RC_ASSERT(restarted.observer().take() == told);
    RC_ASSERT(unheard.observer().take() == told);
  };
  step(prelude());
  for (const std::uint64_t seed : seeds) {
    for (Machine* machine : {&straight, &restarted, &unheard}) move_clocks(*machine, seed);
    step(commands::random_command(seed, straight.state().revision().value(),
                                  straight.state().position().applied.index.value()));
    if (seed % 3 == 0) restarted.restart();
    check_counts(restarted.state());
    if (seed % 5 == 0) unheard.state().save();
  }
  straight.restart();
  restarted.restart();
  unheard.restart();
  RC_ASSERT(straight.state().position().digest == restarted.state().position().digest);
  RC_ASSERT(straight.tables().contents() == restarted.tables().contents());
  RC_ASSERT(straight.tables().contents() == unheard.tables().contents());
}

// A paged read sees the revision of its first page, whatever is written between pages.
RC_GTEST_PROP(StateProperty, PagesBetweenWrites_AreOfOneRevision, (const Seeds& seeds)) {
  Machine machine;
  machine.apply(prelude());
  const auto random_step = [&](std::uint64_t seed) {
    auto command = commands::random_command(seed, machine.state().revision().value(),
                                            machine.state().position().applied.index.value());
    machine.apply(command);
  };
  for (std::size_t i = 0; i < seeds.size() / 2; ++i) random_step(seeds[i]);
  const auto whole = machine.state().range({.range = with_prefix("")});
  RC_ASSERT(whole.ok());
  std::vector<KeyValue> items;
  std::string cursor;
  for (std::size_t i = seeds.size() / 2;; ++i) {
    const auto page =
        machine.state().range({.range = with_prefix(""), .limit = 1, .cursor = cursor});
    if (!page.ok()) {
      RC_ASSERT(page.error().code == ErrorCode::kCompacted);
      RC_ASSERT(machine.state().compacted() > whole->revision);
      return;
    }
    items.insert(items.end(), page->items.begin(), page->items.end());
    if (!page->more) break;
    cursor = page->cursor;
    if (i < seeds.size()) random_step(seeds[i]);
  }
  RC_ASSERT(describe(items) == describe(whole->items));
}

}  // namespace
}  // namespace coord::service
