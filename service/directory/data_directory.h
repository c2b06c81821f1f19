// A member's data directory: its layout, lock, identity and marker files.
//
//   identity   origin, member id, name, incarnation and initial members; see also mark_level()
//   founding   the vote and the cluster id of the first start (first_start.h)
//   lock       held by the process that uses the directory, as is the directory itself
//   met        the peers' incarnations (incarnations.h)
//   met-...    the same, recorded under another identity: see start_over()
//   begun      marker: the member takes part in consensus, so its log must exist
//   removed    marker: the member was removed from its cluster; holds the error message
//   damaged    marker: peers have shown the data to be wrong; holds the error message
//   suspect    marker: after damage or a crash, the next start reads all of the state first
//   rebuild    the plan of a rebuild in progress (rebuild.h)
//   cluster-file.last  the last valid cluster file that lists this member (cluster_file.h)
//   cluster-events     recent events (event_recorder.h)
//   log/       raft/storage
//   state/     service/store
//   snapshot/  the snapshot being received; emptied at startup
//
// The identity prevents a member from running on another member's vote and log after a swapped
// disk or a mistyped flag, which would silently break consensus. It also records what later flags
// must not change: the initial members, the configuration from which the log starts. For what
// --initial-cluster may contain on later starts, see initial_cluster.h.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>
#include "raft/base/result.h"
#include "raft/base/types.h"
#include "service/directory/anchor.h"
#include "service/state/results.h"

namespace coord::service {

inline constexpr const char* kSuspectMarker = "suspect";

struct Identity {
  // The origin, which labels the log. Peers and clients see cluster_of().
  ClusterId cluster;
  MemberId member;
  std::string name;
  Incarnation incarnation;
  // The cluster's initial members. Empty for a member that joined later: it gets the configuration
  // from the log. Fill it with add_initial(): the file stores no client addresses, and an identity
  // must equal what is read back.
  std::map<MemberId, MemberRecord> initial = {};

  void add_initial(MemberId id, const std::string& member_name, const std::string& peer_address) {
    initial.emplace(id, MemberRecord{.id = id, .name = member_name, .peer_address = peer_address});
  }
  bool joined() const { return initial.empty(); }

  friend bool operator==(const Identity&, const Identity&) = default;
};

// How far the first start has got. Each id is zero at first, and then never changes.
struct FoundingRecord {
  ClusterId vote = {};
  ClusterId cluster = {};

  friend bool operator==(const FoundingRecord&, const FoundingRecord&) = default;
};

// The cluster id of a member that takes part in consensus. There is no record if it joined later,
// or if version 0.2 made its first start.
inline ClusterId cluster_of(const Identity& identity, const FoundingRecord& record) {
  return record.cluster.is_zero() ? identity.cluster : record.cluster;
}

// What is needed to resume a rebuild.
struct RebuildPlan {
  MemberId member;                  // the new id
  bool learner;                     // the old member was a learner, so the new one stays one
  std::vector<std::string> others;  // client addresses
};

// The highest feature level that leaves the identity's format number as it is.
inline constexpr std::uint16_t kUnmarkedLevel = 4;

// Encode and decode the identity file. Errors: kCorrupt, kUnsupported. The feature level of the
// data decides the file's format number.
std::string to_text(const Identity& identity, std::uint16_t level = 1);
Result<Identity> parse_identity(const std::string& text);

// Holds the directory's lock for its lifetime.
class DataDirectory {
 public:
  // Reads the identity without locking or modifying the directory; nullopt if it has none yet.
  // Errors: kCorrupt, kIo, kUnsupported.
  static Result<std::optional<Identity>> read_identity(const std::filesystem::path& path);
  // The same for the founding record. Errors: kCorrupt, kIo.
  static Result<FoundingRecord> read_founding(const std::filesystem::path& path);
  // Locks the directory and creates whatever is missing. Errors: kInUse, kWrongCluster,
  // kWrongMember, kCorrupt, kIo. After mark_removed() or mark_damaged() it fails with
  // kMemberRemoved or kCorrupt and the stored message. It also fails with kCorrupt if the member
  // has participated and its log is missing, because its vote and acknowledged entries are lost.
  static Result<DataDirectory> open(const std::filesystem::path& path, const Identity& identity);

  // Takes the lock; checks neither owner nor contents. Errors: kInUse, kIo.
  static Result<DataDirectory> lock(const std::filesystem::path& path);

  DataDirectory(DataDirectory&& other) noexcept = default;
  ~DataDirectory();

