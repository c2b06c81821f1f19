#include "service/directory/data_directory.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <sstream>
#include <utility>
#include "raft/base/hash.h"
#include "raft/storage/file_in_use.h"
#include "raft/storage/files.h"
#include "schema/model.h"
#include "service/directory/member_files.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

// The identity's format number up to kUnmarkedLevel. Each further level adds one.
constexpr int kFormatVersion = 6;
constexpr int identity_format(std::uint16_t level) {
  return kFormatVersion + std::max(0, level - kUnmarkedLevel);
}

// snapshot/ needs no anchor: nothing in it outlives a start.
constexpr std::array kAnchored = {"log", "state"};

// The lock on the directory outlasts the removal of the file. The file is for older versions, and
// for NFS, which locks only what is open for writing.
Result<FileDescriptor> take_lock(const Anchor& root) {
  const Error in_use =
      make_error(ErrorCode::kInUse, "the data directory {} is in use by another process",
                 root.given().string());
  if (::flock(root.descriptor(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) return in_use;
  const fs::path path = root.given() / "lock";
  FileDescriptor file(::openat(root.descriptor(), "lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  // Disaster recovery reads disks that are mounted read-only.
  if (!file.valid() && errno == EROFS) {
    file = FileDescriptor(::openat(root.descriptor(), "lock", O_RDONLY | O_CLOEXEC));
  }
  if (!file.valid()) return file_error("open", path);
  if (::flock(file.get(), LOCK_EX | LOCK_NB) == 0) return file;
  return errno == EWOULDBLOCK ? in_use : file_error("lock", path);
}

// Renaming "." always fails, but Linux compares the mounts first. Subvolumes differ in the device.
bool can_rename_between(const fs::path& from, const fs::path& to) {
  struct stat one = {};
  struct stat other = {};
  if (::stat(from.c_str(), &one) != 0 || ::stat(to.c_str(), &other) != 0) return true;
  return one.st_dev == other.st_dev &&
         (::rename((from / ".").c_str(), (to / ".").c_str()) == 0 || errno != EXDEV);
}

Status same_identity(const fs::path& path, const Identity& found, const Identity& wanted) {
  if (found.cluster != wanted.cluster) {
    return make_error(ErrorCode::kWrongCluster,
                      "the data directory {} belongs to another cluster: {:016x}, not {:016x}",
                      path.string(), found.cluster.value(), wanted.cluster.value());
  }
  if (found != wanted) {
    return make_error(ErrorCode::kWrongMember,
                      "the data directory {} belongs to the member '{}', this is '{}': was a disk "
                      "swapped, or --name changed? Each member needs its own data directory",
                      path.string(), found.name, wanted.name);
  }
  return Status::success();
}

// The incarnations that this member recorded while it had an identity in `cluster`.
fs::path incarnations_path_for(const fs::path& path, ClusterId cluster) {
  return path / fmt::format("met-{:016x}", cluster.value());
}

Status rename_if_exists(const fs::path& from, const fs::path& to) {
  std::error_code error;
  return fs::exists(from, error) ? rename_durably(from, to) : Status::success();
}

Result<bool> marker_exists(const fs::path& file) {
  std::error_code error;
  const bool there = fs::exists(file, error);
  if (!error) return there;
  return file_error("access", file, error.value());
}

// Version 0.2 gave this reason for healthy files too. Opening the state checks its length again.
bool blames_short_state_file(std::string_view why) {
  return why.contains("the file is truncated: it has ") && why.contains(" bytes, and should have ");
}

}  // namespace

std::string to_text(const Identity& identity, std::uint16_t level) {
  std::string text =
      fmt::format("coord-data {}\ncluster {:016x}\nmember {:016x}\nname {}\nincarnation {:016x}\n",
                  identity_format(level), identity.cluster.value(), identity.member.value(),
                  identity.name, identity.incarnation.value());
  for (const auto& [id, member] : identity.initial) {
    text += fmt::format("initial {:016x} {} {}\n", id.value(), member.name, member.peer_address);
  }
  return with_checksum(text);
}

Result<Identity> parse_identity(const std::string& text) {
  std::istringstream in(text);
  std::string magic, cluster, member, name, incarnation;
  int version = 0;
  std::uint64_t cluster_id = 0;
  std::uint64_t member_id = 0;
  std::uint64_t incarnation_id = 0;
  Identity identity;
  in >> magic >> version;
  if (!in || magic != "coord-data") {
    return make_error(ErrorCode::kCorrupt, "not a member identity file");
  }
  if (version < kFormatVersion || version > identity_format(kFeatureLevel)) {
    return make_error(ErrorCode::kUnsupported,
                      "it has format {}, but this version of coordd supports {} to {}: run the "
                      "version that wrote it",
                      version, kFormatVersion, identity_format(kFeatureLevel));
  }
  in >> cluster >> std::hex >> cluster_id >> member >> member_id >> name >> identity.name >>
      incarnation >> incarnation_id;
  identity.cluster = ClusterId(cluster_id);
  identity.member = MemberId(member_id);
  identity.incarnation = Incarnation(incarnation_id);
  for (std::string word; in >> word && word == "initial";) {
    std::uint64_t id = 0;
    std::string initial_name, peer_address;
    in >> id >> initial_name >> peer_address;
    identity.add_initial(MemberId(id), initial_name, peer_address);
  }
  const auto level = static_cast<std::uint16_t>(kUnmarkedLevel + version - kFormatVersion);
  if (to_text(identity, level) != text) {
    return make_error(ErrorCode::kCorrupt, "checksum mismatch: the file is corrupt or was edited");
  }
  return identity;
}

Result<std::optional<Identity>> DataDirectory::read_identity(const fs::path& path) {
  const fs::path file = path / "identity";
  const auto text = read_file(file);
  if (!text) return text.error();
  if (!*text) return std::optional<Identity>();
  auto found = parse_identity(**text);
  if (!found) {
    return make_error(found.error().code, "{}: {}", file.string(), found.error().message);
  }
  return std::optional<Identity>(std::move(*found));
}

Result<FoundingRecord> DataDirectory::read_founding(const fs::path& path) {
  const fs::path file = path / "founding";
  const auto text = read_file(file);
  if (!text) return text.error();
  if (!*text) return FoundingRecord();
  const auto bare = without_checksum(**text);
  if (!bare) return make_error(bare.error().code, "{}: {}", file.string(), bare.error().message);
  std::istringstream in(*bare);
  std::string word;
  std::uint64_t vote = 0;
  std::uint64_t cluster = 0;
  in >> std::hex >> word >> vote >> word >> cluster;
  return FoundingRecord{.vote = ClusterId(vote), .cluster = ClusterId(cluster)};
}

Status DataDirectory::set_founding(const FoundingRecord& record) {
  const std::string text =
      fmt::format("vote {:016x}\ncluster {:016x}\n", record.vote.value(), record.cluster.value());
  Status written = replace_file(root_.path() / "founding", with_checksum(text));
  if (written.ok()) founding_ = record;
  return written;
}

Result<DataDirectory> DataDirectory::lock(const fs::path& given) {
  std::error_code error;
  const fs::path path = fs::absolute(given, error);
  if (fs::create_directories(path, error)) make_private(path);
  if (error) {
    return make_error(ErrorCode::kIo, "cannot create the data directory {}: {}", path.string(),
                      error.message());
  }
  auto root = Anchor::open(path);
  if (!root) return root.error();
  auto lock = take_lock(*root);
  if (!lock) return lock.error();
  DataDirectory directory(std::move(*root), std::move(*lock));
  directory.anchor_subdirectories();
  const auto has_participated = marker_exists(path / "begun");
  if (!has_participated) return has_participated.error();
  directory.has_participated_ = *has_participated;
  return directory;
}

// Verifies the identity file, or creates it. Returns true if it was created.
Result<bool> DataDirectory::establish_identity(const Identity& wanted) const {
  const auto found = read_identity(root_.path());
  if (!found) return found.error();
  if (*found) {
    if (Status same = same_identity(path_, **found, wanted); !same.ok()) return same.error();
    return false;
  }
  for (const char* name : {"log", "state", "begun", "founding", "damaged"}) {
    std::error_code error;
    if (!fs::exists(fs::symlink_status(root_.path() / name, error))) continue;
    return make_error(ErrorCode::kCorrupt,
                      "the data directory {} has '{}' but no identity file, so its owner is "
                      "unknown. If files were moved away, put them back",
                      path_.string(), name);
  }
  ::unlinkat(root_.descriptor(), "removed", 0);  // see forget_removal_if_emptied()
  if (Status written = replace_file(root_.path() / "identity", to_text(wanted)); !written.ok()) {
    return written.error();
  }
  return true;
}

Result<DataDirectory> DataDirectory::open(const fs::path& given, const Identity& identity) {
  auto locked = lock(given);
  if (!locked) return locked.error();
  DataDirectory directory = std::move(*locked);
  const fs::path& path = directory.path_;
  const fs::path& root = directory.root_.path();
  // A killed process may have left directory entries that are not durable yet. Sync them before
  // anything durable comes to depend on them.
  if (Status synced = sync_directory(root); !synced.ok()) return synced.error();
  const auto plan = directory.rebuild_plan();
  if (!plan) return plan.error();
  if (*plan && (*plan)->member != identity.member) {
    return make_error(ErrorCode::kCorrupt, "the rebuild of the data directory {} was interrupted",
                      path.string());
  }
  directory.is_being_rebuilt_ = plan->has_value();
  const auto is_new = directory.establish_identity(identity);
  if (!is_new) return is_new.error();
  directory.is_new_ = *is_new;
  if (const auto unusable = directory.why_unusable()) return *unusable;
  const auto founding = read_founding(path);
  if (!founding) return founding.error();
  directory.founding_ = *founding;
  if (directory.has_participated_ && !directory.has_log()) {
    return make_error(ErrorCode::kCorrupt,
                      "the data directory {} has lost its log, and with it this member's vote and "
                      "acknowledged entries: it must not take part in consensus. If the log was "
                      "moved away or is not mounted, bring it back",
                      path.string());
  }
  Status status = directory.check_in_place();
  // Left by a start_over() that was interrupted, or that returned to this cluster.
  if (status.ok()) {
    status = rename_if_exists(incarnations_path_for(root, identity.cluster),
                              directory.anchored(directory.incarnations()));
  }
  if (status.ok()) status = directory.create_subdirectories();
  if (!status.ok()) return status.error();
  return directory;
}

bool DataDirectory::has_log() const {
  std::error_code error;
  for (fs::directory_iterator entry(anchored(log()), error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry->path().extension() == ".log") return true;
  }
  // A log that cannot be listed is not lost. Opening it reports the cause.
  return error && error != std::errc::no_such_file_or_directory;
}

fs::path DataDirectory::snapshot() const {
  std::error_code error;
  const fs::path usual = path_ / "snapshot";
  const bool fits = can_rename_between(fs::exists(usual, error) ? usual : path_, state());
  return fits ? usual : state() / "receiving";
}

Status DataDirectory::mark_participated() {
  if (has_participated_) return Status::success();
  Status marked = replace_file(root_.path() / "begun", "this member has a log\n");
  has_participated_ = marked.ok();
  return marked;
}

Status DataDirectory::mark_level(std::uint16_t level) const {
  const fs::path file = root_.path() / "identity";
  const auto text = read_file(file);
  if (!text) return text.error();
  const auto identity = parse_identity(text->value_or(""));
  if (!identity) return identity.error();
  // After a restart, the state has the level of its checkpoint, and the log may have a higher one.
  for (std::uint16_t marked = level; marked <= kFeatureLevel; ++marked) {
    if (to_text(*identity, marked) == *text) return Status::success();
  }
  return replace_file(file, to_text(*identity, level));
}

// A crash at any point leaves either the old identity, with no vote and no entries, or the new one.
// Recorded incarnations are never deleted: the old list may be used again, and peers then rely on
// this member to recognize one that has lost its disk (first_start.h).
Status DataDirectory::start_over(const Identity& identity) {
  const auto found = read_identity(root_.path());
  if (!found) return found.error();
  CHECK(*found && (*found)->incarnation == identity.incarnation, "not of this directory");
  const auto files = find_member_files(path_);
  if (!files) return files.error();
  // This must come first: the file `begun` without a log is treated as corruption.
  if (Status gone = remove_files({path_ / "begun", path_ / "founding"}); !gone.ok()) return gone;
  if (Status gone = remove_files(files->data); !gone.ok()) return gone;
  founding_ = {};
  has_participated_ = false;
  if (Status kept = rename_if_exists(anchored(incarnations()),
                                     incarnations_path_for(root_.path(), (*found)->cluster));
      !kept.ok()) {
    return kept;
  }
  if (Status written = replace_file(root_.path() / "identity", to_text(identity)); !written.ok()) {
    return written;
  }
  return rename_if_exists(incarnations_path_for(root_.path(), identity.cluster),
                          anchored(incarnations()));
}

Status DataDirectory::mark_removed(const std::string& why) const {
  has_marked_removal_ = true;
  if (forget_removal_if_emptied()) return {};
  return replace_file(root_.path() / "removed", why);
}

// kubeadm removes a member, empties its directory while it still runs, and refuses to join the next
// time if a file was written meanwhile.
bool DataDirectory::forget_removal_if_emptied() const {
  if (::faccessat(root_.descriptor(), "identity", F_OK, 0) == 0 || errno != ENOENT) return false;
  for (const char* name : {"removed", "cluster-events"}) ::unlinkat(root_.descriptor(), name, 0);
  return true;
}

std::optional<Error> DataDirectory::why_unusable() const {
  for (const auto& [name, code] : {std::pair("removed", ErrorCode::kMemberRemoved),
                                   std::pair("damaged", ErrorCode::kCorrupt)}) {
    const auto why = read_file(path_ / name);
    if (!why) return why.error();
    if (*why && !blames_short_state_file(**why)) return make_error(code, "{}", **why);
  }
  return find_rescued_file();
}

std::optional<Error> DataDirectory::find_rescued_file() const {
  for (const fs::path& directory : {log(), state()}) {
    std::error_code error;
    for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
      if (entry->path().extension() != raft::kRescuedSuffix) continue;
      return make_error(ErrorCode::kCorrupt,
                        "{} was replaced while in use. The right content is now in {}: move that "
                        "file over it",
                        entry->path().stem().string(), entry->path().string());
    }
  }
  return std::nullopt;
}

// --- Rebuilding ----------------------------------------------------------------------------------

Result<std::optional<RebuildPlan>> DataDirectory::rebuild_plan() const {
  const fs::path file = path_ / "rebuild";
  const auto text = read_file(file);
  if (!text) return text.error();
  if (!*text) return std::optional<RebuildPlan>();
  const auto bare = without_checksum(**text);
  if (!bare) {
    return make_error(bare.error().code, "{}: {}", file.string(), bare.error().message);
  }
  std::istringstream in(*bare);
  std::string role;
  std::uint64_t member = 0;
  in >> std::hex >> member >> role;
  RebuildPlan plan{.member = MemberId(member), .learner = role == "learner", .others = {}};
  for (std::string address; in >> address;) plan.others.push_back(address);
  return std::optional(std::move(plan));
}

Status DataDirectory::check_reset() const {
  const auto files = find_member_files(path_);
  if (!files) return files.error();
  std::error_code error;
  if (!files->foreign.empty() && !fs::exists(path_ / "identity", error) &&
      !fs::exists(path_ / "rebuild", error)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} has no identity file, and {} is not Coord's: is --data-dir right?",
                      path_.string(), files->foreign.front().string());
  }
  if (Status status = check_removable(path_, *files); !status.ok()) return status;
  return check_writable();  // the plan is written before any space is freed
}

