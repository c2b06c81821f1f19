// The commands export and import.
#include <fcntl.h>
#include <fmt/format.h>
#include <kj/encoding.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstddef>
#include <cstdio>
#include <deque>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <system_error>
#include <utility>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/tree.h"
#include "client/coordctl/io/backup_io.h"
#include "client/coordctl/io/folder.h"
#include "client/coordctl/io/input_file.h"
#include "client/coordctl/io/record.h"
#include "client/coordctl/io/temporary_folder.h"
#include "client/coordctl/io/text.h"
#include "raft/storage/files.h"
#include "schema/limits.h"
#include "schema/rpc/line_reader.h"
#include "service/backup/scratch_state.h"

namespace coord::ctl {

namespace {

constexpr std::string_view kReservedKeys = "_coord/";

std::string key_count(std::uint64_t count) {
  return fmt::format("{} {}", count, count == 1 ? "key" : "keys");
}

// ---- Export

struct ExportTotals {
  std::uint64_t exported = 0;
  std::uint64_t leased = 0;   // left out, unless --leased
  std::uint64_t refused = 0;  // cannot be files
};

Status print_exported(const Printer& out, const KeyValue& record) {
  JsonWriter fields = json_object().bytes("key", record.key).bytes("value", record.value);
  // A lease of zero shows `import` that the line is not etcd's.
  if (!record.lease.is_zero() || looks_like_base64(record.key))
    fields.number("lease", record.lease);
  if (record.remaining.count() != 0) fields.integer("remaining_ms", record.remaining.count());
  out.object(std::move(fields));
  if (out.finish()) return {};
  return make_error(ErrorCode::kIo, "the output is closed or its disk is full");
}

// As for_each_key(), in the backup of `arguments`.
Result<Revision> for_each_saved_key(const ExportArguments& arguments,
                                    const std::function<Status(const KeyValue&)>& visit) {
  const Result<service::BackupSource> source = open_backup(arguments.backup);
  if (!source) return source.error();
  const TemporaryFolder folder;
  if (Status created = folder.status(); !created) return created.error();
  const auto state = service::ScratchState::load(*source, folder.path());
  if (!state) return state.error();
  return (*state)->for_each_key(
      arguments.prefix,
      {.revision = arguments.revision,
       .whole_deletes = !arguments.revision.is_zero() && !arguments.partial},
      [&](std::string key, std::string value, LeaseId lease, milliseconds left) {
        return visit(
            {.key = std::move(key), .value = std::move(value), .lease = lease, .remaining = left});
      });
}

void report_export(const Printer& out, const ExportArguments& arguments, const ExportTotals& totals,
                   Revision revision) {
  const std::string text =
      fmt::format("exported {}, as of revision {}", key_count(totals.exported), revision);
  if (arguments.directory.empty()) {
    out.note(text);
  } else if (out.json()) {
    JsonWriter json = json_object().number("exported", totals.exported);
    json.number("revision", revision).number("leased", totals.leased);
    out.object(json.number("refused", totals.refused));
  } else {
    out.line(text);
  }
  if (totals.leased != 0 && !arguments.leased) {
    out.note(
        fmt::format("left out {} with a lease or TTL, which an import would make permanent; "
                    "--leased includes them",
                    key_count(totals.leased)));
  }
}

// ---- Import

struct Entry {
  std::string origin = {};  // "FILE:LINE", or the file's path
  std::string key = {};
  std::string value = {};
};

// The checked input, in an unnamed temporary file. Nothing is written to the cluster until all of
// the input is here, so a bad line changes nothing, even in a pipe that can be read only once.
class Spool final {
 public:
  Status open() {
    const auto file = open_temporary_copy();
    if (!file) return file.error();
    file_.reset(::fdopen(::fcntl(file->get(), F_DUPFD_CLOEXEC, 0), "w+"));
    return file_ ? Status() : failure();
  }
  Status append(const Entry& entry) {
    return put(entry.origin) && put(entry.key) && put(entry.value) ? Status() : failure();
  }
  Status rewind() { return std::fseek(file_.get(), 0, SEEK_SET) == 0 ? Status() : failure(); }
  Result<Entry> read() {
    Entry entry;
    if (take(entry.origin) && take(entry.key) && take(entry.value)) return entry;
    return failure().error();
  }

