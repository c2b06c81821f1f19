// libFuzzer's entry points for the target that COORD_FUZZ_TARGET names.
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "tests/fuzz/targets.h"

// Writes the seeds into the directory that COORD_FUZZ_CORPUS names, before libFuzzer reads it.
extern "C" int LLVMFuzzerInitialize(int*, char***) {
  const char* corpus = std::getenv("COORD_FUZZ_CORPUS");
  if (corpus == nullptr) return 0;
  int number = 0;
  for (const std::string& seed : coord::fuzz::COORD_FUZZ_TARGET.seeds()) {
    std::ofstream(std::filesystem::path(corpus) / ("seed-" + std::to_string(++number))) << seed;
  }
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  coord::fuzz::COORD_FUZZ_TARGET.run({reinterpret_cast<const char*>(data), size});
  return 0;
}
