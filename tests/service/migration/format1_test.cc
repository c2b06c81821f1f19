// Migrates data that released binaries wrote, and compares the result with their recorded answers
// and with the state that the current version builds from the same log.
#include "service/migration/format1.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <lmdb.h>

#include <algorithm>
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "client/coordctl/io/console.h"
#include "raft/storage/log.h"
#include "raft/storage/posix_file_system.h"
#include "service/state/records.h"
#include "service/state/state.h"
#include "tests/file_text.h"
#include "tests/service/state/machine.h"
#include "tests/service/state/map_tables.h"
#include "tests/service/store/short_file.h"
#include "tests/temporary_directory.h"

namespace coord::service {

namespace {

using ctl::json_object;
using testing::HasSubstr;

void write_file(const std::filesystem::path& path, std::string_view content) {
  std::ofstream(path, std::ios::binary) << content;
}

std::vector<std::string> lines_of(const std::filesystem::path& path) {
  std::vector<std::string> lines;
  std::istringstream text(test::file_text(path));
  for (std::string line; std::getline(text, line);) lines.push_back(line);
  return lines;
}

// One of the archives here, unpacked.
class Archive {
 public:
  explicit Archive(const std::string& name) {
    const std::string command = "tar --extract --gzip --file '" COORD_MIGRATION_DATA "/" + name +
                                ".tar.gz' --directory '" + directory_.path().string() + "'";
    if (std::system(command.c_str()) != 0) throw std::runtime_error(command);
  }

  std::filesystem::path data() const { return directory_.path() / "data"; }
  std::filesystem::path state() const { return data() / "state" / "data.mdb"; }
  std::filesystem::path answers() const { return directory_.path() / "answers"; }

  // All entries of the member's log.
  std::vector<raft::Entry> log() const {
    raft::PosixFileSystem files;
    auto log = raft::Log::open(files, {.directory = data() / "log",
                                       .cluster = ClusterId(identity("cluster")),
                                       .member = MemberId(identity("member")),
                                       .prepare_in_background = false});
    if (!log.ok()) throw std::runtime_error(log.error().message);
    const raft::RecoveredLog recovered = (*log)->recovered();
    CHECK_EQ(recovered.first_index, Index(1));
    return (*log)->read(Index(1), recovered.last.index, SIZE_MAX).value().entries;
  }

 private:
  std::uint64_t identity(const std::string& field) const {
    for (const std::string& line : lines_of(data() / "identity")) {
      if (line.starts_with(field + " ")) {
        return std::stoull(line.substr(field.size() + 1), nullptr, 16);
      }
    }
    throw std::runtime_error("no " + field);
  }

  test::TemporaryDirectory directory_;
};

// Loads records into tables, and checks that they arrive in order.
class Load {
 public:
  explicit Load(MapTables& tables) : tables_(tables) {}

  void operator()(Table table, std::string_view key, std::string_view value) {
    const std::pair<Table, std::string> place(table, key);
    EXPECT_LT(last_, place) << "out of order";
    last_ = place;
    if (is_queue(table)) {
      tables_.append(table, key, value);
    } else {
      tables_.put(table, key, value);
    }
  }