Status DataDirectory::check_writable() const {
  const fs::path draft = root_.path() / "rebuild.new";
  const Status written = write_and_sync(draft, "test\n");
  std::error_code error;
  fs::remove(draft, error);
  return written;
}

Status DataDirectory::reset_for_rebuild(const Identity& identity, const RebuildPlan& plan,
                                        const std::function<Status()>& fill) {
  if (Status status = check_in_place(); !status.ok()) return status;
  std::string text =
      fmt::format("{:016x} {}\n", plan.member.value(), plan.learner ? "learner" : "voter");
  for (const std::string& address : plan.others) text += address + "\n";
  if (Status noted = replace_file(root_.path() / "rebuild", with_checksum(text)); !noted.ok()) {
    return noted;
  }
  const auto files = find_member_files(path_);
  if (!files) return files.error();
  // Durably, or a power failure could bring back an old file next to the new identity.
  if (Status gone = remove_files(files->data); !gone.ok()) return gone;
  if (Status gone = remove_files(files->records); !gone.ok()) return gone;
  if (Status created = create_subdirectories(); !created.ok()) return created;
  if (Status filled = fill ? fill() : Status(); !filled.ok()) return filled;
  return replace_file(root_.path() / "identity", to_text(identity));
}

Status DataDirectory::end_rebuild() {
  std::error_code error;
  fs::remove(root_.path() / "rebuild", error);
  is_being_rebuilt_ = false;
  if (!error) return sync_directory(root_.path());
  return make_error(ErrorCode::kIo, "cannot remove {}: {}", (path_ / "rebuild").string(),
                    error.message());
}

