// The process_* metrics that Prometheus' client libraries have in common: CPU time, memory, file
// descriptors and start time. Linux only.
#pragma once

#include <cstdint>
#include <optional>

#include "service/metrics/exposition.h"

namespace coord::service::metrics {

// Leaves out what cannot be read, for example without /proc.
void add_process_metrics(Exposition& out);

std::optional<std::uint64_t> resident_bytes();

struct Descriptors {
  std::optional<std::uint64_t> open = {};
  std::optional<std::uint64_t> max = {};
};
Descriptors descriptors();

}  // namespace coord::service::metrics
