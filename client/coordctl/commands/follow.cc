// The command snapshot follow. The main thread polls the cluster's log and appends it to the
// archive. Backups and deletions run on a second thread, because the log moves on meanwhile.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <future>
#include <optional>
#include <system_error>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/backup_folder.h"
#include "client/coordctl/io/note_queue.h"
#include "client/coordctl/process/signal_waiter.h"
#include "raft/base/backoff.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "service/backup/archive/upkeep.h"
#include "service/backup/archive/writer.h"

namespace coord::ctl {

namespace archive = service::archive;

namespace {

using Steady = std::chrono::steady_clock;

// Between polls. The archive lags by this, a read barrier and one sync.
constexpr milliseconds kPollPause{100};
// After an answer of this size the next poll follows at once, while the entries are in memory.
constexpr std::size_t kBusyBytes = std::size_t{256} << 10;
constexpr milliseconds kFailurePause{500};
constexpr milliseconds kUpkeepEvery = seconds(10);
// Often enough for the alert on old backups, and seldom enough for an idle cluster.
constexpr std::chrono::hours kRecordEvery{1};

// Reports a failure when it begins or changes its kind, and then once a minute.
class FailureLog {
 public:
  FailureLog(const Printer& out, NoteQueue& notes, std::string task)
      : out_(out), notes_(notes), task_(std::move(task)) {}

  void add(const Status& status) {
    if (status && std::exchange(code_, std::nullopt)) notes_.add(task_ + " works again");
    if (status || (code_ == status.error().code && Steady::now() < repeat_at_)) return;
    code_ = status.error().code;
    repeat_at_ = Steady::now() + std::chrono::minutes(1);
    const Error error =
        make_error(*code_, "{} fails, and is retried: {}", task_, status.error().message);
    out_.json() ? void(out_.fail(error)) : notes_.add(error.message);
  }

 private:
  const Printer& out_;
  NoteQueue& notes_;
  const std::string task_;
  std::optional<ErrorCode> code_;
  Steady::time_point repeat_at_;
};

// One round of backups and deletions.
struct Upkeep {
  struct Outcome {
    Status status = {};
    bool is_complete = false;  // the newest entries can be replayed
    bool found_damage = false;
  };

  Outcome operator()() const {
    const auto contents = archive::list_contents(arguments.archive);
    if (!contents) return {contents.error()};
    // An archive that awaits its backup would look damaged.
    const auto damage = verifies ? std::vector<std::string>() : monitor.check(*contents);
    const bool damaged = !damage.empty();
    if (damaged) notes.add(fmt::format("the archive is damaged: {}", fmt::join(damage, "; ")));
    // First, because the backup may need the room.
    const Status pruned = prune(*contents);
    const bool complete = (!verifies && !damaged) || archive::is_complete(*contents);
    if (complete && !archive::wants_backup(*contents, arguments.keep_for)) {
      return {pruned, true, damaged};
    }
    // Files may have been lost before this start, and the new backup would hide that.
    const auto is_finished = [](const archive::EntriesFile& file) { return !file.current; };
    const bool has_gap = !complete && std::ranges::any_of(contents->entries, is_finished);
    if (has_gap) notes.add("the newest entries cannot be replayed from any backup");
    const Status saved = save();
    return {saved ? pruned : saved, complete || saved.ok(), damaged || has_gap};
  }

  Status prune(const archive::Contents& contents) const {
    if (arguments.keep_for == milliseconds(0) || contents.cluster != cluster) return {};
    const auto deleted = archive::prune(contents, arguments.keep_for, now_ms);
    if (!deleted) return deleted.error();
    if (*deleted != 0) notes.add(fmt::format("old files deleted: {}", *deleted));
    return {};
  }

  Status save() const {
    const ProduceBackup download = [&](const service::ByteSink& sink) -> Status {
      const Result<SnapshotResult> read = client.read_snapshot([&](const SnapshotPiece& piece) {
        const Status wanted = piece.offset == 0 ? check_room(piece.size) : Status();
        if (stopping) return Status(make_error(ErrorCode::kCancelled, "stopped"));
        return wanted ? sink(piece.data) : wanted;
      });
      if (!read) return read.error();
      if (read->header.cluster == cluster) return sink(label_text(service::new_label(cluster)));
      return make_error(ErrorCode::kWrongCluster, "the backup is of another cluster");
    };
    const auto added = add_backup(arguments.archive, download, [](const auto& backup) {
      return archive::backup_name(backup.label.cluster, backup.position.index);
    });
    if (!added) return added.error();
    notes.add(fmt::format("saved a backup of revision {}, {}", added->summary.revision,
                          format_size(added->summary.bytes)));
    return {};
  }

