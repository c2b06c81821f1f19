#include "service/store/shrinking.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <system_error>
#include <utility>

namespace coord::service {

namespace {

namespace fs = std::filesystem;

constexpr const char* kSuccessor = "shrinking";
// One step copies at most this much.
constexpr std::size_t kCopyRecords = 16 * 1024;
constexpr std::size_t kCopyBytes = std::size_t{4} << 20;

class Shrinking final : public Database {
 public:
  Shrinking(std::unique_ptr<Database> database, OpenDatabase open, fs::path directory,
            std::uint64_t free_bytes_min)
      : open_(std::move(open)),
        directory_(std::move(directory)),
        free_bytes_min_(free_bytes_min),
        database_(std::move(database)) {
    discard_successor();
  }

  std::unique_ptr<ReadTransaction> read() override { return std::make_unique<Read>(*this); }
  std::unique_ptr<WriteTransaction> write() override { return std::make_unique<Write>(*this); }
  Space space() override { return current()->space(); }
  Status check_files() override { return current()->check_files(); }
  void check_structure() override { current()->check_structure(); }
  Status move_to(const fs::path& directory) override {
    Status moved = current()->move_to(directory);
    if (moved.ok()) directory_ = directory;
    discard_successor();  // of the database that was there
    return moved;
  }
  void set_room(Room room) override {
    available_ = room.available;
    // A small copy may use the reserve, or a disk that was once full would stay so.
    room_ = room.pinned ? 0 : std::max(room.spare, room.available / 2);
  }

  Reclaimed reclaim() override {
    retired_.reset();  // the caller has renewed its reader since the last step
    if (successor_ == nullptr) {
      const Space space = current()->space();
      const std::uint64_t used = space.file_bytes - space.free_bytes;
      if (space.free_bytes < std::max(used, free_bytes_min_)) return Reclaimed::kAll;
      // With a margin, so that an attempt that runs out of room is not repeated at once.
      const std::uint64_t needed = used + used / 4 + free_bytes_min_ / 8;
      if (room_ < needed) return Reclaimed::kNeedsRoom;
      available_min_ = (available_ - std::min<std::uint64_t>(available_, room_)) / 2;
    }
    try {
      if (available_ < available_min_)
        throw DatabaseFailure{make_error(ErrorCode::kStorageFull, "no room")};
      if (!copy_some()) return Reclaimed::kSome;
    } catch (const DatabaseFailure&) {
      discard_successor();
      throw;
    }
    // A failed rename may have taken effect, so it must not be taken for a lack of room.
    if (Status moved = successor_->move_to(directory_); !moved.ok()) {
      throw DatabaseFailure{make_error(ErrorCode::kIo, "{}", moved.error().message)};
    }
    {
      const std::lock_guard lock(mutex_);
      retired_ = std::exchange(database_, std::move(successor_));
    }
    discard_successor();
    return Reclaimed::kSome;
  }

 private:
  class Read final : public ReadTransaction {
   public:
    explicit Read(const Shrinking& owner)
        : owner_(owner), database_(owner.current()), inner_(database_->read()) {}
    std::optional<std::string_view> get(Table table, std::string_view key) const override {
      return inner_->get(table, key);
    }
    std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override {
      return inner_->seek(table, from);
    }
    std::string property(std::string_view name) const override { return inner_->property(name); }
    std::vector<std::string> property_names() const override { return inner_->property_names(); }
    void renew() override {
      std::shared_ptr<Database> current = owner_.current();
      if (current == database_) return inner_->renew();
      inner_ = current->read();
      database_ = std::move(current);
    }

   private:
    const Shrinking& owner_;
    std::shared_ptr<Database> database_;
    std::unique_ptr<ReadTransaction> inner_;
  };