 private:
  struct Close {
    void operator()(std::FILE* file) const { std::fclose(file); }
  };

  bool put(const std::string& bytes) {
    const std::size_t size = bytes.size();
    return std::fwrite(&size, sizeof(size), 1, file_.get()) == 1 &&
           std::fwrite(bytes.data(), 1, size, file_.get()) == size;
  }
  bool take(std::string& bytes) {
    std::size_t size = 0;
    if (std::fread(&size, sizeof(size), 1, file_.get()) != 1) return false;
    bytes.resize(size);
    return std::fread(bytes.data(), 1, size, file_.get()) == size;
  }
  static Status failure() { return temporary_copy_error(); }

  std::unique_ptr<std::FILE, Close> file_;
};

Error at_origin(const std::string& origin, Error error) {
  error.message = fmt::format("{}: {}", origin, error.message);
  return error;
}

// etcdctl writes all keys on one line.
constexpr std::size_t kJsonBytesMax = 1024 * limits::kMiB;

// PowerShell's > writes UTF-16 with a byte order mark. Returns all the text of such a file in
// UTF-8, and of any other file only the bytes that were already read.
Result<std::string> read_start(InputFile& file) {
  const std::string_view first = file.first_bytes();
  if (!first.starts_with("\xff\xfe") && !first.starts_with("\xfe\xff")) return std::string(first);
  std::u16string units;
  std::vector<char16_t> part(32768);
  for (std::size_t bytes = 2 * part.size(); bytes == 2 * part.size();) {
    const auto size = file.read({reinterpret_cast<char*>(part.data()), bytes});
    if (!size) return size.error();
    bytes = *size;
    units.append(part.data(), bytes / 2);
    if (bytes % 2 != 0 || 2 * units.size() > kJsonBytesMax) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is UTF-16 that is cut short, or over 1 GiB", file.name());
    }
  }
  if (units.front() != u'\ufeff') {
    for (char16_t& unit : units) unit = __builtin_bswap16(unit);
  }
  // An unpaired surrogate gives invalid UTF-8, which is reported with its line.
  const kj::String text = kj::decodeUtf16(kj::ArrayPtr<const char16_t>(units.data(), units.size()));
  return std::string(text.begin(), text.end());
}

// Adds the remaining lines of a pretty-printed value to its first one.
Status complete_value(rpc::LineReader& reader, std::string& text) {
  const std::size_t indent = text.find_first_not_of(" \t");
  const char last = text[text.find_last_not_of(" \t")];
  if (last != '{' && last != '[') return {};
  const std::string closing = text.substr(0, indent) + (text[indent] == '[' ? ']' : '}');
  while (text.size() <= kJsonBytesMax) {
    const auto line = reader.next();
    if (!line) return line.error();
    if (*line) text.append("\n").append(**line);
    if (!*line || (*line)->starts_with(closing)) return {};
  }
  return make_error(ErrorCode::kInvalidArgument, "the JSON is longer than {} bytes", kJsonBytesMax);
}

class Importer final {
 public:
  Importer(Context& context, const ImportArguments& arguments)
      : context_(context), arguments_(arguments) {}

  ExitCode run() {
    Status done = spool_.open();
    if (done) done = arguments_.directory.empty() ? read_lines() : read_files();
    if (done) done = spool_.rewind();
    if (done && count_ == 0 && !arguments_.guard.token.is_zero()) {
      done = check_guard(context_.client(), arguments_.guard);
    }
    if (done && count_ != 0) done = check_limits(longest_key_);
    if (done && count_ != 0) done = check_limits(largest_value_);
    if (done && !arguments_.dry_run) done = write_all();
    if (!done) return report_failure(done.error());
    report();
    return ExitCode::kOk;
  }

