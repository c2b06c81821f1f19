// Cluster status and maintenance operations: members, status, health, log level, activity,
// settings, events, key listings, drain, compaction, snapshot.
#include <algorithm>
#include <optional>
#include <utility>

#include "client/lib/handles.h"
#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"
#include "schema/upgrade.h"

namespace coord::internal {
namespace {

// Asks that endpoint or, if it is empty, any member.
rpc::Task<Status> at_chosen(Core& core, const std::string& endpoint, Call call, Send send) {
  if (endpoint.empty()) return core.calls().retry(call, std::move(send));
  return core.calls().at_endpoint(endpoint, call.deadline, std::move(send));
}

// As Calls::retry(), but if that member's log no longer has the entries, asks the other members.
rpc::Task<Status> at_any_with_entries(Core& core, Call call, Send send) {
  const auto is_compacted = [](const Status& status) {
    return !status.ok() && status.error().code == ErrorCode::kCompacted;
  };
  Status lacking = co_await core.calls().retry(call, send);
  if (!is_compacted(lacking)) co_return lacking;
  op::Members question{.timeout = std::chrono::ceil<milliseconds>(call.attempt_timeout)};
  MembersResult list;
  const Status listed = co_await perform(core, question, list);
  if (!listed.ok()) co_return lacking;
  for (const MemberInfo& member : list.members) {
    if (member.client_address.empty()) continue;
    // One silent member must not use up the time of the others.
    const Instant deadline = core.environment().clock() + call.attempt_timeout;
    const Status next = co_await core.calls().at_endpoint(member.client_address, deadline, send);
    if (next.ok()) co_return next;
    if (is_compacted(next)) lacking = next;
  }
  co_return lacking;
}

// Timeout for each snapshot chunk.
constexpr milliseconds kChunkTimeout{30'000};

// Reads all chunks in order, requesting the next one while the sink consumes the current one.
rpc::Task<Status> read_all(Core& core, schema::SnapshotReader::Client reader, SnapshotSink sink,
                           std::uint64_t& offset) {
  using Answer = capnp::Response<schema::SnapshotReader::ReadResults>;
  const auto ask = [&reader](std::uint64_t offset) {
    auto request = reader.readRequest();
    request.setOffset(offset);
    return kj::Promise<Answer>(request.send());
  };
  kj::Timer& timer = core.environment().timer;
  offset = 0;
  auto asked = ask(0);
  while (true) {
    // The sink may have blocked for long, on a slow pipe. That time must not count against the
    // member, so let the timer catch up first.
    co_await timer.afterDelay(0 * kj::SECONDS);
    const Answer answer = co_await timer.timeoutAfter(to_kj(kChunkTimeout), kj::mv(asked));
    if (answer.hasFailure()) co_return to_error(answer.getFailure());
    const std::string_view data(reinterpret_cast<const char*>(answer.getData().begin()),
                                answer.getData().size());
    const SnapshotPiece piece{.data = data, .offset = offset, .size = answer.getSize()};
    offset += data.size();
    const bool complete = piece.size != 0 && offset >= piece.size;
    if (piece.size != 0 && data.empty() && !complete) {
      co_return make_error(ErrorCode::kInternal, "the member sent an empty snapshot chunk");
    }
    if (!complete) asked = ask(offset);
    const Status taken = sink(piece);
    if (!taken.ok()) co_return taken.error();
    if (complete) co_return Status();
  }
}

}  // namespace

rpc::Task<Status> perform(Core& core, op::Members& op, MembersResult& result) {
  const Call call{.route = Route::kAny, .deadline = core.deadline(op.timeout)};
  return core.calls().retry(call, [&](Attempt attempt) {
    return attempt.send(attempt.connection.cluster().membersRequest(), [&](auto answer) {
      result.members = decode_all(answer.getMembers(), to_member_info);
      result.leader = MemberId(answer.getLeader());
      result.header = to_header(answer.getHeader());
    });
  });
}

rpc::Task<Status> perform(Core& core, op::EndpointStatus& op, MemberStatus& result) {
  const Call call{.route = Route::kAny, .deadline = core.deadline(op.timeout)};
  return at_chosen(core, op.endpoint, call, [&](Attempt attempt) {
    return attempt.send(attempt.connection.cluster().statusRequest(), [&](auto answer) {
      result = to_member_status(answer.getHeader(), answer.getStatus());
    });
  });
}

rpc::Task<Status> perform(Core& core, op::Compact& op, Revision& result) {
  const Call call = core.long_call(op.timeout, {.changes = true, .leader_waits = true});
  // An earlier attempt may have compacted, even if that leader then stepped down and returned an
  // error. So on a retry, kCompacted counts as success.
  return core.calls().retry(call, [&, asked = false](Attempt attempt) mutable {
    auto request = attempt.connection.maintenance().compactRequest();
    request.setRevision(op.revision.value());
    request.setDeadlineMs(attempt.deadline_ms);
    const bool again = std::exchange(asked, true);
    return attempt.send_raw(kj::mv(request), [&result, again](auto answer) -> Status {
      result = Revision(answer.getCompactRevision());
      if (!answer.hasFailure()) return {};
      Error error = to_error(answer.getFailure());
      if (!again || error.code != ErrorCode::kCompacted) return error;
      result = error.revision;
      return {};
    });
  });
}

rpc::Task<Status> perform(Core& core, op::Health& op, HealthResult& result) {
  const Call call = core.long_call(op.timeout, {.route = Route::kAny});
  return at_chosen(core, op.endpoint, call, [&](Attempt attempt) {
    auto request = attempt.connection.cluster().healthRequest();
    request.setLinearizable(op.linearizable);
    request.setDeadlineMs(attempt.deadline_ms);
    return attempt.send_raw(kj::mv(request), [&](auto answer) {
      result.healthy = answer.getHealthy();
      result.reason = to_string(answer.getReason());
      result.header = to_header(answer.getHeader());
      return Status();
    });
  });
}

rpc::Task<Status> perform(Core& core, op::LogLevel& op, std::string& result) {
  const Call call{.route = Route::kAny, .deadline = core.deadline(op.timeout)};
  return at_chosen(core, op.endpoint, call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().logLevelRequest();
    request.setLevel(to_text(op.level));
    return attempt.send(kj::mv(request),
                        [&](auto answer) { result = to_string(answer.getLevel()); });
  });
}

rpc::Task<Status> perform(Core& core, op::ChangeSetting& op, SettingChanged& result) {
  const Call call{.deadline = core.deadline(op.timeout),
                  .attempt_timeout = core.timeout_or_default(op.timeout) / 2,
                  .changes = true};
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().changeSettingRequest();
    request.setName(to_text(op.name));
    request.setValue(to_text(op.value.value_or("")));
    request.setUnset(!op.value);
    if (op.expected) {
      request.initExpected().setIsSet(op.expected->value.has_value());
      request.getExpected().setValue(to_text(op.expected->value.value_or("")));
    }
    return attempt.send(kj::mv(request), [&](auto answer) {
      result = {to_string(answer.getName()), to_string(answer.getValue()),
                to_strings(answer.getUnconfirmed())};
    });
  });
}