  class Write final : public WriteTransaction {
   public:
    explicit Write(Shrinking& owner) : owner_(owner), inner_(owner.current()->write()) {}
    std::optional<std::string_view> get(Table table, std::string_view key) override {
      return inner_->get(table, key);
    }
    void put(Table table, std::string_view key, std::string_view value) override {
      inner_->put(table, key, value);
      if (is_copied(table, key)) mirror_->put(table, key, value);
    }
    void erase(Table table, std::string_view key) override {
      inner_->erase(table, key);
      if (is_copied(table, key)) mirror_->erase(table, key);
    }
    std::optional<Record> first(Table table) override { return inner_->first(table); }
    std::optional<Record> last(Table table) override { return inner_->last(table); }
    std::string property(std::string_view name) override { return inner_->property(name); }
    void set_property(std::string_view name, std::string_view value) override {
      inner_->set_property(name, value);
    }
    void commit() override {
      inner_->commit();
      try {
        if (mirror_ != nullptr) mirror_->commit();
      } catch (const DatabaseFailure&) {
        mirror_.reset();
        owner_.discard_successor();
      }
    }

   private:
    // Opens the mirror on first use.
    bool is_copied(Table table, std::string_view key) {
      if (owner_.successor_ == nullptr) return false;
      const auto number = static_cast<std::size_t>(table);
      if (number > owner_.table_ || (number == owner_.table_ && key >= owner_.key_)) return false;
      if (mirror_ == nullptr) mirror_ = owner_.successor_->write();
      return true;
    }

    Shrinking& owner_;
    const std::unique_ptr<WriteTransaction> inner_;
    std::unique_ptr<WriteTransaction> mirror_;
  };

  std::shared_ptr<Database> current() const {
    const std::lock_guard lock(mutex_);
    return database_;
  }

  void discard_successor() {
    successor_.reset();
    table_ = 0;
    key_.clear();
    std::error_code ignored;  // it is removed again before the next attempt
    fs::remove_all(directory_ / kSuccessor, ignored);
  }

  // Returns true when the successor is complete.
  bool copy_some() {
    if (successor_ == nullptr) {
      std::error_code error;
      fs::remove_all(directory_ / kSuccessor, error);
      if (error) throw DatabaseFailure{make_error(ErrorCode::kIo, "{}", error.message())};
      auto opened = open_(directory_ / kSuccessor);
      if (!opened.ok()) throw DatabaseFailure{opened.error()};
      successor_ = std::move(*opened);
    }
    const auto from = current()->read();
    const auto to = successor_->write();
    std::size_t records = 0;
    std::size_t bytes = 0;
    for (; table_ < kTableCount; ++table_, key_.clear()) {
      const auto table = static_cast<Table>(table_);
      for (const auto at = from->seek(table, key_); at->valid(); at->next(), ++records) {
        if (records == kCopyRecords || bytes >= kCopyBytes) {
          key_ = at->key();
          to->commit();
          return false;
        }
        to->put(table, at->key(), at->value());
        bytes += at->key().size() + at->value().size();
      }
    }
    for (const std::string& name : from->property_names()) {
      to->set_property(name, from->property(name));
    }
    to->commit();
    return true;
  }

  const OpenDatabase open_;
  fs::path directory_;
  const std::uint64_t free_bytes_min_;
  std::atomic<std::uint64_t> available_ = UINT64_MAX;
  std::atomic<std::uint64_t> room_ = UINT64_MAX;  // for a successor

  mutable std::mutex mutex_;
  std::shared_ptr<Database> database_;  // guarded by mutex_

  // The writer's.
  std::unique_ptr<Database> successor_;  // has all records before `key_` of `table_`
  std::size_t table_ = 0;
  std::string key_;
  std::uint64_t available_min_ = 0;  // below this the successor is given up
  // The replaced database. The last close frees its space, which would block a reader for long.
  std::shared_ptr<Database> retired_;
};

}  // namespace

OpenDatabase shrinking(OpenDatabase inner, std::uint64_t free_bytes_min) {
  return [inner = std::move(inner),
          free_bytes_min](const fs::path& directory) -> Result<std::unique_ptr<Database>> {
    auto database = inner(directory);
    if (!database.ok()) return database;
    return std::unique_ptr<Database>(
        std::make_unique<Shrinking>(std::move(*database), inner, directory, free_bytes_min));
  };
}

}  // namespace coord::service
