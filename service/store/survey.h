// Maps the damage of a table, so that the rest can be read. The scrub stops at the first damage.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "service/store/database.h"

namespace coord::service {

struct TableDamage {
  // Unreadable records between two intact ones.
  struct Gap {
    std::string after;                  // empty: from the table's start
    std::optional<std::string> before;  // nothing: to its end
  };
  std::vector<Gap> gaps;  // in order
  std::uint64_t records_lost = 0;
  // Records are missing or outdated, and it is not known which.
  bool anywhere = false;

  bool any() const { return anywhere || !gaps.empty(); }
  const Gap* gap_at(std::string_view key) const;
  bool affects(std::string_view key) const { return anywhere || gap_at(key) != nullptr; }
};

// Renews the transaction, so the database must have no writer.
TableDamage survey_table(ReadTransaction& read, Table table);

}  // namespace coord::service