Status DataDirectory::mark_damaged(const std::string& why) const {
  return mark_damaged(root_.path(), why);
}

Status DataDirectory::mark_damaged(const fs::path& path, const std::string& why) {
  return replace_file(path / "damaged", why);
}

Status DataDirectory::unmark_damaged() const {
  return remove_files({path_ / "damaged"});
}

// --- Anchors -------------------------------------------------------------------------------------

// After a refused start, an empty directory would be in the way of the one that is moved back.
DataDirectory::~DataDirectory() {
  if (has_marked_removal_) forget_removal_if_emptied();
  for (const fs::path& path : created_) ::rmdir(path.c_str());
}

// If one cannot be opened, the log or the store reports why.
void DataDirectory::anchor_subdirectories() {
  for (const char* name : kAnchored) {
    if (subdirectories_.contains(name)) continue;
    if (auto anchor = root_.open_child(name)) subdirectories_.emplace(name, std::move(*anchor));
  }
}

Status DataDirectory::create_subdirectories() {
  for (const char* name : kAnchored) {
    if (::mkdirat(root_.descriptor(), name, 0700) == 0) created_.push_back(root_.path() / name);
  }
  anchor_subdirectories();
  return created_.empty() ? Status() : sync_directory(root_.path());
}

fs::path DataDirectory::anchored(const fs::path& path) const {
  std::error_code error;
  const fs::path inside = fs::absolute(path, error).lexically_relative(path_);
  if (inside.empty() || *inside.begin() == "..") return path;
  const auto found = subdirectories_.find(inside.begin()->string());
  if (found == subdirectories_.end()) return inside == "." ? root_.path() : root_.path() / inside;
  const fs::path rest = inside.lexically_relative(found->first);
  return rest == "." ? found->second.path() : found->second.path() / rest;
}