 private:
  MapTables& tables_;
  std::pair<Table, std::string> last_;
};

std::string shortened(std::string_view bytes) {
  return fmt::format("{} ({} bytes)", JsonWriter().bytes("", bytes.substr(0, 100)).take(),
                     bytes.size());
}

// One line for each record that differs.
std::vector<std::string> differences(const MapTables& migrated, const MapTables& applied) {
  std::vector<std::string> found;
  for (std::size_t table = 0; table < kTableCount; ++table) {
    const auto& ours = migrated.contents()[table];
    const auto& theirs = applied.contents()[table];
    for (const auto& [key, value] : ours) {
      const auto other = theirs.find(key);
      if (other != theirs.end() && other->second == value) continue;
      found.push_back(fmt::format("table {}, key {}: migrated {}, applied {}", table,
                                  shortened(key), shortened(value),
                                  other == theirs.end() ? "nothing" : shortened(other->second)));
    }
    for (const auto& [key, value] : theirs) {
      if (ours.contains(key)) continue;
      found.push_back(fmt::format("table {}, key {}: migrated nothing, applied {}", table,
                                  shortened(key), shortened(value)));
    }
  }
  if (found.size() > 10) found.resize(10);
  return found;
}

// The running digest covers how the records were written, not only what they are.
void forget_digest(MapTables& tables) {
  auto meta = read_record<Meta>(Table::kMeta, kMetaKey, *tables.get(Table::kMeta, kMetaKey));
  meta.digest = 0;
  std::string record;
  encode(meta, record);
  tables.put(Table::kMeta, kMetaKey, record);
}

std::string line_of(JsonWriter json, const auto& item, Revision mod_revision) {
  json.bytes("key", item.key).bytes("value", item.value);
  json.number("create_revision", item.create_revision).number("mod_revision", mod_revision);
  return json.number("version", item.version).number("lease", item.lease).end_object().take();
}

std::vector<std::string> keys_at(const State& state, Revision revision) {
  const auto range = state.range({.range = {.kind = KeyRange::Kind::kPrefix},
                                  .revision = revision,
                                  .bytes_max = std::size_t{1} << 30});
  if (!range.ok()) return {range.error().message};
  std::vector<std::string> lines;
  for (const KeyValue& item : range->items) {
    lines.push_back(line_of(json_object(), item, item.mod_revision));
  }
  return lines;
}

std::vector<std::string> changes_since(const State& state, Revision revision) {
  std::vector<std::string> lines;
  const auto next =
      state.changes_since(revision, SIZE_MAX, [&](Revision made, std::span<const Change> changes) {
        for (const Change& change : changes) {
          const char* type = change.deleted ? "delete" : "put";
          lines.push_back(line_of(json_object().text("type", type), change, made));
        }
      });
  if (!next.ok()) lines.push_back(next.error().message);
  return lines;
}

std::vector<std::string> leases(const State& state) {
  std::vector<std::string> lines;
  for (const LeaseRecord& lease : state.leases()) {
    JsonWriter json = json_object().number("id", lease.id).integer("ttl_ms", lease.ttl.count());
    json.boolean("session", lease.session).text("name", lease.name).text("host", lease.host);
    json.number("pid", lease.pid).number("attached_keys", lease.attached_keys);
    json.objects("held", lease.held, [](JsonWriter& out, const LockName& name) {
      out.text("name", name.name).boolean("election", name.election);
    });
    lines.push_back(json.end_object().take());
  }
  return lines;
}

std::vector<std::string> locks(const State& state) {
  const auto write_place = [&state](JsonWriter& json, const LockHolder& place) {
    const LeaseRecord lease = state.lease(place.lease).value();
    json.number("session", place.lease).number("token", place.token).text("host", lease.host);
    json.number("pid", lease.pid).text("name", lease.name);
  };
  std::vector<std::string> lines;
  for (const LockRecord& lock : state.locks(false, {}, {}, 1000)) {
    JsonWriter json = json_object().text("name", lock.name.name);
    json.text("mode", lock.mode == LockMode::kShared ? "shared" : "exclusive");
    json.objects("holders", lock.holders, write_place);
    lines.push_back(json.objects("waiters", lock.waiters, write_place).end_object().take());
  }
  return lines;
}

std::vector<std::string> member_lines(const State& state) {
  std::vector<std::string> lines;
  for (const MemberRecord& member : state.members()) {
    lines.push_back(fmt::format("{} {}", member.id.value(), member.name));
  }
  return lines;
}

void expect_answers(const State& state, const std::filesystem::path& answers) {
  int compared = 0;
  for (const auto& file : std::filesystem::directory_iterator(answers)) {
    const std::string name = file.path().filename();
    SCOPED_TRACE(name);
    const auto revision = [&] { return Revision(std::stoull(name.substr(name.rfind('-') + 1))); };
    std::vector<std::string> now;
    if (name.starts_with("keys-at-")) {
      now = keys_at(state, revision());
    } else if (name.starts_with("changes-since-")) {
      now = changes_since(state, revision());
      EXPECT_EQ(state.compacted().value() <= 1 ? Revision(1) : state.compacted(), revision());
    } else {
      now = name == "leases" ? leases(state) : name == "locks" ? locks(state) : member_lines(state);
    }
    const std::vector<std::string> then = lines_of(file.path());
    EXPECT_EQ(now.size(), then.size());
    for (std::size_t i = 0; i < std::min(now.size(), then.size()); ++i) {
      ASSERT_EQ(now[i], then[i]) << "line " << i + 1;
    }
    ++compared;
  }
  EXPECT_GE(compared, 6);
}

class DataDirectory : public testing::TestWithParam<const char*> {};

TEST_P(DataDirectory, MatchesTheStateBuiltFromItsLog) {
  const Archive archive(GetParam());
  MapTables migrated;
  const auto read = read_format1(archive.state(), Load(migrated));
  ASSERT_TRUE(read.ok()) << read.error().message;
  EXPECT_EQ(read->installed, raft::LogId());

  MapTables tables;
  RecordingObserver observer;
  State state(tables, observer);
  const auto meta =
      read_record<Meta>(Table::kMeta, kMetaKey, *migrated.get(Table::kMeta, kMetaKey));
  for (const raft::Entry& entry : archive.log()) {
    if (entry.id.index > meta.applied.index) break;
    state.apply(entry, nullptr);
  }
  // Raising the level closes the gaps in lock queue numbers, which the old format does not have.
  State upgraded(migrated, observer);
  for (State* one : {&state, &upgraded}) {
    raft::Entry entry;
    entry.id = {Term(1000), one->position().applied.index.next()};
    entry.type = raft::EntryType::kCommand;
    entry.payload = commands::encode(commands::raise_level(), 1);
    one->apply(entry, nullptr);
    one->save();
  }
  EXPECT_EQ(state.position().digest, upgraded.position().digest);
  forget_digest(migrated);
  forget_digest(tables);
  EXPECT_THAT(differences(migrated, tables), testing::IsEmpty());
}

TEST_P(DataDirectory, AnswersAsTheOldMemberDid) {
  const Archive archive(GetParam());
  MapTables tables;
  const auto read = read_format1(archive.state(), Load(tables));
  ASSERT_TRUE(read.ok()) << read.error().message;
  RecordingObserver observer;
  State state(tables, observer);
  int behind = 0;  // entries after the old member's last checkpoint
  for (const raft::Entry& entry : archive.log()) {
    if (entry.id.index <= state.position().applied.index) continue;
    state.apply(entry, nullptr);
    ++behind;
  }
  const std::string_view name = GetParam();
  EXPECT_TRUE(name != "killed" || behind > 0);
  EXPECT_TRUE(name != "stopped" || behind == 0) << behind;
  expect_answers(state, archive.answers());
}

INSTANTIATE_TEST_SUITE_P(Format1, DataDirectory, testing::Values("killed", "stopped", "scattered"),
                         [](const auto& info) { return std::string(info.param); });

// Its journal is no longer in use.
TEST(Format1, InstalledSnapshot_AnswersAsItsSenderDid) {
  const Archive archive("snapshot");
  MapTables tables;
  const auto read = read_format1(archive.state(), Load(tables));
  ASSERT_TRUE(read.ok()) << read.error().message;
  EXPECT_GT(read->installed.index, Index());
  RecordingObserver observer;
  const State state(tables, observer);
  expect_answers(state, archive.answers());
}

void expect_damaged(const Result<Format1State>& read, const std::filesystem::path& file) {
  ASSERT_FALSE(read.ok());
  EXPECT_EQ(read.error().code, ErrorCode::kCorrupt);
  EXPECT_THAT(read.error().message, HasSubstr(file.string()));
  EXPECT_THAT(read.error().message, HasSubstr("is damaged: "));
}

void discard_record(Table, std::string_view, std::string_view) {}

TEST(Format1, DoesNotModifyTheFile) {
  const Archive archive("killed");
  const std::string before = test::file_text(archive.state());
  ASSERT_TRUE(is_format1(archive.state()));
  ASSERT_TRUE(read_format1(archive.state(), discard_record).ok());
  EXPECT_EQ(test::file_text(archive.state()), before);
  const std::filesystem::directory_iterator files(archive.state().parent_path());
  EXPECT_EQ(std::distance(begin(files), end(files)), 1);
}

TEST(Format1, IsDamaged_WhenTheFileIsTruncated) {
  const Archive archive("scattered");
  // The file's last page is free, so losing only that would be no damage.
  for (std::uintmax_t bytes = std::filesystem::file_size(archive.state()) / 2; bytes > 4096;
       bytes /= 2) {
    std::filesystem::resize_file(archive.state(), bytes - 4096);
    SCOPED_TRACE(bytes);
    EXPECT_FALSE(is_format1(archive.state()));
    expect_damaged(read_format1(archive.state(), discard_record), archive.state());
  }
}

TEST(Format1, HasAllRecords_WhenOnlyAFreePageIsCutOff) {
  const Archive archive("scattered");
  MapTables whole;
  MapTables cut;
  ASSERT_TRUE(read_format1(archive.state(), Load(whole)).ok());
  std::filesystem::resize_file(archive.state(), std::filesystem::file_size(archive.state()) - 4096);
  ASSERT_TRUE(read_format1(archive.state(), Load(cut)).ok());
  EXPECT_TRUE(cut.contents() == whole.contents());
}

TEST(Format1, IsRead_WhenTheFileEndsBeforeItsFreePages) {
  const Archive archive("stopped");
  ASSERT_TRUE(leave_last_pages_unwritten(archive.state(), "t1"));
  EXPECT_TRUE(is_format1(archive.state()));
  const auto read = read_format1(archive.state(), discard_record);
  EXPECT_TRUE(read.ok()) << read.error().message;
}

TEST(Format1, RejectsOtherFiles) {
  const test::TemporaryDirectory directory;
  const std::filesystem::path file = directory.path() / "file";
  EXPECT_FALSE(is_format1(directory.path()));
  EXPECT_FALSE(is_format1(file));
  EXPECT_EQ(read_format1(file, discard_record).error().code, ErrorCode::kIo);
  for (const std::size_t size : {0, 1, 4096, 100'000}) {
    write_file(file, std::string(size, 'x'));
    EXPECT_FALSE(is_format1(file)) << size;
    expect_damaged(read_format1(file, discard_record), file);
  }
}

// Edits an old state file in a way that no coordd would.
class FileEditor {
 public:
  explicit FileEditor(const std::filesystem::path& file) {
    EXPECT_EQ(mdb_env_create(&env_), MDB_SUCCESS);
    EXPECT_EQ(mdb_env_set_maxdbs(env_, 20), MDB_SUCCESS);
    EXPECT_EQ(mdb_env_open(env_, file.c_str(), MDB_NOSUBDIR | MDB_NOLOCK, 0600), MDB_SUCCESS);
    EXPECT_EQ(mdb_txn_begin(env_, nullptr, 0, &txn_), MDB_SUCCESS);
  }
  ~FileEditor() {
    EXPECT_EQ(mdb_txn_commit(txn_), MDB_SUCCESS);
    mdb_env_close(env_);
  }

  MDB_dbi database(const char* name) {
    MDB_dbi database = 0;
    EXPECT_EQ(mdb_dbi_open(txn_, name, 0, &database), MDB_SUCCESS);
    return database;
  }
  void put(const char* name, std::string key, std::string value) {
    MDB_val k{key.size(), key.data()};
    MDB_val v{value.size(), value.data()};
    EXPECT_EQ(mdb_put(txn_, database(name), &k, &v, 0), MDB_SUCCESS);
  }
  void clear(const char* name) { EXPECT_EQ(mdb_drop(txn_, database(name), 0), MDB_SUCCESS); }

 private:
  MDB_env* env_ = nullptr;
  MDB_txn* txn_ = nullptr;
};

TEST(Format1, RejectsOtherVersions) {
  const Archive archive("stopped");
  FileEditor(archive.state()).put("store", "version", "coord store 9");
  EXPECT_FALSE(is_format1(archive.state()));
  EXPECT_EQ(read_format1(archive.state(), discard_record).error().code, ErrorCode::kUnsupported);
}

TEST(Format1, IsDamaged_WhenARecordIsMalformed) {
  const std::vector<std::function<void(FileEditor&)>> edits = {
      [](FileEditor& file) { file.put("t0", "state", "short"); },
      [](FileEditor& file) { file.put("t1", "key", "short"); },
      [](FileEditor& file) { file.put("t2", "~", "no block"); },
      [](FileEditor& file) { file.put("t13", std::string(8, '\0'), std::string(64, '\xff')); },
      [](FileEditor& file) { file.put("store", "installed", "short"); },
      [](FileEditor& file) { file.clear("t3"); },
  };
  for (std::size_t i = 0; i < edits.size(); ++i) {
    SCOPED_TRACE(i);
    const Archive archive("stopped");
    {
      FileEditor file(archive.state());
      edits[i](file);
    }
    expect_damaged(read_format1(archive.state(), discard_record), archive.state());
  }
}

}  // namespace

}  // namespace coord::service
