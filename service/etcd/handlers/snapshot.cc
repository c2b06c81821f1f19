// etcd's Snapshot call. The services provide the file (service/backup/etcd_snapshot/writer.h), with
// the rights and limits of any other backup.
#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "raft/base/limits.h"
#include "schema/codec.h"
#include "schema/tree.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

constexpr std::size_t kBlobBytes = 32 * limits::kKiB;
// The file ends with its SHA-256, which is a message of its own and not counted as remaining.
constexpr std::uint64_t kLastBlobBytes = 32;
// Short, so that a member without a quorum answers soon: a move waits for it.
constexpr std::uint32_t kBarrierDeadlineMs = 1000;
constexpr milliseconds kSnapshotPause{50};
constexpr std::uint32_t kRecordBackupDeadlineMs = 2000;

CallStatus snapshot_failure(schema::Failure::Reader failure) {
  const Error error = decode(failure);
  CallStatus status = to_status(error);
  // etcd's texts for these are about other calls.
  if (error.code == ErrorCode::kOverloaded || error.code == ErrorCode::kStorageFull ||
      error.code == ErrorCode::kNotCaughtUp) {
    status.message = error.message;
  }
  return status;
}

// Sends the database with the version of `last`, and leaves the hash there.
rpc::Task<CallStatus> send_database(Call& call, schema::SnapshotReader::Client reader,
                                    pb::SnapshotResponse& last) {
  pb::SnapshotResponse response;
  response.set_version(last.version());
  Retry retry(call.shared, kSnapshotPause);
  for (std::uint64_t offset = 0; last.blob().size() < kLastBlobBytes;) {
    auto request = reader.readRequest();
    request.setOffset(offset);
    const auto reply = co_await request.send();
    if (reply.hasFailure()) co_return snapshot_failure(reply.getFailure());
    if (reply.getSize() == 0) {  // it is still being measured
      co_await retry.pause();
      continue;
    }
    const std::uint64_t end = reply.getSize() - kLastBlobBytes;
    std::string_view data = view(reply.getData());
    if (data.empty()) co_return CallStatus{Code::kInternal, "the snapshot ends early"};
    call.hold(data.size());
    while (!data.empty() && offset < end) {
      const auto bytes = std::min<std::uint64_t>(std::min(data.size(), kBlobBytes), end - offset);
      response.set_blob(data.data(), bytes);
      data.remove_prefix(bytes);
      offset += bytes;
      response.set_remaining_bytes(end - offset);
      call.send(response);
      co_await call.drained();
    }
    last.mutable_blob()->append(data);
    offset += data.size();
  }
  co_return CallStatus();
}

}  // namespace

// Unlike etcd's, the snapshot has every acknowledged write. Without a quorum it is this member's
// state, as in etcd, because operators then need it most; but it does not count as a backup.
// Neither does it if the cluster has jobs or ZooKeeper's nodes, which etcd's format cannot hold.
rpc::Task<CallStatus> save_snapshot(Call& call) {
  pb::Empty empty;
  const bool received = co_await call.receive(empty);
  if (!received) co_return kNoRequest;
  const auto open = [&call](bool local) {
    auto request = call.services().getMaintenance().snapshotRequest();
    request.setLocal(local);
    request.setDeadlineMs(kBarrierDeadlineMs);
    return request.send();
  };
  auto opened = co_await open(false);
  bool local = false;
  for (Retry retry(call.shared, kSnapshotPause, call.shared.now() + kLeaderTimeout);
       opened.hasFailure() && !local && !retry.expired();) {
    const CallStatus status = to_status(opened.getFailure());
    if (status != CallStatus(kNoLeader) && status != CallStatus(kTimedOut)) break;
    co_await retry.pause();
    local = !call.shared.endpoint.has_leader();
    opened = co_await open(local);
  }
  if (opened.hasFailure()) co_return snapshot_failure(opened.getFailure());
  pb::SnapshotResponse last;
  const Version& version = call.shared.options.version;
  if (version.has_new_fields) last.set_version(std::string(version.cluster));
  const CallStatus status = co_await send_database(call, opened.getSnapshot(), last);
  if (!status.ok()) co_return status;
  // Before the last message, because the client then disconnects. The file is good even if this
  // fails.
  Endpoint& endpoint = call.shared.endpoint;
  if (!local && !endpoint.has_jobs() && endpoint.tree_counts().nodes <= kBuiltInPaths.size()) {
    auto record = call.services().getMaintenance().recordBackupRequest();
    record.setDeadlineMs(kRecordBackupDeadlineMs);
    co_await record.send();
  }
  call.send(last);
  co_return CallStatus();
}

}  // namespace coord::service::etcd