Status DataDirectory::check_in_place() const {
  const auto moved = [](const Anchor& anchor) {
    return make_error(ErrorCode::kIo,
                      "{} is no longer the directory that this member opened: it was moved, "
                      "deleted or mounted over. The member has written only to the earlier one, so "
                      "if that was deleted, start it with --rebuild or restore a backup. Otherwise "
                      "check that the right directory is in place",
                      anchor.given().string());
  };
  if (!root_.is_in_place()) return moved(root_);
  for (const auto& [name, anchor] : subdirectories_) {
    if (!anchor.is_in_place()) return moved(anchor);
  }
  return Status::success();
}

Status DataDirectory::check_unchanged(const std::string& stamp) const {
  if (stamp_member_files(path_) == stamp) return check_in_place();
  return make_error(ErrorCode::kIo,
                    "the files in {} have changed since they were checked, so they are not erased. "
                    "Start this member again",
                    path_.string());
}

// The files were listed by path, so that must still lead here.
Status DataDirectory::remove_files(std::vector<fs::path> paths) const {
  if (Status status = check_in_place(); !status.ok()) return status;
  for (fs::path& path : paths) path = anchored(path);
  return remove_durably(paths);
}

// --- Small files ---------------------------------------------------------------------------------

namespace {

std::string checksum_line(const std::string& text) {
  return fmt::format("checksum {:016x}\n", hash64(text));
}

}  // namespace

