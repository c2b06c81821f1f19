#include "service/backup/archive/contents.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <system_error>
#include <utility>

#include "service/state/records.h"

namespace coord::service::archive {

namespace fs = std::filesystem;

namespace {

// Adds `current.end` and `current.entries`. Either may be missing, or not yet written.
Status add_writers_files(Contents& archive, std::set<std::uint64_t>& clusters) {
  // A read may overlap with the writer's overwrite.
  for (int tries = 0; tries < 3 && !archive.end; ++tries) {
    auto end = BlockReader::open(archive.directory / kEndName);
    if (!end.ok() && end.error().code == ErrorCode::kUnsupported) return end.error();
    if (!end.ok()) continue;
    clusters.insert(end->header().cluster.value());
    if (const auto block = end->next(); block.ok()) archive.end = block->mark;
  }
  const fs::path path = archive.directory / kCurrentName;
  const auto current = BlockReader::open(path);
  if (current.ok()) {
    clusters.insert(current->header().cluster.value());
    archive.entries.push_back({path, current->header().previous.index, Index::max(), *current});
  }
  std::error_code unknown;
  const bool is_unreadable =
      !current.ok() && current.error().code != ErrorCode::kCorrupt && fs::exists(path, unknown);
  return is_unreadable ? Status(current.error()) : Status();
}

// Consecutive intact entries.
struct Run {
  Index after;
  Index last;
  Mark mark = {};
};

std::vector<Run> verify_entries(const Contents& archive, std::vector<std::string>& damage) {
  std::vector<Run> runs;
  // Entries before the oldest backup are not needed.
  Index covered = archive.backups.empty() ? Index::max() : archive.backups.front().index;
  for (const EntriesFile& file : archive.entries) {
    const Status read =
        read_blocks(archive, file, [&](const FileHeader& header, const Block& block) {
          if (runs.empty() || runs.back().last < file.after) {
            if (header.continues > covered) {
              damage.push_back(fmt::format("the entries {} to {} are missing", covered.next(),
                                           header.continues));
            }
            runs.push_back({file.after, file.after});
          }
          Run& run = runs.back();
          if (!block.entries.empty()) run.last = std::max(run.last, block.entries.back().id.index);
          if (block.mark.entry.index >= run.mark.entry.index) run.mark = block.mark;
          return true;
        });
    if (!read.ok()) damage.push_back(read.error().message);
    if (!file.current) covered = std::max(covered, file.last);
  }
  return runs;
}

}  // namespace

Index Contents::newest() const {
  Index index = end ? end->entry.index : Index();
  if (!backups.empty()) index = std::max(index, backups.back().index);
  for (const EntriesFile& file : entries) {
    index = std::max(index, file.current ? file.after : file.last);
  }
  return index;
}

Result<Contents> list_contents(const fs::path& directory) {
  Contents archive{directory};
  std::set<std::uint64_t> clusters;
  // First, so that a file that is finished meanwhile is seen twice rather than not at all.
  if (Status added = add_writers_files(archive, clusters); !added.ok()) return added.error();
  std::error_code error;
  for (fs::directory_iterator file(directory, error), end; !error && file != end;
       file.increment(error)) {
    const auto name = parse_name(file->path().filename().string());
    if (!name) continue;
    clusters.insert(name->cluster.value());
    if (name->first.is_zero()) {
      archive.backups.push_back({file->path(), name->cluster, name->last});
    } else {
      archive.entries.push_back({file->path(), name->first.prev(), name->last});
    }
  }
  if (error) return file_error("list", directory, error.value());
  if (clusters.size() > 1) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} has files of the clusters {:016x}. Their names begin with that id: give "
                      "each cluster a folder of its own",
                      directory.string(), fmt::join(clusters, " and "));
  }
  if (!clusters.empty()) archive.cluster = ClusterId(*clusters.begin());
  std::ranges::sort(archive.backups, {}, &BackupFile::index);
  std::ranges::sort(archive.entries, {},
                    [](const EntriesFile& file) { return std::pair(file.after, file.last); });
  return archive;
}

Status read_blocks(const Contents& archive, const EntriesFile& file,
                   const std::function<bool(const FileHeader&, const Block&)>& visit) {
  auto reader = file.current ? Result<BlockReader>(*file.current) : BlockReader::open(file.path);
  if (!reader.ok()) return reader.error();
  const FileHeader header = reader->header();
  if (header.cluster != archive.cluster || header.previous.index != file.after) {
    return misnamed(file.path);
  }
  while (true) {
    const auto block = reader->next();
    if (!block.ok() && file.current && block.error().code == ErrorCode::kCorrupt) return {};
    if (!block.ok()) return block.error();
    if (!visit(header, *block)) return {};
    if (!block->is_last) continue;
    return file.current || reader->end().entry.index == file.last ? Status() : misnamed(file.path);
  }
}

Result<Mark> peek_backup(const BackupFile& file) {
  const auto source = file.open();
  if (!source.ok()) return source.error();
  auto reader = RecordFileReader::open(source->read, source->name);
  if (!reader.ok()) return reader.error();
  Meta meta;
  bool is_found = false;
  const RecordFileReader::Visitor find_meta{
      .put =
          [&](Table table, std::string_view key, std::string_view value) {
            if (table == Table::kMeta && key == kMetaKey) is_found = decode(value, meta);
          },
      .erase = [](Table, std::string_view) {},
      .set_front = [](Table, std::string_view) {}};
  while (!is_found) {
    const auto ended = reader->read_block(find_meta);
    if (!ended.ok()) return ended.error();
    if (*ended) break;
  }
  if (!is_found || meta.applied.index != file.index) return misnamed(file.path);
  return Mark{meta.applied, meta.revision, meta.time_ms};
}

Survey survey(const Contents& archive) {
  Survey found;
  const std::vector<Run> runs = verify_entries(archive, found.damage);
  for (const BackupFile& file : archive.backups) {
    const Status intact = file.verify();
    const auto first = intact.ok() ? peek_backup(file) : Result<Mark>(intact.error());
    if (!first.ok()) found.damage.push_back(first.error().message);
    if (!first.ok() || (!found.spans.empty() && found.spans.back().reach >= file.index)) continue;
    Span& span = found.spans.emplace_back(Span{*first, *first, file.index});
    const auto extend = [&span](const Mark& mark) {
      if (mark.entry.index > span.reach || mark.entry.index < span.last.entry.index) return;
      span.last = {mark.entry, mark.revision, std::max(mark.time_ms, span.last.time_ms)};
    };
    for (const Run& run : runs) {
      if (run.after > file.index || run.last < file.index) continue;
      span.reach = run.last;
      extend(run.mark);
    }
    if (archive.end) extend(*archive.end);
  }
  if (found.spans.empty()) {
    found.damage.emplace_back("there is no intact backup to replay from");
  } else if (const Index reach = found.spans.back().reach; reach < archive.newest()) {
    found.damage.push_back(fmt::format("the newest entries, {} to {}, cannot be replayed",
                                       reach.next(), archive.newest()));
  }
  return found;
}

}  // namespace coord::service::archive
