// watch: print every change, or run a program for it.
#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <iterator>
#include <optional>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "client/coordctl/process/child.h"
#include "client/coordctl/process/signal_waiter.h"
#include "raft/storage/files.h"

namespace coord::ctl {

namespace {

void print_listed(const Printer& out, const KeyValue& record) {
  if (out.json()) {
    JsonWriter json = json_object();
    write_key_value(json, record);
    out.object(json.text("type", "put").boolean("listed", true));
  } else {
    out.line(fmt::format("{}\tlisted\t{}\t{}", record.mod_revision, escape(record.key),
                         escape(record.value)));
  }
}

void print_event(const Printer& out, const WatchEvent& event) {
  const KeyValue& record = event.current;
  if (out.json()) {
    JsonWriter json = json_object().text("type", event.deleted ? "delete" : "put");
    write_key_value(json, record);
    if (event.previous) write_item(json, "previous", event.previous);
    out.object(std::move(json));
  } else if (event.deleted) {
    out.line(fmt::format("{}\tdelete\t{}", record.mod_revision, escape(record.key)));
  } else {
    out.line(fmt::format("{}\tput\t{}\t{}", record.mod_revision, escape(record.key),
                         escape(record.value)));
  }
  if (event.previous && !out.json()) {
    out.line(fmt::format("{}\tprevious\t{}\t{}", record.mod_revision, escape(record.key),
                         escape(event.previous->value)));
  }
}

// Replaces standard input with these bytes, for the next child process to read.
Status replace_standard_input(std::string_view bytes) {
  const FileDescriptor file(::memfd_create("value", MFD_CLOEXEC));
  if (file.valid() && write_fully(file.get(), bytes, "the value") &&
      ::lseek(file.get(), 0, SEEK_SET) == 0 && ::dup2(file.get(), STDIN_FILENO) >= 0) {
    return {};
  }
  return make_error(ErrorCode::kIo, "cannot pass the value to the command: {}",
                    std::strerror(errno));
}

// Handles each change: prints a line, or runs the program and waits for it.
class ChangeHandler final {
 public:
  // Construct this before the client, whose threads must inherit the signal mask.
  ChangeHandler(Context& context, const WatchArguments& arguments)
      : context_(context),
        // An endless watch that stopped would miss all later changes, instead of one.
        stops_on_failure_(
            arguments.stop_on_failure ||
            (!arguments.keep_going && (arguments.until_now || arguments.count != 0))) {
    if (!context.globals().program.empty()) signals_.emplace(SignalWaiter::Signals::kAll);
  }

  // Returns nullopt after a termination signal.
  std::optional<Result<WatchUpdate>> next(Watcher& watcher) {
    constexpr milliseconds kInterval{200};  // between checks for signals
    while (signals_) {
      Result<WatchUpdate> update = watcher.next(kInterval);
      if (update || update.error().code != ErrorCode::kDeadlineExceeded) return update;
      const int signal = signals_->wait(milliseconds(0));
      if (is_stop_signal(signal)) signals_->stop_process();
      if (is_termination_signal(signal)) return std::nullopt;
    }
    return watcher.next();
  }

  // Both return false if the watch must stop, with exit_code().
  bool take_listed(const KeyValue& record) {
    if (signals_) return run("listed", record);
    print_listed(context_.out(), record);
    return true;
  }
  bool take_event(const WatchEvent& event) {
    if (signals_) return run(event.deleted ? "delete" : "put", event.current);
    print_event(context_.out(), event);
    return true;
  }

  // The exit code of the last run of the program.
  ExitCode exit_code() const { return exit_code_; }

 private:
  bool run(const std::string& type, const KeyValue& record) {
    const Printer& out = context_.out();
    const std::vector<std::string>& program = context_.globals().program;
    if (record.key.contains('\0')) {
      out.note(fmt::format("skipping key {}: an environment variable cannot contain a NUL byte",
                           brief(record.key)));
      return true;
    }
    if (const Status status = replace_standard_input(record.value); !status) {
      return end(out.fail(status.error()));
    }
    const Result<ChildResult> child = run_child(
        *signals_, {.command = program,
                    .environment = context_.child_environment(
                        {{"COORD_WATCH_KEY", record.key},
                         {"COORD_WATCH_TYPE", type},
                         {"COORD_WATCH_REVISION", fmt::to_string(record.mod_revision)}})});
    if (!child) return end(out.fail(child.error()));
    exit_code_ = static_cast<ExitCode>(child->exit_code);
    if (!child->failure.empty()) {
      out.fail(ExitCode::kOther, "cannotRun",
               fmt::format("cannot run {}: {}", program.front(), child->failure));
      return false;
    }
    if (child->exit_code == 0) return child->signal == 0;
    out.note(fmt::format("{} exited with code {} for revision {}{}", brief(program.front()),
                         child->exit_code, record.mod_revision,
                         stops_on_failure_ ? "; the watch stops there" : ""));
    return child->signal == 0 && !stops_on_failure_;
  }
  bool end(ExitCode code) {
    exit_code_ = code;
    return false;
  }