 private:
  Status read_lines() {
    const bool named = arguments_.file != "-";
    Result<InputFile> file = InputFile::open(arguments_.file);
    if (!file) return file.error();
    const FileKind::Type type = file->kind().type;
    if (type == FileKind::Type::kBackup || type == FileKind::Type::kEtcdSnapshot ||
        type == FileKind::Type::kForeign) {
      return make_error(ErrorCode::kInvalidArgument, "{}", file->wrong_kind("an export").message);
    }
    if (!named && is_interactive()) context_.out().note("type JSON lines and finish with Ctrl-D");
    const Result<std::string> start = read_start(*file);
    if (!start) return start.error();
    rpc::LineReader reader(file->descriptor(), kJsonBytesMax, *start);
    RecordSurvey survey;
    while (true) {
      const auto line = reader.next();
      std::string origin = named ? fmt::format("{}:{}", arguments_.file, reader.line_number())
                                 : fmt::format("line {}", reader.line_number());
      if (!line) return at_origin(origin, line.error());
      if (!*line) break;
      if ((*line)->find_first_not_of(" \t") == std::string_view::npos) continue;
      std::string text(**line);
      if (Status read = complete_value(reader, text); !read) return at_origin(origin, read.error());
      Result<std::deque<Record>> records = parse_records(text, arguments_.records);
      if (!records) return at_origin(origin, records.error());
      for (Record& record : *records) {
        survey.add(record);
        if (Status taken = take_record(origin, std::move(record)); !taken) return taken;
      }
    }
    const Status is_text = survey.check_encoding(RecordSurvey::Shape::kLines);
    return is_text ? survey.check_values(arguments_.records) : is_text;
  }

  Status take_record(const std::string& origin, Record record) {
    leased_ += record.leased ? 1 : 0;
    flagged_ += record.has_flags ? 1 : 0;
    is_partial_ = record.has_more;
    skipped_ += record.is_folder ? 1 : 0;
    if (record.is_folder) return {};
    if (const std::string& name = record.consul_namespace; !name.empty()) {
      const std::string& first = namespaces_.try_emplace(record.key, name).first->second;
      if (first != name) {
        return make_error(ErrorCode::kInvalidArgument,
                          "{}: {} is in Consul's namespaces {} and {}, but would be one key here: "
                          "import each namespace by itself, with its own --add-prefix",
                          origin, brief(record.key), brief(first), brief(name));
      }
    }
    return take({origin, std::move(record.key), std::move(record.value)});
  }

  Status read_files() {
    const std::string root =
        arguments_.directory + (arguments_.directory.ends_with('/') ? "" : "/");
    return read_folder(
        arguments_.directory,
        {.file =
             [&](const std::string& path, std::string contents) {
               return take({root + path, path, std::move(contents)});
             },
         .skipped =
             [&](const std::string& path, std::string_view what) {
               ++skipped_;
               context_.out().note(fmt::format("skipped {}{}: {}", root, path, what));
             }});
  }

  Status take(Entry entry) {
    if (!entry.key.starts_with(arguments_.strip_prefix)) {
      return make_error(ErrorCode::kInvalidArgument, "{}: {} does not begin with --strip-prefix {}",
                        entry.origin, brief(entry.key), brief(arguments_.strip_prefix));
    }
    entry.key.replace(0, arguments_.strip_prefix.size(), arguments_.add_prefix);
    if (entry.key.empty()) {
      return make_error(ErrorCode::kEmptyKey, "{}: the key is empty", entry.origin);
    }
    if (entry.key.starts_with(kReservedKeys)) {
      return make_error(ErrorCode::kReservedKey, "{}: keys under {} are read-only", entry.origin,
                        kReservedKeys);
    }
    if (entry.key.size() > longest_key_.key.size()) longest_key_ = entry;
    if (count_++ == 0 || entry.value.size() > largest_value_.value.size()) largest_value_ = entry;
    return spool_.append(entry);
  }

