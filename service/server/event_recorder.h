// Turns what a member observes of its peers, its disk and its certificates into events, and keeps
// the event log in a file.
//
// The file is replaced as a whole, on the worker thread. It is only an aid: if it is damaged or
// cannot be written, the member warns and goes on.
//
// Loop thread.
#pragma once

#include <filesystem>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "service/api/context.h"
#include "service/directory/data_directory.h"
#include "service/disk/disk_space.h"
#include "service/store/worker.h"
#include "service/tls/member_tls.h"

namespace coord::service {

class EventRecorder final {
 public:
  struct Dependencies {
    const Identity& identity;
    const raft::Node& node;
    Context& api;
    const DiskSpace& space;
    const MemberTls& tls;
    Worker& disk;
    Clock clock;
  };
  // Reads the file, and records the start. With an empty path, events are kept in memory only.
  EventRecorder(Dependencies dependencies, std::filesystem::path file);

  void reached(MemberId peer);
  void failed_to_reach(MemberId peer, const std::string& error);
  // As HostPeers::outage_of.
  std::optional<Outage> outage_of(MemberId peer) const;
  // Records the shutdown, while the peers can still be notified.
  void stopping();

  // Call it a few times per second.
  void poll();
  // Starts to write the file if it is outdated. Returns whether a write is in progress.
  bool save();

 private:
  struct Seat {
    std::string name;
    std::string address;
    bool votes = false;
  };

  [[nodiscard]] Status load();
  // The newest event about that member of one of these kinds; null if there is none.
  const ClusterEvent* latest(const std::string& member, const std::set<std::string>& kinds) const;
  // The event with which the member's outage began; null if it is not known to be down.
  const ClusterEvent* departure(const std::string& member) const;
  void poll_membership();

  const Dependencies deps_;
  const std::filesystem::path file_;
  const Instant started_;
  EventLog& log_;
  // Why the last dial failed; empty since it succeeded. No entry: neither has happened yet.
  std::map<MemberId, std::string> errors_;
  // The last committed configuration, with names that the state forgets at a removal.
  std::map<MemberId, Seat> seats_;
  DiskLevel disk_level_ = DiskLevel::kEnough;
  std::vector<std::string> certificate_warnings_;
  bool stopped_ = false;
  std::uint64_t saved_version_ = 0;  // of the last write, whether or not it succeeded
  bool saving_ = false;
  bool save_failed_ = false;
};

}  // namespace coord::service
