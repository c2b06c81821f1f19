#pragma once

#include <optional>

#include "service/state/state.h"

namespace coord::service {

struct StateSummary {
  StatePosition position;
  std::optional<AppliedConfiguration> configuration;
};

// Reads the position and configuration from tables without constructing a State, which would abort
// on the corrupt records that a snapshot may have. Returns nothing if the tables hold no readable
// state. Any thread.
std::optional<StateSummary> summarize(const Tables& tables);

}  // namespace coord::service