  // Only the members know their limits. They check both branches of a transaction, but without
  // conditions the second never runs.
  Status check_limits(const Entry& entry) {
    const Result<TxnResult> checked = context_.client().txn(
        Txn().otherwise(txn::put(entry.key, entry.value)), {.guard = arguments_.guard});
    if (checked) return {};
    Error error = checked.error();
    error.outcome = Outcome::kNotApplied;
    return is_about_contents(error) ? at_origin(entry.origin, error) : error;
  }

  // Whether other keys, or fewer, might have been accepted.
  static bool is_about_contents(const Error& error) {
    return exit_code_of(error) == ExitCode::kRefused && error.code != ErrorCode::kUnauthenticated;
  }

  // One transaction at a time, so that after a failure the keys written are exactly the first ones.
  Status write_all() {
    // Leaves room for the framing within the smallest request limit that a member can have.
    constexpr std::size_t kBatchBytes = limits::kConfigurableRequestBytesMin / 2;
    std::vector<Entry> batch;
    std::size_t bytes = 0;
    for (std::uint64_t i = 0; i < count_; ++i) {
      Result<Entry> entry = spool_.read();
      if (!entry) return entry.error();
      const std::size_t size = entry->key.size() + entry->value.size();
      if (!batch.empty() && (batch.size() >= batch_keys_max_ || bytes + size > kBatchBytes)) {
        if (Status written = write(batch); !written) return written;
        batch.clear();
        bytes = 0;
      }
      batch.push_back(*std::move(entry));
      bytes += size;
    }
    return batch.empty() ? Status() : write(batch);
  }

  // Halves a refused batch, until it is small enough or only the refused key is left.
  Status write(std::span<const Entry> batch) {
    Txn puts;
    for (const Entry& entry : batch) puts.then(txn::put(entry.key, entry.value));
    const Result<TxnResult> result = context_.guarded_txn(arguments_.guard, puts);
    if (result) {
      written_ += batch.size();
      revision_ = result->revision;
      return {};
    }
    const Error& error = result.error();
    if (batch.size() == 1 || !is_about_contents(error) || error.outcome != Outcome::kNotApplied) {
      if (error.outcome != Outcome::kNotApplied) in_doubt_ = batch.size();
      return at_origin(batch.front().origin, error);
    }
    const std::size_t half = batch.size() / 2;
    if (error.code == ErrorCode::kTooManyOperations) batch_keys_max_ = half;
    if (Status first = write(batch.first(half)); !first) return first;
    return write(batch.subspan(half));
  }

  ExitCode report_failure(Error error) const {
    if (written_ == 0 && in_doubt_ == 0) {
      error.message += "; nothing was imported";
    } else {
      error.message += fmt::format(
          "; imported the first {} of {}{}; it is safe to run the import again", written_,
          key_count(count_), in_doubt_ == 0 ? "" : fmt::format(", and perhaps {} more", in_doubt_));
    }
    if (written_ != 0 && context_.out().json()) report();
    return context_.out().fail(error);
  }

  void report() const {
    const Printer& out = context_.out();
    if (out.json()) {
      JsonWriter fields = json_object().number("skipped", skipped_);
      if (arguments_.dry_run) {
        fields.number("would_import", count_);
      } else {
        fields.number("imported", written_);
        written_ == 0 ? fields.null("revision") : fields.number("revision", revision_);
      }
      out.object(std::move(fields));
    } else if (arguments_.dry_run) {
      out.line("would import " + key_count(count_));
    } else {
      out.line(fmt::format("imported {}{}", key_count(written_),
                           written_ == 0 ? "" : fmt::format(", revision {}", revision_)));
    }
    if (leased_ != 0) {
      out.note(fmt::format("leases are not imported: {} will not expire", key_count(leased_)));
    }
    if (is_partial_) out.note("etcd has more keys than the input: it was read with --limit");
    if (flagged_ != 0) out.note(fmt::format("dropped Consul's flags of {}", key_count(flagged_)));
    if (skipped_ != 0 && arguments_.directory.empty()) {
      out.note(fmt::format("skipped {} for Consul's folders", key_count(skipped_)));
    }
  }

