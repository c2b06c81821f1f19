#include "tests/service/store/memory_database.h"

#include <utility>

#include "service/store/value_files.h"

namespace coord::service {

namespace {

class MapCursor final : public Cursor {
 public:
  using Map = std::map<std::string, std::string>;
  MapCursor(std::shared_ptr<const MemoryDisk::Contents> contents, Table table,
            std::string_view from)
      : contents_(std::move(contents)),
        map_(contents_->tables[static_cast<std::size_t>(table)]),
        at_(map_.lower_bound(std::string(from))) {}
  bool valid() const override { return at_ != map_.end(); }
  std::string_view key() const override { return at_->first; }
  std::string_view value() const override { return at_->second; }
  void next() override { ++at_; }

 private:
  const std::shared_ptr<const MemoryDisk::Contents> contents_;
  const Map& map_;
  Map::const_iterator at_;
};

std::string find_property(const MemoryDisk::Contents& contents, std::string_view name) {
  const auto found = contents.properties.find(std::string(name));
  return found == contents.properties.end() ? std::string() : found->second;
}

}  // namespace

// An open database.
class MemoryDisk::Open final : public Database {
 public:
  Open(MemoryDisk& disk, std::filesystem::path directory)
      : disk_(disk),
        directory_(std::move(directory)),
        newest_(std::make_shared<const Contents>(disk.at(directory_))) {}

  std::unique_ptr<ReadTransaction> read() override;
  std::unique_ptr<WriteTransaction> write() override;
  Space space() override { return {}; }
  Status move_to(const std::filesystem::path& directory) override {
    Status moved = disk_.store(directory, *newest_);
    if (moved.ok()) directory_ = directory;
    return moved;
  }

  MemoryDisk& disk_;
  std::filesystem::path directory_;
  std::shared_ptr<const Contents> newest_;
};

class MemoryDisk::Read final : public ReadTransaction {
 public:
  explicit Read(const Open& database) : database_(database), seen_(database.newest_) {}
  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    const auto& map = seen_->tables[static_cast<std::size_t>(table)];
    const auto found = map.find(std::string(key));
    if (found == map.end()) return std::nullopt;
    return found->second;
  }
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override {
    return std::make_unique<MapCursor>(seen_, table, from);
  }
  std::string property(std::string_view name) const override { return find_property(*seen_, name); }
  std::vector<std::string> property_names() const override {
    std::vector<std::string> names;
    for (const auto& [name, value] : seen_->properties) names.push_back(name);
    return names;
  }
  void renew() override { seen_ = database_.newest_; }

 private:
  const Open& database_;
  std::shared_ptr<const Contents> seen_;
};

class MemoryDisk::Write final : public WriteTransaction {
 public:
  explicit Write(Open& database) : database_(database), contents_(*database.newest_) {}
  std::optional<std::string_view> get(Table table, std::string_view key) override {
    const auto found = map(table).find(std::string(key));
    if (found == map(table).end()) return std::nullopt;
    return found->second;
  }
  void put(Table table, std::string_view key, std::string_view value) override {
    map(table)[std::string(key)] = value;
  }
  void erase(Table table, std::string_view key) override { map(table).erase(std::string(key)); }
  std::optional<Record> first(Table table) override {
    if (map(table).empty()) return std::nullopt;
    return *map(table).begin();
  }
  std::optional<Record> last(Table table) override {
    if (map(table).empty()) return std::nullopt;
    return *map(table).rbegin();
  }
  std::string property(std::string_view name) override { return find_property(contents_, name); }
  void set_property(std::string_view name, std::string_view value) override {
    contents_.properties[std::string(name)] = value;
  }
  void commit() override {
    if (Status stored = database_.disk_.store(database_.directory_, contents_); !stored.ok()) {
      throw DatabaseFailure{stored.error()};
    }
    database_.newest_ = std::make_shared<const Contents>(std::move(contents_));
  }

 private:
  std::map<std::string, std::string>& map(Table table) {
    return contents_.tables[static_cast<std::size_t>(table)];
  }

  Open& database_;
  Contents contents_;
};

std::unique_ptr<ReadTransaction> MemoryDisk::Open::read() {
  return std::make_unique<Read>(*this);
}
std::unique_ptr<WriteTransaction> MemoryDisk::Open::write() {
  return std::make_unique<Write>(*this);
}

OpenDatabase MemoryDisk::opener() {
  const auto open = [this](const auto& directory) -> Result<std::unique_ptr<Database>> {
    return std::unique_ptr<Database>(std::make_unique<Open>(*this, directory));
  };
  return with_value_files(open, files_, 4096);
}

Status MemoryDisk::store(const std::filesystem::path& directory, const Contents& contents) {
  Status status = files_.sync_directory(directory);
  files_.finish_so_far();  // a commit is durable at once, so what preceded it must be too
  if (status.ok() || random_.chance(1, 2)) databases_[directory] = contents;
  return status;
}

}  // namespace coord::service
