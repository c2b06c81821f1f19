// A target for several small parsers. The first byte of an input selects the one for the rest.
#pragma once

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/storage/files.h"
#include "tests/fuzz/targets.h"

namespace coord::fuzz {

struct Parser {
  bool (*accepts)(std::string_view input);
  std::vector<std::string> seeds;  // it must accept each
};

template <std::vector<Parser> kList()>
constexpr Target target_of() {
  const auto run = [](std::string_view input) {
    static const std::vector<Parser> parsers = kList();
    if (input.empty()) return;
    parsers[static_cast<unsigned char>(input.front()) % parsers.size()].accepts(input.substr(1));
  };
  const auto seeds = [] {
    std::vector<std::string> inputs;
    char number = 0;
    for (const Parser& parser : kList()) {
      for (const std::string& seed : parser.seeds) {
        CHECK(parser.accepts(seed), "parser {} refuses its seed: {}", int{number}, seed);
        inputs.push_back(number + seed);
      }
      ++number;
    }
    return inputs;
  };
  return {run, seeds};
}

// Removes the text up to the first separator, and the separator. Returns that text.
inline std::string take_part(std::string_view& input, char separator = '\n') {
  std::string part(input.substr(0, input.find(separator)));
  input.remove_prefix(std::min(part.size() + 1, input.size()));
  return part;
}

inline std::vector<std::string> words_of(std::string_view line) {
  std::vector<std::string> words;
  while (!line.empty()) words.push_back(take_part(line, ' '));
  return words;
}

// For a parser that reads a file itself.
struct MemoryFile {
  explicit MemoryFile(std::string_view content) {
    CHECK(write_fully(descriptor.get(), content, path).ok());
    CHECK(::lseek(descriptor.get(), 0, SEEK_SET) == 0);
  }

  const FileDescriptor descriptor{::memfd_create("input", MFD_CLOEXEC)};
  const std::string path = "/proc/self/fd/" + std::to_string(descriptor.get());
};

}  // namespace coord::fuzz
