// Unpredictable numbers from the operating system, for seeds and ids. All other code uses seeded
// generators.
#pragma once

#include <cstdint>
#include <random>

namespace coord::service {

inline std::uint64_t random_seed() {
  thread_local std::random_device device;  // opening one is slow in a virtual machine
  return (std::uint64_t{device()} << 32) | device();
}

// Nonzero, and 63 bits so that it also fits a signed integer.
template <class Id>
Id random_id() {
  std::uint64_t id = 0;
  while (id == 0) id = random_seed() >> 1;
  return Id(id);
}

}  // namespace coord::service