  Context& context_;
  const bool stops_on_failure_;
  std::optional<SignalWaiter> signals_;
  ExitCode exit_code_ = ExitCode::kOk;
};

// Lists the range as of `revision`. Returns the revision to watch from, or nullopt to stop.
Result<std::optional<Revision>> list_at(Context& context, ChangeHandler& handler,
                                        const KeyRange& range, Revision revision) {
  RangeOptions options{.revision = revision};
  while (true) {
    auto page = context.client().range(range, options);
    if (!page) return page.error();
    for (const KeyValue& record : page->items) {
      if (!handler.take_listed(record)) return std::optional<Revision>();
    }
    if (!page->more) return std::optional(revision.next());
    options.cursor = std::move(page->cursor);
  }
}

// Warns if the key is missing but is a prefix of other keys: without --prefix, the watch would
// probably wait forever.
void note_prefix(Context& context, const WatchArguments& arguments) {
  if (arguments.prefix) return;
  const std::string hint = prefix_hint(context.client(), "watch", arguments.key);
  if (!hint.empty()) {
    context.out().note(fmt::format("there is no key {} yet; {}", brief(arguments.key), hint));
  }
}

// Decides when a watch stops: after --count changes, or at the revision of --until-now.
class Limit final {
 public:
  Limit(std::uint64_t count, Revision last) : count_(count), last_(last) {}

  bool is_beyond(const WatchEvent& event) const {
    return !last_.is_zero() && event.current.mod_revision > last_;
  }
  // Counts an event; returns true if it was the last one.
  bool take_event() { return ++seen_ == count_; }
  // True if every change up to the last revision has been delivered.
  bool is_reached(const WatchUpdate& update) const {
    const bool listing =
        update.kind == WatchUpdate::Kind::kListBegin || update.kind == WatchUpdate::Kind::kListed;
    return !last_.is_zero() && !listing && !update.partial && update.revision >= last_;
  }

 private:
  const std::uint64_t count_;
  const Revision last_;
  std::uint64_t seen_ = 0;
};

ExitCode follow(Context& context, ChangeHandler& handler, Watcher watcher, Limit limit) {
  std::vector<KeyValue> list;
  while (true) {
    std::optional<Result<WatchUpdate>> next = handler.next(watcher);
    if (!next) return handler.exit_code();
    if (!*next) return context.out().fail(next->error());
    WatchUpdate& update = **next;
    // Buffer the list until it is complete, because an interrupted list restarts.
    if (update.kind == WatchUpdate::Kind::kListBegin) list.clear();
    std::move(update.listed.begin(), update.listed.end(), std::back_inserter(list));
    if (update.kind == WatchUpdate::Kind::kListEnd) {
      for (const KeyValue& record : std::exchange(list, {})) {
        if (!handler.take_listed(record)) return handler.exit_code();
      }
    }
    for (const WatchEvent& event : update.events) {
      if (limit.is_beyond(event)) return handler.exit_code();
      if (!handler.take_event(event) || limit.take_event()) return handler.exit_code();
    }
    if (limit.is_reached(update)) return handler.exit_code();
  }
}

}  // namespace

ExitCode watch(Context& context, const WatchArguments& arguments) {
  ChangeHandler handler(context, arguments);
  // A watch retries indefinitely, so first check that the cluster is reachable.
  if (const Result<MembersResult> members = context.client().members(); !members) {
    return context.out().fail(members.error());
  }
  const KeyRange range =
      arguments.prefix ? KeyRange::prefix(arguments.key) : KeyRange::key(arguments.key);
  WatchOptions options{.from = arguments.revision, .list = arguments.list};
  if (arguments.list && !arguments.revision.is_zero()) {
    const Result<std::optional<Revision>> after =
        list_at(context, handler, range, arguments.revision);
    if (!after) return context.out().fail(after.error());
    if (!*after) return handler.exit_code();
    options = {.from = **after};
  }
  Revision last;
  if (arguments.until_now) {
    constexpr milliseconds kProgress{100};  // the range may have no change at `last`
    const Result<RangeResult> now = context.client().range(range, {.limit = 1, .keys_only = true});
    if (!now) return context.out().fail(now.error());
    last = now->revision;
    if (!options.list && (options.from.is_zero() || options.from == last.next())) {
      return ExitCode::kOk;
    }
    options.progress = kProgress;
  }
  options.want_previous = arguments.want_previous;
  Watcher watcher = context.client().watch(range, std::move(options));
  note_prefix(context, arguments);
  return follow(context, handler, std::move(watcher), Limit(arguments.count, last));
}

}  // namespace coord::ctl
