// Applies a recorded log and checks that this version produces the same state as every other one.
// Otherwise members that are upgraded at different times would diverge. The first half is at level
// 1, and its checksum is the one that the first release produces. Members compare digests only from
// level 2 on, so only the second half pins a digest.
//
// If this fails, a change has altered the meaning of commands in existing logs. Give the change its
// own feature level instead of updating the numbers here. A log that was recorded again would prove
// nothing about the first release.
#include <gtest/gtest.h>

#include "raft/base/hash.h"
#include "service/state/encoding.h"
#include "tests/file_text.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

constexpr std::size_t kHalf = 250;  // entries

struct Recorded {
  raft::EntryType type;
  std::string payload;
};

std::vector<Recorded> read_log() {
  const std::string bytes = test::file_text(COORD_GOLDEN_LOG);
  std::vector<Recorded> entries;
  for (Decoder in(bytes); !in.complete();) {
    const auto type = static_cast<raft::EntryType>(in.u8());
    entries.push_back({type, std::string(in.bytes())});
    CHECK(in.ok(), "the file is truncated");
  }
  return entries;
}

class Contents {
 public:
  template <class... Values>
  void add(Values&&... values) {
    ((text_ += fmt::format("{} ", values)), ...);
    text_ += '\n';
  }
  void add(const KeyValue& item) {
    add(item.key, item.value, item.create_revision, item.mod_revision, item.version, item.lease);
  }
  std::uint64_t checksum() const { return hash64(text_); }

 private:
  std::string text_;
};

void add_answers(CommandResults results, Contents& out) {
  for (WriteResult& result : results.writes) {
    // Messages may be reworded in any version.
    if (auto* error = std::get_if<Error>(&result.value)) error->message.clear();
    out.add(show(result));
  }
  for (const auto& ttl : results.renewed) out.add("renewed", ttl ? ttl->count() : -1);
}

void add_keys(const State& state, Contents& out) {
  out.add(state.revision(), state.compacted(), state.epoch());
  const std::uint64_t first = std::max<std::uint64_t>(state.compacted().value(), 1);
  for (std::uint64_t r = first; r <= state.revision().value(); ++r) {
    const auto keys = state.range({.range = with_prefix(""), .revision = Revision(r)});
    for (const KeyValue& item : keys->items) out.add(item);
  }
  const auto visit = [&](Revision, std::span<const Change> changes) {
    for (const Change& change : changes) {
      out.add(to_line(change));
      if (const auto previous = state.previous_of(change)) out.add(*previous);
    }
  };
  CHECK(state.changes_since(state.compacted(), SIZE_MAX, visit).ok());
}

void add_leases_and_locks(const State& state, Contents& out) {
  for (const LeaseRecord& lease : state.leases()) {
    out.add(lease.id, lease.ttl.count(), lease.session, lease.nonce, lease.granted_at_ms,
            lease.renewed_at, lease.attached_keys, lease.held.size());
    for (const std::string& key : state.lease_keys(lease.id)) out.add(key);
  }
  for (const bool elections : {false, true}) {
    for (const LockRecord& lock : state.locks(elections, "", "", SIZE_MAX)) {
      out.add(lock.name.name, static_cast<int>(lock.mode), lock.value, lock.revision);
      for (const auto* places : {&lock.holders, &lock.waiters}) {
        for (const LockHolder& place : *places) out.add(place.lease, place.token, place.since_ms);
      }
    }
  }
}

void add_members(const State& state, Contents& out) {
  for (const MemberRecord& member : state.members()) {
    out.add(member.id, member.name, member.peer_address, member.client_address);
  }
  for (std::uint64_t id = 1; id < 6; ++id) out.add(state.was_removed(MemberId(id)));
  const auto configuration = state.configuration();
  out.add(state.members_version(), configuration->at, configuration->payload.view().size());
}

void add_history(const State& state, Contents& out) {
  out.add(state.level(), state.clock_ms());
  for (const std::string_view key : {"a", "ab", "abc", "b", "c", "z", "_coord/lock/l"}) {
    const auto history = state.history({.key = key});
    for (const KeyVersion& item : history->items) {
      out.add(key, item.revision, item.deleted, item.value, item.time_ms, item.author);
    }
  }
}

// Covers every record except the sessions' replies, which contain messages.
std::uint64_t checksum(const MapTables& tables) {
  Contents all;
  for (std::size_t table = 0; table < kTableCount; ++table) {
    if (table == static_cast<std::size_t>(Table::kSessions)) continue;
    for (const auto& [key, value] : tables.contents()[table]) all.add(table, key, value);
  }
  return all.checksum();
}

// Applies the entries in [from, to), and collects the results and the final readable state.
Contents apply(Machine& machine, const std::vector<Recorded>& log, std::size_t from,
               std::size_t to) {
  Contents contents;
  for (std::size_t i = from; i < to; ++i) {
    raft::Entry entry = machine.next_entry(Bytes::copy_of(log[i].payload));
    entry.type = log[i].type;
    CommandResults results;
    machine.state().apply(entry, &results);
    add_answers(std::move(results), contents);
  }
  add_keys(machine.state(), contents);
  add_leases_and_locks(machine.state(), contents);
  add_members(machine.state(), contents);
  machine.state().save();
  return contents;
}

TEST(GoldenLog, ProducesTheSameStateInEveryVersion) {
  const std::vector<Recorded> log = read_log();
  ASSERT_EQ(log.size(), 2 * kHalf);
  Machine machine;
  const Contents first = apply(machine, log, 0, kHalf);
  EXPECT_EQ(first.checksum(), 13762933639572908692u) << "as the first release";
  EXPECT_EQ(machine.state().level(), 1);
  // The stored format. A new format may change this checksum, if it migrates existing data.
  EXPECT_EQ(checksum(machine.tables()), 4944422473966089777u);
  Contents second = apply(machine, log, kHalf, 2 * kHalf);
  add_history(machine.state(), second);
  EXPECT_EQ(machine.state().level(), 2);
  EXPECT_EQ(second.checksum(), 16985379558898128881u);
  EXPECT_EQ(machine.state().position().digest, 4440221186356525820u);
  EXPECT_EQ(checksum(machine.tables()), 11948930158903397062u);
}

}  // namespace
}  // namespace coord::service