rpc::Task<Status> perform(Core& core, op::FinishUpgrade& op, UpgradeResult& result) {
  const Call call{.deadline = core.deadline(op.timeout),
                  .attempt_timeout = core.timeout_or_default(op.timeout) / 2,
                  .changes = true};
  const Status status = co_await core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().upgradeRequest();
    request.setStep(schema::UpgradeStep::FINISH);
    return attempt.send(kj::mv(request), [&](auto answer) {
      result = {answer.getLevel(), to_string(answer.getOldestVersion()),
                to_strings(answer.getUnconfirmed())};
    });
  });
  if (!status.ok()) co_return status;
  co_return service::check_finished(static_cast<std::uint16_t>(result.feature_level));
}

rpc::Task<Status> perform(Core& core, op::ListSettings& op, SettingsResult& result) {
  const Call call = core.long_call(op.timeout, {.route = Route::kAny});
  return core.calls().retry(call, [&](Attempt attempt) {
    return attempt.send(attempt.connection.maintenance().settingsRequest(), [&](auto answer) {
      result.settings = decode_all(answer.getSettings(), to_setting);
      result.missing = decode_all(answer.getMissing(), to_missing_member);
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ListKeys& op, ListResult& result) {
  const Call call = core.long_call(op.options.timeout, {.route = Route::kAny});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.kv().listKeysRequest();
    const ListOptions& options = op.options;
    auto query = request.initQuery();
    query.setPrefix(to_data(op.prefix));
    query.setSeparator(to_data(options.separator));
    query.setDepth(options.depth);
    query.setContains(to_data(options.contains));
    query.setIgnoreCase(options.ignore_case);
    query.setLargestFirst(options.largest_first);
    query.setLimit(static_cast<std::uint32_t>(std::min<std::size_t>(options.limit, UINT32_MAX)));
    query.setCursor(to_data(options.cursor));
    query.setRevision(options.revision.value());
    return attempt.send(kj::mv(request), [&](auto answer) {
      result = {.entries = decode_all(answer.getEntries(), to_list_entry),
                .cursor = to_string(answer.getCursor()),
                .revision = Revision(answer.getRevision()),
                .keys = answer.getKeys(),
                .bytes = answer.getBytes()};
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ListClusterEvents& op, ClusterEvents& result) {
  const Call call = core.long_call(op.options.timeout, {.route = Route::kAny});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.cluster().eventsRequest();
    request.setSinceMs(
        static_cast<std::uint64_t>(std::max(op.options.since, milliseconds(0)).count()));
    request.setAgo(op.options.ago);
    request.setLimit(op.options.limit);
    return attempt.send(kj::mv(request), [&](auto answer) {
      result.events = decode_all(answer.getEvents(), to_cluster_event);
      result.more = answer.getMore();
      result.missing = decode_all(answer.getMissing(), to_missing_member);
    });
  });
}

rpc::Task<Status> perform(Core& core, op::GetActivity& op, ActivityResult& result) {
  const Call call = core.long_call(op.timeout, {.route = Route::kAny, .leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().activityRequest();
    auto out = request.initQuery();
    out.setSubject(static_cast<schema::ActivityQuery::Subject>(op.query.subject));
    out.setOrder(static_cast<schema::ActivityQuery::Order>(op.query.order));
    out.setLimit(op.query.limit);
    out.setMember(to_text(op.query.member));
    out.setUser(to_text(op.query.user));
    out.setHost(to_text(op.query.host));
    out.setProtocol(to_text(op.query.protocol));
    out.setConnection(to_text(op.query.connection));
    out.setPrefix(to_data(op.query.prefix));
    return attempt.send(kj::mv(request), [&](auto answer) {
      result.tables =
          decode_all(answer.getTables(), [](auto rows) { return decode_all(rows, to_activity); });
      result.total = answer.getTotal();
      result.missing = decode_all(answer.getMissing(), to_missing_member);
    });
  });
}

rpc::Task<Status> perform(Core& core, op::CloseActivity& op, bool& result) {
  const Call call =
      core.long_call(op.timeout, {.route = Route::kAny, .changes = true, .leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().closeRequest();
    request.setId(to_text(op.id));
    request.setWatch(op.watch);
    return attempt.send(kj::mv(request), [&](auto answer) { result = answer.getClosed(); });
  });
}

rpc::Task<Status> perform(Core& core, op::DrainMember& op, MemberDrained& result) {
  const Call call =
      core.long_call(op.timeout, {.route = Route::kAny, .changes = true, .leader_waits = true});
  return core.calls().retry(call, [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().drainRequest();
    request.setMember(op.id.value());
    request.setUndo(op.undo);
    return attempt.send(kj::mv(request), [&](auto answer) { result.leads = answer.getLeads(); });
  });
}

rpc::Task<Status> perform(Core& core, op::RecordBackup& op, NoValue&) {
  return core.calls().retry({.deadline = core.deadline(op.timeout)}, [](Attempt attempt) {
    return attempt.send(attempt.connection.maintenance().recordBackupRequest(), [](auto) {});
  });
}

rpc::Task<Status> perform(Core& core, op::ReadLog& op, ReadLogResult& result) {
  const Call call{.route = Route::kAny,
                  .deadline = core.deadline(op.options.timeout),
                  .attempt_timeout = core.timeout_or_default(op.options.timeout) / 2};
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().readLogRequest();
    request.setCluster(op.options.cluster.value());
    request.setTerm(op.options.term.value());
    request.setIndex(op.options.index.value());
    request.setStoredMs(op.options.stored_ms);
    return attempt.send(kj::mv(request), [&](auto answer) {
      result = {.header = to_header(answer.getHeader())};
      result.entries = decode_all(answer.getEntries(), [](schema::LogEntry::Reader entry) {
        return LogEntry{Term(entry.getTerm()), entry.getType(), to_string(entry.getPayload())};
      });
      if (!answer.hasEnd()) return;
      const auto end = answer.getEnd();
      result.end = LogEnd{.term = Term(end.getTerm()),
                          .index = Index(end.getIndex()),
                          .revision = Revision(end.getRevision()),
                          .time_ms = end.getTimeMs(),
                          .digest = end.getDigest(),
                          .digest_format = end.getDigestFormat()};
    });
  };
  return at_any_with_entries(core, call, send);
}

rpc::Task<Status> perform(Core& core, op::ReadSnapshot& op, SnapshotResult& result) {
  const Call call = core.long_call(op.options.timeout, {.route = Route::kAny});
  schema::SnapshotReader::Client reader = nullptr;
  const Send send = [&](Attempt attempt) {
    auto request = attempt.connection.maintenance().snapshotRequest();
    request.setLocal(op.options.local);
    return attempt.send(kj::mv(request), [&](auto answer) {
      reader = answer.getSnapshot();
      result.header = to_header(answer.getHeader());
    });
  };
  const Status opened = co_await core.calls().retry(call, send);
  if (!opened.ok()) co_return opened;
  std::string reason;
  try {
    co_return co_await read_all(core, reader, std::move(op.sink), result.size);
  } catch (const kj::Exception& exception) {
    reason = exception.getDescription().cStr();
  }
  co_return make_error(ErrorCode::kConnectionLost,
                       "the connection was lost while reading the snapshot: {}", reason);
}

}  // namespace coord::internal
