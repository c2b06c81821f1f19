// Reading a whole file in a test.
#pragma once

#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>

namespace coord::test {

// Empty if the file does not exist, so that a test can wait for another process to write it.
inline std::string file_text(const std::filesystem::path& path) {
  std::ostringstream text;
  text << std::ifstream(path, std::ios::binary).rdbuf();
  return text.str();
}

}  // namespace coord::test
