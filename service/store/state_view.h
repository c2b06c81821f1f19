// The state in a stopped member's directory, opened without changing any file: the database, with
// the journal laid over it. Writes stay in memory. A start checks the directory through this view
// before it repairs anything, and disaster recovery reads nothing else.
//
// One thread. Failures of reads are thrown as DatabaseFailure.
#pragma once

#include <array>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "service/store/checkpoint.h"
#include "service/store/survey.h"

namespace coord::service {

class StateView final : public Tables {
 public:
  // A directory without a database has the empty state. Errors: kCorrupt, kUnsupported, kIo.
  static Result<std::unique_ptr<StateView>> open(const std::filesystem::path& directory);
  static std::unique_ptr<StateView> empty();

  // Checks that the files are complete and belong together, and scrubs a state of up to that size.
  // `progress` is called often, with a verb and the part of that step that is done.
  using Progress = std::function<void(std::string_view step, double done)>;
  [[nodiscard]] Status check(std::uint64_t scrub_bytes_max, const Progress& progress = {}) const;

  raft::LogId applied() const;
  raft::LogId installed() const { return position_.installed; }
  // Null if there is none to copy.
  const Overlay* journal() const { return journal_ ? journal_->overlay.get() : nullptr; }

  // For a journal that turns out not to belong to the database. check() then fails with `why`.
  void reject_journal(Error why);

  // Reads everything. From then on, damaged records appear to be absent.
  void skip_damage();
  const TableDamage& damage(Table table) const { return damage_[static_cast<std::size_t>(table)]; }
  // Thrown by a read whose result the damage may have changed, if its kind is set to be exact.
  struct Inexact {};
  struct Exact {
    bool gets = false;
    bool cursors = false;
  };
  void set_exact(Table table, Exact exact) { exact_[static_cast<std::size_t>(table)] = exact; }
  void discard_writes() { written_ = std::make_unique<Overlay>(); }

  std::optional<std::string_view> get(Table table, std::string_view key) const override;
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override;
  void put(Table table, std::string_view key, std::string_view value) override;
  void erase(Table table, std::string_view key) override;
  void append(Table queue, std::string_view key, std::string_view value) override;
  void erase_before(Table queue, std::string_view key) override;

 private:
  class IntactCursor;
  StateView() = default;
  void load();
  std::string_view front(Table table) const;
  bool is_past_end(Table table, std::string_view key) const;

  std::filesystem::path directory_;
  std::unique_ptr<Database> database_;
  std::unique_ptr<ReadTransaction> reader_;
  std::unique_ptr<StoredTables> stored_;
  StoredPosition position_;
  std::optional<UnfinishedCheckpoint> journal_;
  Status journal_status_;
  // Records past these keys belong to a checkpoint that never became durable.
  std::array<std::optional<std::string>, kTableCount> ends_;
  std::array<TableDamage, kTableCount> damage_;
  std::array<Exact, kTableCount> exact_;
  std::unique_ptr<Overlay> written_ = std::make_unique<Overlay>();
  std::uint64_t generation_ = 0;  // both for MergeCursor
  mutable std::uint64_t skipped_ = 0;
};

}  // namespace coord::service
