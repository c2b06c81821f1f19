// Iterates over a whole table by merging the active overlay, the frozen overlay and the database.
// For equal keys the first of these wins.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>

#include "service/state/tables.h"
#include "service/store/overlay.h"

namespace coord::service {

class MergeCursor final : public Cursor {
 public:
  // `frozen` may be null. `generation` counts the writes to the store; the cursor checks that it is
  // not used after one.
  MergeCursor(const Overlay& active, const Overlay* frozen, std::unique_ptr<Cursor> stored,
              Table table, std::string_view from, const std::uint64_t& generation);

  bool valid() const override { return valid_; }
  std::string_view key() const override { return current().key; }
  std::string_view value() const override { return current().value; }
  void next() override;

 private:
  struct Source {
    Overlay::Records::const_iterator at;
    Overlay::Records::const_iterator end;

    bool valid() const { return at != end; }
    const Overlay::Record& record() const { return **at; }
  };
  struct Current {
    std::string_view key;
    std::string_view value;
  };

  const Current& current() const;
  void settle();

  Source active_;
  Source frozen_;
  const std::unique_ptr<Cursor> stored_;
  Current current_;
  bool valid_ = false;
  bool is_stored_ = false;  // the current record is the database's
  const std::uint64_t& generation_;
  const std::uint64_t generation_at_seek_;
};

}  // namespace coord::service
