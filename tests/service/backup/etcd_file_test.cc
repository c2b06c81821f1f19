// Random states, written as etcd's snapshot file and restored from it.
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include "service/backup/etcd_snapshot/reader.h"
#include "service/backup/etcd_snapshot/writer.h"
#include "service/backup/import.h"
#include "service/store/snapshot.h"
#include "tests/service/state/machine.h"
#include "tests/service/store/memory_database.h"

namespace coord::service {
namespace {

std::string etcd_file_of(Machine& machine, const std::vector<std::uint64_t>& seeds) {
  machine.apply(commands::raise_level(kFeatureLevel));
  machine.write_all({commands::grant(1), commands::grant(2), commands::grant(UINT64_MAX)});
  for (const std::uint64_t seed : seeds) {
    machine.write(commands::put(std::to_string(seed % 7), std::string(seed % 9000, 'v')));
    machine.apply(commands::random_command(seed, machine.state().revision().value(), 0));
  }
  machine.state().save();
  raft::testing::FaultFileSystem files;
  MemoryDisk disk(files);
  const auto builder = StateBuilder::begin(disk.opener(), "/state");
  for (std::size_t table = 0; table < kTableCount; ++table) {
    for (const auto& [key, value] : machine.tables().contents()[table]) {
      (*builder)->put(static_cast<Table>(table), key, value);
    }
  }
  const std::shared_ptr<Database> database =
      *(*builder)->finish(machine.state().position().applied, {});
  auto writer = etcd::SnapshotWriter::open({database, database->read()}, [] { return true; });
  std::string file;
  while (file.size() < writer->size()) file += writer->read(file.size(), 1 << 20)->view();
  return file;
}

Result<BackupSummary> import_etcd_file(const std::string& file, Tables* tables,
                                       std::optional<bool> jump) {
  const auto read = [&](std::uint64_t offset, std::span<char> buffer) {
    RC_ASSERT(file.copy(buffer.data(), buffer.size(), offset) == buffer.size());
    return Status();
  };
  return read_import(
      {.read = {},
       .name = "f",
       .import = {.read = std::bind_front(etcd::read_snapshot, read, file.size()), .jump = jump}},
      tables);
}

std::vector<KeyValue> keys_at(Machine& machine, Revision at) {
  return machine.state()
      .range(
          {.range = with_prefix(""), .revision = at, .skip_reserved = true, .bytes_max = 1 << 30})
      ->items;
}

RC_GTEST_PROP(EtcdFile, ReadsAlike_AtEveryRevision,
              (const std::vector<std::uint64_t>& seeds, bool jumps)) {
  Machine old;
  Machine restored;
  const std::string file = etcd_file_of(old, seeds);
  const auto jump = jumps ? std::nullopt : std::optional(false);
  const auto built = import_etcd_file(file, &restored.tables(), jump);
  RC_ASSERT(built.ok() && built->imported->losses.empty());
  const auto& notes = built->imported->notes;
  RC_ASSERT(jumps == (!notes.empty() && notes.back().ends_with("--revisions continue")));
  restored.state().reload();
  const Revision last = old.state().revision();
  RC_ASSERT(restored.state().revision() == last);
  RC_ASSERT(restored.state().compacted() == (jumps ? last : old.state().compacted()));
  for (Revision at = restored.state().compacted(); at <= last; at = at.next()) {
    RC_ASSERT(keys_at(restored, at) == keys_at(old, at));
  }
  for (const LeaseRecord& lease : old.state().leases()) {
    RC_ASSERT(restored.state().lease(lease.id)->attached_keys == lease.attached_keys);
  }
  const auto checked = import_etcd_file(file, nullptr, jump);
  RC_ASSERT(checked->label == built->label && checked->keys == keys_at(old, last).size());

  std::string damaged = file;
  damaged[*rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, file.size()))] ^= 1;
  RC_ASSERT(import_etcd_file(damaged, nullptr, jump).error().code == ErrorCode::kCorrupt);
  // Without exactly its hash, it is a member's db.
  const auto size = *rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, file.size()));
  RC_ASSERT(import_etcd_file(file.substr(0, size), nullptr, jump).ok() ==
            (size + 32 == file.size()));
}

}  // namespace
}  // namespace coord::service