  // A backup that cannot fit must not take the room of the entries, again and again.
  Status check_room(std::uint64_t bytes) const {
    std::error_code unknown;
    if (std::filesystem::space(arguments.archive, unknown).available >= bytes) return {};
    return make_error(ErrorCode::kStorageFull, "{} has no room for a backup of {}",
                      arguments.archive, format_size(bytes));
  }

  const SnapshotFollowArguments& arguments;
  Client& client;
  NoteQueue& notes;
  archive::DamageMonitor& monitor;
  const std::atomic<bool>& stopping;
  ClusterId cluster;
  std::uint64_t now_ms;
  bool verifies;
};

class Follower {
 public:
  Follower(Context& context, const SnapshotFollowArguments& arguments)
      : arguments_(arguments), out_(context.out()), notes_(out_), client_(context.client()) {}
  ~Follower() { stopping_ = true; }
  Follower(const Follower&) = delete;
  Follower& operator=(const Follower&) = delete;

  // Until a signal, or an error that no retry can mend.
  Status run() {
    for (milliseconds pause{0}; signals_.wait(pause) == 0;) {
      const Result<milliseconds> polled = poll();
      if (!polled && is_final(polled.error().code)) return stop(explain(polled.error()));
      polls_.add(polled ? Status() : Status(polled.error()));
      pause = polled ? *polled : kFailurePause;
      if (writer_ && now_ms_ != 0) keep_up();
    }
    return stop({});
  }

 private:
  // A wrong path, password or right ends the start. Later it may be a passing state.
  bool is_final(ErrorCode code) const {
    if (code == ErrorCode::kWrongCluster || code == ErrorCode::kInUse) return true;
    const bool passes = exit_code_of({code, {}}) == ExitCode::kUnavailable ||
                        code == ErrorCode::kStorageFull || code == ErrorCode::kOverloaded;
    return now_ms_ == 0 && !passes;
  }

  Error explain(Error error) const {
    if (error.code != ErrorCode::kWrongCluster) return error;
    error.message += fmt::format(". {} stays as it is: follow this cluster into another folder",
                                 arguments_.archive);
    return error;
  }

  Status stop(const Status& why) {
    const Status finished = writer_ ? writer_->finish() : Status();
    return why ? finished : why;
  }

  // Returns the pause before the next poll.
  Result<milliseconds> poll() {
    if (!writer_) {
      auto opened = archive::Writer::open(arguments_.archive, arguments_.finish_after);
      if (!opened) return opened.error();
      writer_.emplace(*std::move(opened));
      doubt_completeness();
    }
    raft::LogId last = writer_->last();
    auto answer = read_after(last);
    if (!answer && answer.error().code == ErrorCode::kCompacted) answer = read_after(last = {});
    if (!answer) return after_failed_read(answer.error());
    if (now_ms_ == 0 && answer->end) {
      notes_.add(fmt::format("following cluster {:016x} at revision {}",
                             answer->header.cluster.value(), answer->end->revision));
    }
    cluster_ = answer->header.cluster;
    // Asking for the log's end, as after a gap, raises the same alert.
    if (must_report_damage_) must_report_damage_ = !read_after({});
    // The earlier of two clocks, so that one that jumps ahead neither promises nor deletes
    // anything.
    if (auto& end = answer->end) {
      end->time_ms = now_ms_ = std::min(end->time_ms, service::new_label(cluster_).saved_ms);
    }
    Result<milliseconds> stored = store(last, *answer);
    if (!stored && stored.error().code != ErrorCode::kStorageFull) writer_.reset();
    return stored;
  }

  Error after_failed_read(const Error& error) {
    // The last file must be finished also if the cluster never returns.
    if (!writer_->append({}, std::nullopt)) writer_.reset();
    if (error.code != ErrorCode::kWrongCluster || !writer_ || !read_after({})) return error;
    // The id is the archive's, so the history is another.
    const Status closed = writer_->close_for_good(error.message);
    return closed ? error : closed.error();
  }