  Context& context_;
  const ImportArguments& arguments_;
  Spool spool_;
  std::uint64_t count_ = 0;  // of entries in the spool
  std::uint64_t leased_ = 0;
  std::uint64_t flagged_ = 0;
  std::map<std::string, std::string> namespaces_;  // of Consul's keys
  bool is_partial_ = false;
  std::uint64_t skipped_ = 0;
  Entry longest_key_;
  Entry largest_value_;
  std::size_t batch_keys_max_ = limits::kTransactionOperationsMax;
  std::uint64_t written_ = 0;
  std::uint64_t in_doubt_ = 0;  // the keys of a batch that may have been applied
  Revision revision_;           // of the last batch
};

}  // namespace

ExitCode export_keys(Context& context, const ExportArguments& arguments) {
  const Printer& out = context.out();
  if (arguments.directory == "-") {
    return out.usage("--dir needs a directory; without --dir, the keys go to standard output");
  }
  const Result<Revision> as_of =
      arguments.at ? revision_at(context, *arguments.at) : arguments.revision;
  if (!as_of) return out.fail(as_of.error());
  std::optional<FolderWriter> folder;
  if (!arguments.directory.empty()) {
    Result<FolderWriter> opened = FolderWriter::open(arguments.directory, arguments.overwrite);
    if (!opened) return out.fail(opened.error());
    folder.emplace(*std::move(opened));
  }
  const std::size_t path_begin = arguments.prefix.rfind('/') + 1;  // 0 without a slash
  ExportTotals totals;
  const auto take = [&](const KeyValue& record) -> Status {
    if (record.key.starts_with(kReservedKeys)) return {};
    const bool expires = !record.lease.is_zero() || record.remaining.count() != 0;
    if (expires) ++totals.leased;
    if (expires && !arguments.leased) return {};
    Status taken = folder ? folder->write(record.key.substr(path_begin), record.value)
                          : print_exported(out, record);
    if (taken) ++totals.exported;
    if (taken || taken.error().code != ErrorCode::kInvalidArgument) return taken;
    ++totals.refused;
    out.fail(
        ExitCode::kOther, "notAFile",
        fmt::format("the key {} cannot be a file: {}", brief(record.key), taken.error().message));
    return {};
  };
  const RangeOptions options{.revision = *as_of,
                             .consistency = arguments.stale ? Consistency::local() : Consistency(),
                             .whole_deletes = !as_of->is_zero() && !arguments.partial};
  const Result<Revision> revision =
      arguments.backup.empty()
          ? for_each_key(context.client(), KeyRange::prefix(arguments.prefix), options, take)
          : for_each_saved_key(arguments, take);
  const Status done = !revision ? Status(revision.error()) : folder ? folder->finish() : Status();
  if (!done) {
    Error error = done.error();
    if (totals.exported != 0) {
      error.message += "; the export is incomplete, after " + key_count(totals.exported);
    }
    return out.fail(error);
  }
  report_export(out, arguments, totals, *revision);
  if (totals.refused == 0) return ExitCode::kOk;
  return out.fail(ExitCode::kOther, "incomplete",
                  fmt::format("left out {}; without --dir, every key can be exported",
                              key_count(totals.refused)));
}

ExitCode import_keys(Context& context, const ImportArguments& arguments) {
  const std::string& prefix = arguments.add_prefix;
  const bool joins_names = !prefix.empty() && arguments.strip_prefix.empty() &&
                           std::isalnum(static_cast<unsigned char>(prefix.back())) != 0;
  if (!arguments.directory.empty() && joins_names) {
    return context.out().usage(
        fmt::format("the file a would become the key {}: did you mean --add-prefix {}?",
                    brief(prefix + 'a'), shell_word(prefix + '/')));
  }
  if (std::error_code ignored; std::filesystem::is_directory(arguments.file, ignored)) {
    return context.out().usage(fmt::format("{} is a directory: did you mean --dir {}?",
                                           brief(arguments.file), shell_word(arguments.file)));
  }
  return Importer(context, arguments).run();
}

}  // namespace coord::ctl
