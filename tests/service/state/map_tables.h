// Tables in a std::map, as strict as the interface allows: the next write overwrites the memory of
// earlier views, a cursor used after a write fails a CHECK, and append() requires the greatest key.
//
// They count operations, so that tests of cost compare steps and never measure time. As in the
// store, a cursor must step over every record that was erased since the last checkpoint.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/state/tables.h"

namespace coord::service {

class MapTables final : public Tables {
 public:
  using Contents = std::array<std::map<std::string, std::string>, kTableCount>;

  std::optional<std::string_view> get(Table table, std::string_view key) const override;
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override;
  void put(Table table, std::string_view key, std::string_view value) override;
  void erase(Table table, std::string_view key) override;
  void append(Table queue, std::string_view key, std::string_view value) override;
  void erase_before(Table queue, std::string_view key) override;

  const Contents& contents() const { return contents_; }
  // As Store::replace().
  void replace(const Contents& contents) {
    end_views();
    contents_ = contents;
    fronts_ = {};
    erased_ = {};
  }
  std::size_t size(Table table) const { return at(table).size(); }

  // Since the last call.
  struct Steps {
    std::size_t reads = 0;             // get() and seek(), and next() of cursors
    std::size_t writes = 0;            // records written
    std::size_t bytes = 0;             // bytes written
    std::size_t value_bytes_read = 0;  // from kValues
  };
  // Called with each get(), as for a disk's delay.
  std::function<void(Table, std::string_view key)> on_get = [](Table, std::string_view) {};
  Steps take_steps() { return std::exchange(steps_, {}); }

 private:
  class MapCursor;

  std::map<std::string, std::string>& at(Table table) {
    return contents_[static_cast<std::size_t>(table)];
  }
  const std::map<std::string, std::string>& at(Table table) const {
    return contents_[static_cast<std::size_t>(table)];
  }
  void insert(Table table, std::string_view key, std::string_view value);
  std::string_view lend(const std::string& bytes) const;
  void end_views();

  Contents contents_;
  std::array<std::string, kTableCount> fronts_;
  std::array<std::set<std::string>, kTableCount> erased_;
  std::uint64_t changes_ = 0;
  mutable Steps steps_;
  mutable std::string large_value_;
  mutable std::vector<std::unique_ptr<std::string>> lent_;
};

// A copy of every record.
inline MapTables::Contents contents_of(const Tables& tables) {
  MapTables::Contents contents;
  for (std::size_t i = 0; i < kTableCount; ++i) {
    for (auto at = tables.seek(static_cast<Table>(i), ""); at->valid(); at->next()) {
      contents[i].emplace(at->key(), at->value());
    }
  }
  return contents;
}

}  // namespace coord::service