  Result<ReadLogResult> read_after(raft::LogId last) {
    // If the folder was emptied meanwhile, its next files must still be of the same cluster.
    return client_.read_log(
        {.cluster = writer_->cluster().is_zero() ? cluster_ : writer_->cluster(),
         .term = last.term,
         .index = last.index,
         .stored_ms = is_complete_ ? stored_ms_ : 0});
  }

  Result<milliseconds> store(raft::LogId last, const ReadLogResult& answer) {
    std::optional<archive::Mark> mark;
    if (const auto& end = answer.end) {
      mark = {
          {end->term, end->index}, end->revision, end->time_ms, end->digest, end->digest_format};
    }
    if (last.index.is_zero() && mark) {
      const Index had = writer_->last().index;
      if (Status skipped = writer_->skip_to(cluster_, mark->entry); !skipped)
        return skipped.error();
      if (!had.is_zero()) {
        notes_.add(fmt::format("the archive has a gap: no member still has entry {}", had.next()));
      }
      doubt_completeness();
    }
    std::vector<raft::Entry> entries;
    std::size_t bytes = 0;
    for (const LogEntry& entry : answer.entries) {
      last = {entry.term, last.index.next()};
      entries.push_back(
          {last, static_cast<raft::EntryType>(entry.type), Bytes::copy_of(entry.payload)});
      bytes += entry.payload.size();
    }
    if (Status stored = writer_->append(std::move(entries), mark); !stored) return stored.error();
    if (!mark) return milliseconds(0);
    stored_ms_ = mark->time_ms;
    if (is_complete_ && Steady::now() >= record_at_) {
      record_at_ = Steady::now() + kRecordEvery;
      static_cast<void>(client_.record_backup().ok());
    }
    return bytes >= kBusyBytes ? milliseconds(0) : kPollPause;
  }

  // Until the next round of upkeep has read the files, or saved a backup.
  void doubt_completeness() {
    is_complete_ = false;
    round_is_outdated_ = true;
  }

  void keep_up() {
    const Steady::time_point now = Steady::now();
    if (round_.valid()) {
      if (round_.wait_for(milliseconds(0)) != std::future_status::ready) return;
      const Upkeep::Outcome outcome = round_.get();
      rounds_.add(outcome.status);
      if (outcome.found_damage) must_report_damage_ = true;
      is_complete_ = outcome.is_complete && !round_is_outdated_;
      if (outcome.status) backoff_.reset();
      const bool is_short =
          arguments_.keep_for > milliseconds(0) && arguments_.keep_for < 10 * kUpkeepEvery;
      next_round_ = now + (!outcome.status ? backoff_.next()
                           : is_short      ? arguments_.keep_for / 10
                                           : kUpkeepEvery);
    }
    if (now < next_round_ && !round_is_outdated_) return;
    round_is_outdated_ = false;
    round_ = std::async(std::launch::async, Upkeep{arguments_, client_, notes_, monitor_, stopping_,
                                                   cluster_, now_ms_, !is_complete_});
  }

  const SnapshotFollowArguments& arguments_;
  const Printer& out_;
  SignalWaiter signals_;  // before the threads of the next two
  NoteQueue notes_;
  Client& client_;
  FailureLog polls_{out_, notes_, "following the log"};
  FailureLog rounds_{out_, notes_, "saving a backup or deleting old files"};

  std::optional<archive::Writer> writer_;
  ClusterId cluster_;
  std::uint64_t now_ms_ = 0;     // the time of the last answer; zero: none yet
  std::uint64_t stored_ms_ = 0;  // the same, of the last answer that is on the disk
  bool is_complete_ = false;     // the stored entries can be replayed
  Steady::time_point record_at_;

  bool round_is_outdated_ = false;  // it began before the last gap or opening
  archive::DamageMonitor monitor_;  // only the running round uses it
  bool must_report_damage_ = false;
  Backoff backoff_{seconds(1), seconds(60)};
  Steady::time_point next_round_;
  std::atomic<bool> stopping_ = false;
  std::future<Upkeep::Outcome> round_;  // last: its destructor waits for the thread
};

}  // namespace

ExitCode snapshot_follow(Context& context, const SnapshotFollowArguments& arguments) {
  if (arguments.archive == "-") return context.out().usage("an archive is a folder, not a stream");
  const Status ended = Follower(context, arguments).run();
  return ended ? ExitCode::kOk : context.out().fail(ended.error());
}

}  // namespace coord::ctl
