// The command snapshot etcd-password.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/snapshot.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/partial_file.h"
#include "client/coordctl/io/password.h"
#include "client/coordctl/io/text.h"
#include "service/backup/etcd_snapshot/accounts.h"
#include "service/backup/etcd_snapshot/reader.h"

namespace coord::ctl {

namespace {

Status replace_snapshot(Context& context, const AccountArguments& arguments) {
  const auto path = follow_links(arguments.name);
  if (!path) return path.error();
  FileDescriptor file(::open(path->c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file.valid()) return file_error("open", *path);
  if (!service::etcd::is_snapshot(file)) {
    return make_error(ErrorCode::kInvalidArgument, "it is not a file of etcdctl snapshot save");
  }
  const auto size = static_cast<std::uint64_t>(::lseek(file.get(), 0, SEEK_END));
  const auto pages =
      service::etcd::PageReader::open(service::etcd::read_at(std::move(file), *path), size);
  if (!pages) return pages.error();
  const Result<Secret> password = new_password(context.out(), arguments, "root");
  if (!password) return password.error();
  PartialFile copy(*path);
  copy.copy_owner();
  Status done = service::etcd::set_root_password(
      *pages, password->reveal(), [&copy](std::string_view bytes) { return copy.append(bytes); });
  if (done) done = copy.sync();
  if (done) done = copy.publish();
  return done ? sync_directory(path->parent_path()) : done;
}

}  // namespace

ExitCode snapshot_etcd_password(Context& context, const AccountArguments& arguments) {
  const Printer& out = context.out();
  if (!arguments.password_stdin && arguments.password_file.empty() && !can_prompt()) {
    return out.usage("there is no terminal to ask for the new password: pass --password-stdin");
  }
  const std::string file = escape(arguments.name);
  if (const Status done = replace_snapshot(context, arguments); !done) {
    return out.fail(make_error(done.error().code, "cannot set root's password in {}: {}", file,
                               done.error().message));
  }
  if (out.json()) {
    out.object(json_done("changed").bytes("file", arguments.name));
  } else {
    out.line(fmt::format("root is an administrator in {}, with this password", file));
  }
  return ExitCode::kOk;
}

}  // namespace coord::ctl
