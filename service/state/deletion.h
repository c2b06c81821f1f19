// Collects the keys of a delete: the caller offers it the live keys of the range.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "service/state/answer_budget.h"
#include "service/state/keyspace.h"
#include "service/state/results.h"

namespace coord::service {

class Deletion {
 public:
  Deletion(bool want_previous, ReplyBudget& budget)
      : want_previous_(want_previous), budget_(budget) {}

  // Errors: kReservedKey, if the range contains only reserved keys.
  static Status check(const KeyRange& range);

  // Skips reserved keys. Returns false on failure: see status().
  bool offer(std::string_view key, const KeyRecord& record);

  const Status& status() const { return status_; }
  const std::vector<std::string>& keys() const { return keys_; }
  // Call once, after the last offer().
  DeleteResult take_result();

 private:
  bool want_previous_;
  ReplyBudget& budget_;
  Status status_;
  std::vector<std::string> keys_;
  DeleteResult result_;
};

}  // namespace coord::service
