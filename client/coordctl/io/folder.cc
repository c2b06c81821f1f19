#include "client/coordctl/io/folder.h"

#include <dirent.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <system_error>
#include <vector>

#include "client/coordctl/io/console.h"
#include "client/coordctl/io/partial_file.h"
#include "client/coordctl/io/text.h"

namespace coord::ctl {

namespace {

namespace fs = std::filesystem;

// Left out in both directions: a checkout's history is not data, and Git runs what its config says.
constexpr std::string_view kGitDirectory = ".git";

FileDescriptor open_subdirectory(int parent, const std::string& name) {
  return FileDescriptor(
      ::openat(parent, name.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

// Zero if there is no such entry, with the cause in errno.
mode_t type_of(int parent, const std::string& name) {
  struct stat status {};
  if (::fstatat(parent, name.c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0) return 0;
  return status.st_mode & S_IFMT;
}

std::string_view type_name(mode_t type) {
  if (type == S_IFREG) return "a file";
  if (type == S_IFDIR) return "a directory";
  return type == S_IFLNK ? "a symbolic link" : "a special file";
}

Result<std::vector<std::string>> sorted_entries(int directory, const fs::path& shown) {
  dirent** entries = nullptr;
  const int count = ::scandirat(directory, ".", &entries, nullptr, nullptr);
  if (count < 0) return file_error("list", shown);
  std::vector<std::string> names;
  for (int i = 0; i < count; ++i) {
    const std::string_view name = entries[i]->d_name;
    if (name != "." && name != "..") names.emplace_back(name);
    std::free(entries[i]);
  }
  std::free(static_cast<void*>(entries));
  std::sort(names.begin(), names.end());
  return names;
}

Result<std::string> read_entry(int parent, const std::string& name, const fs::path& shown) {
  // O_NONBLOCK: the file may just have been replaced by a FIFO.
  const FileDescriptor file(
      ::openat(parent, name.c_str(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  if (!file.valid()) return file_error("open", shown);
  return read_value(file.get(), shown.string());
}

// Kubernetes keeps the files of a mounted ConfigMap or Secret in a directory "..TIMESTAMP". The
// link
// "..data" leads there, and each visible name is a link into "..data".
bool is_kubernetes_internal(int directory, const std::string& name) {
  return name.starts_with("..") && type_of(directory, "..data") == S_IFLNK;
}

class FolderWalk final {
 public:
  FolderWalk(int root, fs::path shown, fs::path real, const FolderVisitor& visitor)
      : root_(root), shown_(std::move(shown)), real_(std::move(real)), visitor_(visitor) {}

  // `prefix`: the directory's path as the keys have it, with a trailing slash unless it is empty.
  // `real`: its path below the root without links.
  Status walk(int directory, const std::string& prefix, const fs::path& real) {
    const Result<std::vector<std::string>> names = sorted_entries(directory, shown_ / prefix);
    if (!names) return names.error();
    walking_.push_back(real);
    for (const std::string& name : *names) {
      if (is_kubernetes_internal(directory, name)) continue;
      const bool is_link = name != kGitDirectory && type_of(directory, name) == S_IFLNK;
      Status visited = is_link ? follow(prefix + name, real / name)
                               : visit(directory, prefix + name, real / name);
      if (!visited) return visited;
    }
    walking_.pop_back();
    return {};
  }

  bool found_only_unusable_links() const { return files_ == 0 && unusable_links_ != 0; }

 private:
  Status visit(int parent, const std::string& path, const fs::path& real) {
    const std::string name = real.filename();
    const mode_t type = type_of(parent, name);
    if (type == 0) return file_error("examine", shown_ / path);
    if (name == kGitDirectory) {
      visitor_.skipped(path, "Git's own data");
    } else if (type == S_IFDIR) {
      const FileDescriptor below = open_subdirectory(parent, name);
      if (!below.valid()) return file_error("open", shown_ / path);
      return walk(below.get(), path + '/', real);
    } else if (type == S_IFREG) {
      Result<std::string> contents = read_entry(parent, name, shown_ / path);
      if (!contents) return contents.error();
      ++files_;
      return visitor_.file(path, *std::move(contents));
    } else {
      visitor_.skipped(path, type_name(type));
    }
    return {};
  }

  // The link only yields a path. That is opened from the root like any other, so a link that
  // changes meanwhile cannot lead outside.
  Status follow(const std::string& path, const fs::path& link) {
    const auto skip = [&](std::string_view why) {
      ++unusable_links_;
      visitor_.skipped(path, fmt::format("a symbolic link {}", why));
      return Status();
    };
    std::error_code failure;
    const fs::path target = fs::canonical(real_ / link, failure).lexically_relative(real_);
    if (failure) return skip(fmt::format("that cannot be followed ({})", failure.message()));
    if (target.empty() || *target.begin() == "..") return skip("that leads outside the directory");
    if (target == "." || std::ranges::contains(walking_, target)) {
      return skip("to a directory that contains it");
    }
    FileDescriptor parent;
    for (const fs::path& name : target.parent_path()) {
      if (name == kGitDirectory) return skip("into Git's own data");
      parent = open_subdirectory(parent.valid() ? parent.get() : root_, name);
      if (!parent.valid()) return file_error("open", shown_ / path);
    }
    return visit(parent.valid() ? parent.get() : root_, path, target);
  }

  const int root_;
  const fs::path shown_;  // the root as the user named it
  const fs::path real_;   // the root's canonical path
  const FolderVisitor& visitor_;
  std::vector<fs::path> walking_;  // the `real` of each walk() in progress
  std::uint64_t files_ = 0;
  std::uint64_t unusable_links_ = 0;
};

Result<std::vector<std::string>> split_path(std::string_view path) {
  const auto invalid = [](std::string_view why) {
    return make_error(ErrorCode::kInvalidArgument, "{}", why);
  };
  if (path.empty() || path.back() == '/') return invalid("it ends with a slash");
  if (path.front() == '/') return invalid("its path would begin with a slash");
  if (path.contains('\0')) return invalid("it contains a NUL byte");
  std::vector<std::string> names;
  for (std::size_t begin = 0; begin < path.size(); begin += names.back().size() + 1) {
    const std::string& name = names.emplace_back(path.substr(begin, path.find('/', begin) - begin));
    if (name.empty()) return invalid("it contains two slashes in a row");
    if (name == "." || name == ".." || name == kGitDirectory) {
      return invalid(fmt::format("its path would contain {}", quote(name)));
    }
    if (name.size() > NAME_MAX) {
      return invalid(fmt::format("a part of it is longer than {} bytes", NAME_MAX));
    }
  }
  return names;
}

}  // namespace

Status read_folder(const std::string& directory, const FolderVisitor& visitor) {
  const FileDescriptor root(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root.valid()) return file_error("open the directory", directory);
  std::error_code failure;
  const fs::path real = fs::canonical(directory, failure);
  if (failure) {
    return make_error(ErrorCode::kIo, "cannot resolve {}: {}", directory, failure.message());
  }
  FolderWalk walk(root.get(), directory, real, visitor);
  if (Status walked = walk.walk(root.get(), "", {}); !walked) return walked;
  if (!walk.found_only_unusable_links()) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "{} has no files, only symbolic links that do not lead to a file inside it: "
                    "import a copy made with cp -rL",
                    directory);
}

Result<FolderWriter> FolderWriter::open(const std::string& directory, bool overwrite) {
  std::error_code failure;
  if (fs::create_directories(directory, failure)) {
    fs::permissions(directory, fs::perms::owner_all, failure);
  }
  if (failure) {
    return make_error(ErrorCode::kIo, "cannot create the directory {}: {}", directory,
                      failure.message());
  }
  FileDescriptor root(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root.valid()) return file_error("open the directory", directory);
  if (!overwrite && !fs::is_empty(directory, failure)) {
    return make_error(ErrorCode::kInUse,
                      "{} is not empty; --overwrite replaces the files that have a key's name",
                      directory);
  }
  return FolderWriter(directory, std::move(root));
}

Status FolderWriter::write(std::string_view path, std::string_view contents) {
  const Result<std::vector<std::string>> names = split_path(path);
  if (!names) return names.error();
  fs::path shown = directory_;
  FileDescriptor opened;
  int parent = root_.get();
  for (const std::string& name : *names) {
    shown /= name;
    const mode_t wanted = &name == &names->back() ? S_IFREG : S_IFDIR;
    const mode_t found = type_of(parent, name);
    if (found != 0 && found != wanted) {
      return make_error(ErrorCode::kInvalidArgument, "{} is {}, not {}", escape(shown.string()),
                        type_name(found), type_name(wanted));
    }
    if (wanted == S_IFREG) break;
    if (found == 0 && ::mkdirat(parent, name.c_str(), 0700) != 0 && errno != EEXIST) {
      return file_error("create", shown);
    }
    FileDescriptor below = open_subdirectory(parent, name);
    if (!below.valid()) return file_error("open", shown);
    opened = std::move(below);
    parent = opened.get();
  }
  // A rename, because writing to the old file would also change its hard links elsewhere.
  PartialFile file(names->back(), parent);
  file.copy_owner();
  Status written = file.append(contents);
  if (written) written = file.publish();
  if (written) return {};
  return make_error(written.error().code, "cannot write {}: {}", shown.string(),
                    written.error().message);
}

Status FolderWriter::finish() {
  if (::syncfs(root_.get()) != 0) return file_error("sync", directory_);
  return {};
}

}  // namespace coord::ctl
