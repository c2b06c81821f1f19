// Records each peer's incarnation (the random id of its disk) at first contact.
//
// A member that loses its disk and returns under its old identity has lost its vote and its log,
// which others may rely on. It could form a majority that contradicts an earlier one (Raft §3.8).
// So both sides send their incarnation in the handshake, and a member keeps the first one that it
// sees for each peer permanently. The record is durable before any other message of that
// connection is processed. For peers that never saw the old disk, see first_start.h.
//
// Loop thread. The file is written only on the first contact with a peer, and on a worker thread,
// because the event loop must not block on the disk.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <deque>
#include <filesystem>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "raft/base/result.h"
#include "raft/core/configuration.h"
#include "schema/rpc/task.h"
#include "service/store/worker.h"

namespace coord::service {

class Incarnations {
 public:
  using Known = std::map<MemberId, Incarnation>;

  // Reads the file, for the constructor's `known`. Errors: kCorrupt, kIo, kUnsupported.
  static Result<Known> read(const std::filesystem::path& file);

  // `disk` must outlive this object. `failed` is called if the file cannot be written.
  Incarnations(std::filesystem::path file, const Known& known, Worker& disk,
               std::function<void(const Error&)> failed);
  Incarnations(const Incarnations&) = delete;
  Incarnations& operator=(const Incarnations&) = delete;

  // Fails with kWrongIncarnation if another incarnation is on record for `member`. Otherwise
  // completes once the record is durable. On kIo the peer must be rejected.
  rpc::Task<Status> admit(MemberId member, Incarnation incarnation);
  // Only members are recorded, so that non-members cannot fill the disk. A peer that connected
  // before it became a member is recorded now.
  void set_members(const raft::Configuration& configuration);
  // Whether to process messages from `member`. False for a member whose record is not durable yet,
  // such as one that has just been added.
  bool accepts_from(MemberId member) const;

 private:
  struct Record {
    Incarnation incarnation;
    std::uint64_t sequence = 0;  // durable once written_sequence_ reaches this
  };

  std::uint64_t add_record(MemberId member, Incarnation incarnation);
  kj::Promise<Status> wait_until_written(std::uint64_t sequence);
  void write();
  void on_written(std::uint64_t through, const Status& status);

  const std::filesystem::path file_;
  Worker& disk_;
  const std::function<void(const Error&)> failed_;
  std::map<MemberId, Record> known_;
  std::map<MemberId, Incarnation> non_members_;  // seen in a handshake, but not members yet
  raft::Configuration configuration_;
  std::uint64_t last_sequence_ = 0;
  std::uint64_t written_sequence_ = 0;
  bool writing_ = false;
  std::deque<std::pair<std::uint64_t, kj::Own<kj::PromiseFulfiller<Status>>>> waiting_;
};

// Encode and decode the file. Errors: kCorrupt, kUnsupported.
std::string to_text(const Incarnations::Known& known);
Result<Incarnations::Known> parse_incarnations(const std::string& text);

}  // namespace coord::service