  // Turns a path in the directory into one that leads there after any rename or mount. All that
  // writes or deletes must use it. Other paths are returned as they are.
  std::filesystem::path anchored(const std::filesystem::path& path) const;
  // Fails with kIo if path(), log() or state() no longer leads to the directory that was opened.
  [[nodiscard]] Status check_in_place() const;
  // Also fails if the files differ from `stamp`: see stamp_member_files().
  [[nodiscard]] Status check_unchanged(const std::string& stamp) const;

  // The paths as the operator knows them.
  const std::filesystem::path& path() const { return path_; }
  std::filesystem::path log() const { return path_ / "log"; }
  std::filesystem::path state() const { return path_ / "state"; }
  // In state() if that is on another mount, because a snapshot is installed by renaming its files.
  std::filesystem::path snapshot() const;
  std::filesystem::path incarnations() const { return path_ / "met"; }
  std::filesystem::path events() const { return path_ / "cluster-events"; }
  // log() has a segment.
  bool has_log() const;
  // The directory had no identity before open().
  bool is_new() const { return is_new_; }
  // This member has been allowed to take part in consensus (the marker `begun`).
  bool has_participated() const { return has_participated_; }
  [[nodiscard]] Status mark_participated();
  // Gives the identity the format number of this feature level. An older coordd reads that first,
  // and so refuses the directory before it repairs the log, or takes new records for damage.
  [[nodiscard]] Status mark_level(std::uint16_t level) const;
  const FoundingRecord& founding() const { return founding_; }
  [[nodiscard]] Status set_founding(const FoundingRecord& record);
  // Replaces the identity with one of another cluster, and deletes log and state. Used when the
  // member list is corrected before the member has voted or stored an entry. The incarnation must
  // stay the same, because peers may have recorded it.
  [[nodiscard]] Status start_over(const Identity& identity);
  // Permanently marks this member as removed from its cluster.
  [[nodiscard]] Status mark_removed(const std::string& why) const;
  // Marks the data as unusable, for a reason that a start cannot find in the files.
  [[nodiscard]] Status mark_damaged(const std::string& why) const;
  // The same for a directory that is open elsewhere in this process.
  [[nodiscard]] static Status mark_damaged(const std::filesystem::path& path,
                                           const std::string& why);
  [[nodiscard]] Status unmark_damaged() const;

  // Returns kMemberRemoved or kCorrupt if the directory has the corresponding marker, and
  // kCorrupt while a rescued file (raft/storage/file_in_use.h) is not back in its place.
  std::optional<Error> why_unusable() const;
  std::optional<Error> find_rescued_file() const;  // only the last of these

  // True while a rebuild plan exists.
  bool is_being_rebuilt() const { return is_being_rebuilt_; }
  // Returns nullopt if there is no plan.
  Result<std::optional<RebuildPlan>> rebuild_plan() const;
  // Fails, naming the obstacle, if reset_for_rebuild() would. Changes nothing.
  [[nodiscard]] Status check_reset() const;
  // Fails unless a small file can be written. Changes nothing.
  [[nodiscard]] Status check_writable() const;
  // Deletes the member's files (member_files.h) and writes the new identity. If it is interrupted,
  // open() rejects the directory. `fill`, if given, runs between the two steps.
  [[nodiscard]] Status reset_for_rebuild(const Identity& identity, const RebuildPlan& plan,
                                         const std::function<Status()>& fill = {});
  [[nodiscard]] Status end_rebuild();

 private:
  DataDirectory(Anchor root, FileDescriptor lock)
      : path_(root.given()), root_(std::move(root)), lock_(std::move(lock)) {}

  void anchor_subdirectories();
  bool forget_removal_if_emptied() const;
  Status create_subdirectories();
  Status remove_files(std::vector<std::filesystem::path> paths) const;
  Result<bool> establish_identity(const Identity& wanted) const;

  std::filesystem::path path_;
  Anchor root_;
  FileDescriptor lock_;
  std::map<std::string, Anchor> subdirectories_;  // by name; they may be links or mount points
  std::vector<std::filesystem::path> created_;    // removed again if they stay empty
  bool is_new_ = false;
  bool has_participated_ = false;
  bool is_being_rebuilt_ = false;
  mutable bool has_marked_removal_ = false;  // read only by the destructor
  FoundingRecord founding_;
};

// Helpers for small files that are read and replaced as a whole. Any thread; they block on the
// disk.

// Returns nullopt if the file does not exist.
Result<std::optional<std::string>> read_file(const std::filesystem::path& path);

// Atomic and durable: a crash leaves the old file or the new one, and the new one after return.
Status replace_file(const std::filesystem::path& path, const std::string& text);

// Append a checksum line, and verify and strip it (kCorrupt on a mismatch).
std::string with_checksum(const std::string& text);
Result<std::string> without_checksum(const std::string& text);

}  // namespace coord::service
