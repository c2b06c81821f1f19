// The next step of a member that has a cluster file and no usable data. Pure.
//
// It joins a cluster whose leader reports its name as vacant, so an earlier member of that name is
// removed before anything is erased. It founds a cluster only if every listed member answers and
// is blank, all voters are ready to found the same one, and the file's found-before is in the
// future. Silence never counts as blank, because even a learner may have the last copy of the data.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "raft/base/result.h"
#include "raft/core/configuration.h"
#include "service/settings/cluster_file.h"

namespace coord::service {

// What the servers at some peer addresses say about themselves.
using Identifications = std::map<std::string, Result<raft::Identification>>;

struct ApplicantFacts {
  std::string name;
  ClusterFile file;
  bool is_blank = true;
  ClusterId holds = {};   // see raft::Enrolment
  ClusterId founds = {};  // zero until kPrepare has succeeded
  std::uint64_t wall_ms = 0;
  std::string dialled_by = {};  // the address of a cluster's member that has just dialled this one
  Identifications found = {};   // at the other listed addresses, and at their leaders'
  // A leader or a founder asks at the listed address first. So a process that nobody has asked is
  // not at that address, and the place is not meant for it.
  bool was_asked = false;
  bool file_is_changing = false;  // another text is on disk, and not in force yet
};

struct ApplicantStep {
  enum class Kind {
    kWait,
    kPrepare,  // compute `founds`, which reads the backup
    kOffer,    // report `founds`, and wait for the others to do the same
    kFound,
    kJoin,
  };
  Kind kind = Kind::kWait;
  std::string text = {};   // kWait, kOffer: why
  ClusterId cluster = {};  // kJoin
};

ApplicantStep next_step(const ApplicantFacts& facts);

// The steps for an operator whose cluster has lost the data of a majority.
inline constexpr const char* kRecoveryAdvice =
    "If the lost data directories can be brought back, do that. Otherwise acknowledged writes may "
    "be lost, so nothing happens by itself. To continue: 1. stop all members; 2. run `coordctl "
    "snapshot recover FILE --data-dir DIR` on the member with the most data, or take a backup; 3. "
    "copy FILE to every member; 4. in the cluster file, set restore-from = FILE, and "
    "found-before to a time in the future; 5. empty all data directories and start the members";

}  // namespace coord::service
