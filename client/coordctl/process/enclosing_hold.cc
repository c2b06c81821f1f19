#include "client/coordctl/process/enclosing_hold.h"

#include <charconv>
#include <cstdlib>
#include <iomanip>
#include <sstream>

#include "client/coordctl/process/process_tree.h"

namespace coord::ctl {

namespace {

constexpr int kFieldWidth = 21;  // any number, and a space

}  // namespace

std::vector<EnclosingHold> EnclosingHold::inherited() {
  std::vector<EnclosingHold> found;
  const char* const value = std::getenv(kVariable);
  std::istringstream entries(value == nullptr ? "" : value);
  for (EnclosingHold hold;
       entries >> hold.watchdog >> hold.started >> std::quoted(hold.description);) {
    if (hold.lasts()) found.push_back(hold);
  }
  return found;
}

std::string EnclosingHold::variable(std::string_view description) {
  const char* const outer = std::getenv(kVariable);
  std::ostringstream text;
  text << std::setw(2 * kFieldWidth) << "" << std::quoted(description)
       << (outer == nullptr ? "" : outer);
  return text.str();
}

void EnclosingHold::set_watchdog(char* value, pid_t watchdog) {
  char* const second = value + kFieldWidth;
  std::to_chars(value, second, watchdog);
  std::to_chars(second, second + kFieldWidth, start_time(watchdog).value_or(0));
}

bool EnclosingHold::lasts() const {
  return start_time(watchdog) == started;
}

}  // namespace coord::ctl
