// Coord's own formats: Raft's messages, the log, backups, archives, and the records of the state.
// The functions named sealed_* add the checksums, so that mutations reach what those protect.
#include "raft/base/hash.h"
#include "raft/core/configuration.h"
#include "raft/storage/format.h"
#include "raft/storage/log_tail.h"
#include "raft/transport/codec.h"
#include "service/backup/archive/format.h"
#include "service/backup/backup_file.h"
#include "service/directory/data_directory.h"
#include "service/membership/incarnations.h"
#include "service/state/access/accounts.h"
#include "service/state/encoding.h"
#include "service/state/locks/job_records.h"
#include "service/state/records.h"
#include "service/state/restored.h"
#include "service/state/sessions.h"
#include "service/state/tree/node_records.h"
#include "tests/fuzz/capnp_input.h"
#include "tests/fuzz/parsers.h"
#include "tests/raft/storage/fault_file_system.h"

namespace coord::service {

namespace {

constexpr raft::LogId kFirstEntry{Term(1), Index(1)};

raft::Entry first_entry() {
  return {kFirstEntry, raft::EntryType::kCommand, Bytes::copy_of("a payload")};
}

// --- Raft ----------------------------------------------------------------------------------------

std::string message_bytes(const raft::Message& message) {
  capnp::MallocMessageBuilder builder;
  raft::encode(message, builder.initRoot<schema::Message>());
  return fuzz::serialized(builder);
}

bool accepts_message(std::string_view input) {
  std::string encoded;
  fuzz::read_root<schema::Message>(input, [&](schema::Message::Reader reader) {
    // Encoding checks that the entries are consecutive.
    if (const auto message = raft::decode(reader)) encoded = message_bytes(*message);
  });
  return !encoded.empty();
}

std::vector<std::string> message_seeds() {
  using namespace raft;  // NOLINT: all names here are from there
  std::vector<std::string> seeds;
  for (const MessageBody& body : std::vector<MessageBody>{
           VoteRequest{}, VoteReply{}, AppendRequest{.entries = {first_entry()}}, AppendReply{},
           Heartbeat{}, HeartbeatReply{}, TimeoutNow{}, ReadIndexRequest{}, ReadIndexReply{},
           SnapshotChunk{.last = kFirstEntry, .size = 9, .data = Bytes::copy_of("data")},
           SnapshotReply{}}) {
    seeds.push_back(message_bytes({ClusterId(1), MemberId(1), MemberId(2), Term(1), body}));
  }
  return seeds;
}

bool accepts_configuration(std::string_view input) {
  const auto found = raft::decode_configuration(std::as_bytes(std::span(input)));
  CHECK(!found || raft::decode_configuration(raft::encode(*found).span()) == found);
  return found.has_value();
}

std::string configuration_seed() {
  const raft::Configuration joint{
      {MemberId(1)}, {MemberId(2)}, {MemberId(3)}, {{MemberId(1), "a:1"}}};
  return std::string(raft::encode(joint).view());
}

// Six bytes describe a record. One of an unknown type counts as damage.
std::vector<std::byte> sealed_segment(std::string_view input) {
  std::vector<std::byte> file(raft::kBlockBytes);
  raft::SegmentHeader header;
  header.number = 1;
  raft::encode_segment_header(header, std::span(file).first<raft::kBlockBytes>());
  for (Decoder in(input); in.ok() && !in.complete();) {
    const std::vector<std::byte> payload(in.u8());
    const raft::Record record{.type = static_cast<raft::RecordType>(in.u8()),
                              .entry_type = static_cast<raft::EntryType>(in.u8()),
                              .behind = in.u8(),
                              .first = in.u8(),
                              .second = in.u8(),
                              .payload = payload};
    raft::append_record(file, record, header.seed, file.size());
  }
  file.resize((file.size() / raft::kBlockBytes + 2) * raft::kBlockBytes);
  return file;
}

// A log that opens must return all of its entries.
bool accepts_log(std::string_view input) {
  raft::LogOptions options;
  options.directory = "/log";
  options.segment_bytes = options.first_segment_bytes = 3 * raft::kBlockBytes;
  options.prepare_in_background = false;
  raft::testing::FaultFileSystem files;
  files.put(options.directory / raft::segment_name(1), sealed_segment(input));
  CHECK(raft::read_log_tail(files, options, kFirstEntry, {}).ok());
  const auto log = raft::Log::open(files, options);
  if (!log) return false;
  const raft::RecoveredLog found = (*log)->recovered();
  if (found.first_index > found.last.index) return false;
  const auto slice = (*log)->read(found.first_index, found.last.index, SIZE_MAX);
  CHECK_EQ(slice->entries.back().id, found.last);
  return true;
}

std::string log_seed() {
  return {0, 2, 0, 0,  2, 1,   // term 2, and a vote
          0, 4, 0, 40, 1, 1,   // a reset to entry 1
          9, 1, 1, 0,  1, 2,   // entry 2
          0, 3, 0, 0,  1, 2,   // its truncation
          9, 1, 1, 40, 2, 2};  // its replacement
}

// --- Records of the state ------------------------------------------------------------------------

std::string encoded_record(const auto& record) {
  std::string bytes;
  encode(record, bytes);
  return bytes;
}

template <class Record>
bool accepts_record(std::string_view input) {
  Record record{};
  if (!decode(input, record)) return false;
  CHECK(decode(encoded_record(record), record));
  return true;
}

template <class... Records>
std::vector<fuzz::Parser> with_records(std::vector<fuzz::Parser> parsers) {
  (parsers.push_back({accepts_record<Records>, {encoded_record(Records{})}}), ...);
  return parsers;
}

bool accepts_account(std::string_view input) {
  RoleRecord role;
  UserRecord user;
  return decode_role(input, role) || decode_user(input, user);
}

std::vector<std::string> account_seeds() {
  std::string role;
  Encoder(role).u8(1).u32(1).u8(0).u8(0).u8(0).bytes("key").bytes("");
  std::string user;
  Encoder(user).u8(2).u64(1).u64(1).bytes("hash").u32(1).bytes("role").u32(1).bytes("i#s").u64(2);
  return {role, user};
}

bool accepts_result(std::string_view input) {
  Decoder in(input);
  WriteResult result;
  return decode_result(in, result);
}

std::string result_seed() {
  TxnResult txn;
  txn.met.emplace();
  txn.results.resize(2);
  std::string bytes;
  encode_result({Revision(2), txn}, bytes);
  return bytes;
}

// --- Backups, archives and the data directory ----------------------------------------------------

std::string sealed_backup(std::string_view records) {
  return RecordFormat::header({RecordFileHeader::Kind::kSnapshot, {}, {}}) +
         RecordFormat::block_header(0, records).append(records) +
         RecordFormat::block_header(1, "") + label_text({});
}

bool accepts_backup(std::string_view input) {
  const auto read = [&input](std::span<char> buffer) {
    const std::size_t size = input.copy(buffer.data(), buffer.size());
    input.remove_prefix(size);
    return size;
  };
  return read_backup({read, "backup"}).ok();
}

std::string backup_records() {
  std::string records;
  RecordFormat::append_put(records, Table::kMeta, kMetaKey, encoded_record(Meta{}));
  RecordFormat::append_put(records, Table::kMeta, kRestoredKey, encoded_record(RestoredRecord{}));
  RecordFormat::append_put(records, Table::kKeys, "k", encoded_record(KeyRecord{}));
  return records;
}

std::string sealed_archive(std::string_view block) {
  archive::FileEnd end;
  std::string file = archive::encode(archive::FileHeader{}, end);
  Encoder(file).u32(static_cast<std::uint32_t>(block.size())).u64(hash64(block, end.checksum));
  return file.append(block);
}

bool accepts_archive(std::string_view input) {
  const fuzz::MemoryFile file(input);
  auto reader = archive::BlockReader::open(file.path);
  return reader.ok() && reader->next().ok();
}

std::string archive_block() {
  constexpr std::size_t kSizeAndChecksumBytes = 4 + 8;
  archive::FileEnd end;
  return archive::encode(archive::Block{.entries = {first_entry()}, .is_last = true}, end)
      .substr(kSizeAndChecksumBytes);
}

bool accepts_file_name(std::string_view input) {
  return archive::parse_name(std::string(input)) || raft::parse_segment_name(input);
}

bool accepts_member_file(std::string_view input) {
  const std::string text = with_checksum(std::string(input));
  return parse_identity(text).ok() || parse_incarnations(text).ok();
}

std::vector<std::string> member_file_seeds() {
  Identity identity{ClusterId(1), MemberId(2), "n", Incarnation(3)};
  identity.add_initial(MemberId(2), "n", "a:1");
  const Incarnations::Known met = {{MemberId(4), Incarnation(5)}};
  return {*without_checksum(to_text(identity)), *without_checksum(to_text(met))};
}

std::vector<fuzz::Parser> format_parsers() {
  return with_records<KeyRecord, ChangeRecord, LeaseRecord, StoredLock, LockWaiter, LockSet,
                      MemberRecord, Meta, ConfigurationRecord, MembersRecord, AlarmsRecord,
                      BackupRecord, SettingRecord, LeaseTime, RestoredRecord, RestoredAtRecord,
                      JobRecord, RunRecord, NodeRecord, TreeRecord>({
      {accepts_message, message_seeds()},
      {accepts_configuration, {configuration_seed()}},
      {accepts_log, {log_seed()}},
      {accepts_account, account_seeds()},
      {accepts_result, {result_seed()}},
      {accepts_backup, {sealed_backup(backup_records())}},
      {[](std::string_view in) { return accepts_backup(sealed_backup(in)); }, {backup_records()}},
      {accepts_archive, {sealed_archive(archive_block())}},
      {[](std::string_view in) { return accepts_archive(sealed_archive(in)); }, {archive_block()}},
      {accepts_file_name,
       {archive::entries_name(ClusterId(1), Index(2), Index(3)), raft::segment_name(10)}},
      {accepts_member_file, member_file_seeds()},
  });
}

}  // namespace

}  // namespace coord::service

const coord::fuzz::Target coord::fuzz::formats_target = target_of<service::format_parsers>();
