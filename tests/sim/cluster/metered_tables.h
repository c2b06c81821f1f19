// A Tables wrapper that counts the records read.
#pragma once

#include <array>
#include <memory>
#include <utility>

#include "service/state/tables.h"

namespace coord::sim::cluster {

class MeteredTables final : public service::Tables {
 public:
  using Table = service::Table;

  explicit MeteredTables(service::Tables& tables) : tables_(tables) {}

  // Look-ups and cursor moves since the last call.
  std::size_t take_reads(Table table) { return std::exchange(reads(table), 0); }

  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    ++reads(table);
    return tables_.get(table, key);
  }
  std::unique_ptr<service::Cursor> seek(Table table, std::string_view from) const override {
    return std::make_unique<MeteredCursor>(tables_.seek(table, from), ++reads(table));
  }
  void put(Table table, std::string_view key, std::string_view value) override {
    tables_.put(table, key, value);
  }
  void erase(Table table, std::string_view key) override { tables_.erase(table, key); }
  void append(Table queue, std::string_view key, std::string_view value) override {
    tables_.append(queue, key, value);
  }
  void erase_before(Table queue, std::string_view key) override {
    tables_.erase_before(queue, key);
  }

 private:
  class MeteredCursor final : public service::Cursor {
   public:
    MeteredCursor(std::unique_ptr<service::Cursor> cursor, std::size_t& reads)
        : cursor_(std::move(cursor)), reads_(reads) {}
    bool valid() const override { return cursor_->valid(); }
    std::string_view key() const override { return cursor_->key(); }
    std::string_view value() const override { return cursor_->value(); }
    void next() override {
      ++reads_;
      cursor_->next();
    }

   private:
    const std::unique_ptr<service::Cursor> cursor_;
    std::size_t& reads_;
  };

  std::size_t& reads(Table table) const { return reads_[static_cast<std::size_t>(table)]; }

  service::Tables& tables_;
  mutable std::array<std::size_t, service::kTableCount> reads_{};
};

}  // namespace coord::sim::cluster
