// The commands that read an archive: snapshot replay, snapshot status and history --from.
#include <fmt/format.h>

#include <chrono>
#include <string>
#include <system_error>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/snapshot.h"
#include "client/coordctl/io/progress.h"
#include "client/coordctl/io/temporary_folder.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "service/backup/archive/key_history.h"
#include "service/backup/archive/replay.h"

namespace coord::ctl {

namespace archive = service::archive;

namespace {

void write_mark(JsonWriter& json, std::string_view name, const archive::Mark& mark) {
  json.object(name).text("time", format_time(mark.time_ms)).number("revision", mark.revision);
  json.number("index", mark.entry.index).end_object();
}

void print_spans(const Printer& out, const std::vector<archive::Span>& spans) {
  const archive::Mark* previous = nullptr;
  for (const auto& [first, last, reach] : spans) {
    if (previous != nullptr) {
      out.line(fmt::format("gap          {} to {}", format_time(previous->time_ms),
                           format_time(first.time_ms)));
    }
    out.line(fmt::format("span         {} to {}, revisions {} to {}", format_time(first.time_ms),
                         format_time(last.time_ms), first.revision, last.revision));
    previous = &last;
  }
}

void note_unknown_end(const Printer& out, const archive::Contents& contents) {
  if (contents.end) return;
  out.note(
      fmt::format("this folder has no intact {}, as in a copy, so the original may go further. "
                  "Check that the copying has finished",
                  archive::kEndName));
}

archive::Moment moment_of(const SnapshotReplayArguments& arguments) {
  using Kind = archive::Moment::Kind;
  if (arguments.revision) return {Kind::kRevision, *arguments.revision};
  if (arguments.index) return {Kind::kIndex, *arguments.index};
  if (!arguments.at) return {};
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  const milliseconds time = arguments.at->ago
                                ? std::chrono::floor<milliseconds>(now) - arguments.at->time
                                : arguments.at->time;
  return {Kind::kTime, static_cast<std::uint64_t>(std::max(time, milliseconds(0)).count())};
}

Result<archive::Contents> open_archive(const std::string& folder) {
  auto contents = archive::list_contents(folder);
  if (!contents || !contents->cluster.is_zero()) return contents;
  return make_error(ErrorCode::kCorrupt, "{} has no files of snapshot follow", folder);
}

archive::ReplayOptions replay_options(const Printer& out, Progress& progress,
                                      const TemporaryFolder& scratch, archive::Moment moment) {
  const auto note = [&out, &progress](const std::string& text) {
    progress.clear();
    out.note(text);
  };
  return {moment, scratch.path(), note, std::bind_front(&Progress::show, &progress)};
}

}  // namespace

ExitCode print_archive(const Printer& out, const archive::Contents& contents) {
  const archive::Survey found = archive::survey(contents);
  const std::string cluster = fmt::format("{:016x}", contents.cluster.value());
  if (out.json()) {
    JsonWriter json = json_object().bytes("archive", contents.directory.string());
    json.text("cluster", cluster).number("backups", contents.backups.size());
    json.number("entry_files", contents.entries.size()).array("spans");
    for (const archive::Span& span : found.spans) {
      write_mark(json.object(), "from", span.first);
      write_mark(json, "to", span.last);
      json.end_object();
    }
    json.end_array().boolean("has_end", contents.end.has_value());
    out.object(json.texts("damage", found.damage));
  } else {
    out.line("cluster      " + cluster);
    out.line(fmt::format("backups      {}", contents.backups.size()));
    out.line(fmt::format("entry files  {}", contents.entries.size()));
    print_spans(out, found.spans);
    for (const std::string& damage : found.damage) out.line("damage       " + escape(damage));
  }
  note_unknown_end(out, contents);
  if (found.damage.empty()) return ExitCode::kOk;
  return out.fail(make_error(ErrorCode::kCorrupt,
                             "the archive is damaged or incomplete; only the listed spans can be "
                             "replayed"));
}

ExitCode snapshot_replay(Context& context, const SnapshotReplayArguments& arguments) {
  const Printer& out = context.out();
  const archive::Moment moment = moment_of(arguments);
  const auto contents = open_archive(arguments.archive);
  if (!contents) return out.fail(contents.error());
  if (moment.kind == archive::Moment::Kind::kEnd) note_unknown_end(out, *contents);
  const TemporaryFolder scratch;
  if (const Status created = scratch.status(); !created) return out.fail(created.error());
  return save_backup(out, arguments.file, arguments.overwrite, [&](const service::ByteSink& sink) {
    Progress progress(out, {.also_in_logs = true});
    return archive::replay(*contents, replay_options(out, progress, scratch, moment), sink);
  });
}

Status read_archived_history(Context& context, const HistoryArguments& arguments,
                             const VisitVersion& visit) {
  const Printer& out = context.out();
  const auto contents = open_archive(arguments.archive);
  if (!contents) return contents.error();
  note_unknown_end(out, *contents);
  const TemporaryFolder scratch;
  if (Status created = scratch.status(); !created) return created;
  Progress progress(out, {.also_in_logs = true});
  const auto convert = [&](const service::KeyVersion& found) {
    progress.clear();
    return visit({found.revision, found.deleted, found.value, found.time_ms, found.author,
                  found.create_revision, found.version, found.lease});
  };
  return archive::key_history(*contents, arguments.key, replay_options(out, progress, scratch, {}),
                              convert);
}

}  // namespace coord::ctl
