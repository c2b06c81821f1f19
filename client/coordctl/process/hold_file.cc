#include "client/coordctl/process/hold_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <random>
#include <sstream>

namespace coord::ctl {

namespace {

constexpr int kOwnerDigits = 10;
// A file with a reused process id and number may be of any size.
constexpr off_t kHoldFileBytesMax = 1 << 20;

}  // namespace

Result<HoldFile> HoldFile::create(std::string_view description) {
  std::random_device random;
  HoldFile made(::memfd_create("coord-hold", MFD_CLOEXEC),
                fmt::format("{:08x}{:08x}", random(), random()));
  const std::string text = made.nonce_ + std::string(description);
  if (made.file() < 0 || ::write(made.file(), text.data(), text.size()) != std::ssize(text)) {
    return make_error(ErrorCode::kInternal, "cannot pass the guard to the command: {}",
                      std::strerror(errno));
  }
  return made;
}

std::vector<HoldFile> HoldFile::inherited() {
  std::vector<HoldFile> found;
  const char* const value = std::getenv(kVariable);
  std::istringstream entries(value == nullptr ? "" : value);
  unsigned owner = 0;
  unsigned number = 0;
  char colon = 0;
  for (std::string nonce; entries >> owner >> colon >> number >> colon >> nonce;) {
    const std::string path = fmt::format("/proc/{}/fd/{}", owner, number);
    // Opening another process's pipe or device could disturb that process.
    if (struct stat status{}; ::stat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode))
      continue;
    HoldFile file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK), nonce);
    if (file.description()) found.push_back(std::move(file));
  }
  return found;
}

std::string HoldFile::variable() const {
  const char* const outer = std::getenv(kVariable);
  return fmt::format("{:0{}}:{}:{}{}{}", 0, kOwnerDigits, file(), nonce_, outer ? " " : "",
                     outer ? outer : "");
}

void HoldFile::set_owner(char* value, pid_t watchdog) {
  for (int i = kOwnerDigits - 1; i >= 0; --i, watchdog /= 10)
    value[i] = static_cast<char>('0' + watchdog % 10);
}

std::optional<std::string> HoldFile::description() const {
  struct stat status {};
  if (::fstat(file(), &status) != 0 || status.st_size > kHoldFileBytesMax) return std::nullopt;
  std::string text(static_cast<std::size_t>(status.st_size), '\0');
  if (::pread(file(), text.data(), text.size(), 0) != status.st_size || !text.starts_with(nonce_))
    return std::nullopt;
  return text.substr(nonce_.size());
}

void HoldFile::end() const {
  [[maybe_unused]] const int result = ::ftruncate(file(), 0);
}

}  // namespace coord::ctl