Result<std::optional<std::string>> read_file(const fs::path& path) {
  std::error_code error;
  const bool there = fs::exists(path, error);
  if (error) {
    return file_error("access", path, error.value());
  }
  if (!there) return std::optional<std::string>();
  std::ifstream in(path, std::ios::binary);
  // Not by the file's size, which a pipe or a device lacks.
  constexpr std::size_t kMebibytesMax = 64;
  std::string text;
  for (std::array<char, 4096> piece; in;) {
    in.read(piece.data(), piece.size());
    text.append(piece.data(), static_cast<std::size_t>(in.gcount()));
    if (text.size() > kMebibytesMax << 20) {
      return make_error(ErrorCode::kInvalidArgument, "cannot read {}: it is larger than {} MiB",
                        path.string(), kMebibytesMax);
    }
  }
  if (!in.is_open() || in.bad()) return file_error("read", path);
  return std::optional(std::move(text));
}

Status replace_file(const fs::path& path, const std::string& text) {
  const fs::path draft = path.string() + ".new";
  if (Status written = write_and_sync(draft, text); !written.ok()) return written;
  return rename_durably(draft, path);
}

std::string with_checksum(const std::string& text) {
  return text + checksum_line(text);
}

Result<std::string> without_checksum(const std::string& text) {
  const std::size_t line = checksum_line({}).size();
  if (text.size() >= line) {
    std::string bare = text.substr(0, text.size() - line);
    if (with_checksum(bare) == text) return bare;
  }
  return make_error(ErrorCode::kCorrupt, "checksum mismatch: the file is corrupt or was edited");
}

}  // namespace coord::service
