// Tells a member's files from whatever else lies in its data directory, and deletes them.
//
// The directory may be the root of a file system, with lost+found, and operators keep backups,
// certificates and the audit log in it. log/, state/ and snapshot/ may be mount points or links.
//
// Any thread; blocks on the disk.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

struct MemberFiles {
  using Paths = std::vector<std::filesystem::path>;

  Paths records;  // the identity, the markers and the like; not the lock and the rebuild plan
  Paths data;     // in log/, state/ and snapshot/; a directory follows its contents
  Paths foreign;  // what else is in those three, except lost+found
};

// Errors: kIo.
Result<MemberFiles> find_member_files(const std::filesystem::path& directory);

// A text that changes when one of the member's files appears, vanishes, or is replaced or written.
// A verdict on the files holds only as long as the stamp that was taken before it.
std::string stamp_member_files(const std::filesystem::path& directory);

// Checks that this process may delete the files, and create others in their place. Errors: kIo.
[[nodiscard]] Status check_removable(const std::filesystem::path& directory,
                                     const MemberFiles& files);

// Takes all access to the member's files and directories from the group and from other users. A
// directory keeps its mode if it has other uses: it holds other files, is sticky like /tmp, or has
// an audit log that the operator has opened to a log shipper. So does whatever this process may not
// change, such as the root of a volume. The files in them are private all the same.
void make_private(const std::filesystem::path& directory);

// Deletes those of the files that exist, in order, and syncs their directories. Errors: kIo.
[[nodiscard]] Status remove_durably(const MemberFiles::Paths& paths);

}  // namespace coord::service
