// What the files of the command `snapshot` share.
#pragma once

#include <functional>
#include <string>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/backup_io.h"
#include "client/coordctl/io/console.h"
#include "service/backup/archive/contents.h"

namespace coord::ctl {

// Writes the backup that `produce` makes, and prints its summary, or calls `print` for that.
ExitCode save_backup(const Printer& out, const std::string& file, bool overwrite,
                     const ProduceBackup& produce, const std::function<ExitCode()>& print = {});

// `arguments.name` is the file. In etcd_password.cc.
ExitCode snapshot_etcd_password(Context& context, const AccountArguments& arguments);

// Verifies the archive, and prints its spans. In archive.cc.
ExitCode print_archive(const Printer& out, const service::archive::Contents& contents);

}  // namespace coord::ctl
