// Checks Raft's cluster-wide safety properties (Raft §3.2, figure 3.2, and their consequences) from
// what members send, store and apply, across crashes. Keeps the history that it needs.
#pragma once

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/core/core.h"
#include "tests/raft/core/member_disk.h"

namespace coord::raft {

// A naive definition of a quorum, independent of the core's arithmetic under test.
inline bool has_majority(const std::vector<MemberId>& voters, const std::set<MemberId>& members) {
  std::size_t count = 0;
  for (const MemberId voter : voters) count += members.count(voter);
  return count * 2 > voters.size();
}

// More than half of the voters and, in a joint configuration, more than half of the outgoing ones.
inline bool is_quorum(const Configuration& configuration, const std::set<MemberId>& members) {
  return !configuration.voters.empty() && has_majority(configuration.voters, members) &&
         (configuration.outgoing.empty() || has_majority(configuration.outgoing, members));
}

class Safety {
 public:
  // The member appends `entry` after `previous` (Log Matching).
  void appends(MemberId member, LogId previous, const Entry& entry);
  // The member becomes leader with that log (Election Safety, Leader Completeness).
  void leads(MemberId member, Term term, const Disk& log);
  // A member sends the message. Votes and acknowledgements must already be on its disk.
  void sends(const Message& message, const Disk& disk);
  // A member's commit index advances. New entries must be durable on a quorum.
  void commits(const CoreStatus& before, const CoreStatus& now, const Disk& log,
               const std::map<MemberId, const Disk*>& disks);
  // The member applies an entry (State Machine Safety).
  void applies(MemberId member, const Entry& entry);
  // The member installs a snapshot, which must equal the result of the committed entries.
  void installs(MemberId member, const State& state);
  // The configuration in effect must be the newest in the log (Raft §4.1).
  void uses_configuration(const CoreStatus& status, const Disk& log);
  // Linearizability (Raft §6.4): a read sees everything committed before it was requested.
  void answers_read(MemberId member, Index committed_when_asked, Index index);

  // The highest index known to be committed.
  Index committed() const { return Index(committed_.size()); }

  const std::vector<std::string>& broken() const { return broken_; }
  std::vector<std::string> take() { return std::exchange(broken_, {}); }

 private:
  struct Committed {
    Entry entry;
    Term seen_in;  // the term of the member that knew it first
  };
  struct Appended {
    LogId previous;
    EntryType type;
    Bytes payload;
  };

  template <class... Args>
  void require(bool holds, fmt::format_string<Args...> format, Args&&... args) {
    if (!holds) [[unlikely]]
      broken_.push_back(fmt::format(format, std::forward<Args>(args)...));
  }
  void votes(MemberId member, Term term, MemberId candidate, const Disk& disk);

  std::map<LogId, Appended> entries_;
  std::map<Term, MemberId> leaders_;
  std::map<std::pair<MemberId, Term>, MemberId> votes_;
  std::vector<Committed> committed_;  // from index 1
  std::vector<std::string> broken_;
};

}  // namespace coord::raft
