// etcd's snapshot file. What is accepted must give a state that can be read, compacted and emptied.
#include "service/backup/etcd_snapshot/page_writer.h"
#include "service/backup/etcd_snapshot/reader.h"
#include "service/backup/import.h"
#include "tests/fuzz/targets.h"
#include "tests/service/state/machine.h"

namespace coord::fuzz {

namespace {

void import_file(std::string_view input) {
  using namespace service;  // NOLINT: most names here are from there
  const auto read = [input](std::uint64_t offset, std::span<char> buffer) {
    CHECK_EQ(input.copy(buffer.data(), buffer.size(), offset), buffer.size());
    return Status();
  };
  Machine machine;
  StateImport import(&machine.tables(), input.size() % 8192 == 0);
  if (!etcd::read_snapshot(read, input.size(), import)) return;
  const BackupSummary summary = import.finish();
  State& state = machine.state();
  state.reload();
  machine.read(with_prefix(""), state.compacted());
  CHECK(state.changes_since(state.compacted(), SIZE_MAX, [](Revision, auto) {}).ok());
  if (summary.imported->access_control) return;
  for (const LeaseRecord& lease : state.leases()) machine.write(commands::revoke(lease.id.value()));
  machine.write_all(
      {commands::grant(8), commands::erase(commands::prefix("")), commands::put("z", "")});
  if (!state.removals().empty()) return;
  do {
    machine.apply(commands::compact(state.revision().value()));
  } while (state.compacting());
  for (const Table table : {Table::kValues, Table::kLeaseKeys, Table::kTombstones}) {
    CHECK_EQ(machine.tables().size(table), 0u);
  }
}

// Without a hash, so that mutations reach the pages.
std::string write_file(bool has_users) {
  using namespace std::string_literals;
  const auto rev = [](std::uint64_t n) {
    return service::number_key(n) + '_' + service::number_key(0);
  };
  const auto put = [](char key, char at, char lease, const std::string& value) {
    return "\x0a\1"s + key + "\x10\2\x18" + at + "\x20\1\x30" + lease + value;
  };
  const std::string large = "\x2a\x80\x05" + std::string(640, 'v');
  for (service::etcd::PageWriter::Layout layout;;) {
    service::etcd::PageWriter pages(layout);
    if (has_users) {
      pages.add("authEnabled", "\1");
      pages.end_bucket("auth");
      pages.add("r", "\x0a\1r\x12\x08\x08\2\x12\1k\x1a\1l");
      pages.end_bucket("authRoles");
      pages.add("u", "\x0a\1u\x12\x3c$2a$10$" + std::string(53, '.') + "\x1a\1r\x1a\4root");
      pages.end_bucket("authUsers");
    }
    pages.add(rev(2), put('k', 2, 7, large));  // the compaction to 4 has yet to remove this
    pages.add(rev(3), put('k', 3, 7, large));
    pages.add(rev(4) + 't', "\x0a\1g");
    pages.add(rev(5), put('o', 5, 8, ""));  // it has outlived its lease
    const char end = has_users ? 8 : 60;
    for (char at = 6; at < end; ++at) pages.add(rev(at), put('l', at, 7, large));
    pages.end_bucket("key");
    pages.add(service::number_key(7), "\x08\7\x10\x3c");
    pages.end_bucket("lease");
    pages.add("scheduledCompactRev", rev(4));
    pages.end_bucket("meta");
    if (const auto found = pages.finish(); std::exchange(layout, found) == found)
      return pages.take_output();
  }
}

}  // namespace

const Target snapshot_target{import_file, [] {
                               return std::vector{write_file(false), write_file(true)};
                             }};

}  // namespace coord::fuzz
