// A fake snapshot and snapshot store whose operations complete when the test runs them.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "raft/node/snapshots.h"
#include "tests/raft/node/fakes.h"

namespace coord::raft::testing {

// Queues callbacks until the test runs them.
class Later {
 public:
  void add(std::function<void()> work) { work_.push_back(std::move(work)); }
  void run() {
    while (!work_.empty()) run_one();
  }
  void run_one() {
    const auto work = std::move(work_.front());
    work_.pop_front();
    work();
  }

 private:
  std::deque<std::function<void()>> work_;
};

class FakeSnapshot final : public Snapshot {
 public:
  FakeSnapshot(Later& later, LogId last, std::uint64_t size)
      : later_(later), last_(last), size_(size) {}
  LogId last() const override { return last_; }
  std::uint64_t size() const override { return size_; }
  std::uint64_t id() const override { return 99; }
  void read(std::uint64_t offset, std::size_t bytes_max,
            std::function<void(Result<Bytes>)> done) override {
    const auto size = std::min<std::uint64_t>(bytes_max, size_ - offset);
    later_.add([this, size, done = std::move(done)] {
      if (broken) return done(make_error(ErrorCode::kIo, "it cannot be read"));
      done(cut_off ? Bytes() : Bytes::copy_of(std::string(size, 's')));
    });
  }
  bool broken = false;
  bool cut_off = false;  // shorter than size()

 private:
  Later& later_;
  const LogId last_;
  const std::uint64_t size_;
};

class FakeStore final : public SnapshotStore {
 public:
  explicit FakeStore(Later& later) : later_(later) {}
  void open(Index at_least, Opened done) override {
    wanted = at_least;
    later_.add([this, done = std::move(done)] {
      if (!snapshot) return done(make_error(ErrorCode::kStorageFull, "no room for a copy"));
      done(std::shared_ptr<Snapshot>(snapshot));
    });
  }
  Status room_to_send() const override { return room; }
  void store(SnapshotChunk chunk, std::function<void(Result<std::uint64_t>)> done) override {
    if (!room.ok()) return later_.add([this, done = std::move(done)] { done(room.error()); });
    if (chunk.offset == stored) stored += chunk.data.size();
    later_.add([this, done = std::move(done)] { done(stored); });
  }
  void finish(LogId last, std::function<void(Result<Received>)> done) override {
    ++finished;
    later_.add([this, last, done = std::move(done)] {
      if (damaged) {
        stored = 0;
        return done(make_error(ErrorCode::kCorrupt, "its checksum is wrong"));
      }
      done(Received{.last = last, .configuration = voters({1, 2, 3})});
    });
  }
  void install(LogId, std::function<void()>) override {}
  void discard() override {}

  std::shared_ptr<FakeSnapshot> snapshot;
  Status room;
  Index wanted;
  std::uint64_t stored = 0;
  int finished = 0;
  bool damaged = false;

 private:
  Later& later_;
};

// For nodes whose logs are never cut, so that no snapshot is ever needed.
class NoSnapshots final : public SnapshotStore {
 public:
  void open(Index, Opened) override { ADD_FAILURE() << "unexpected snapshot request"; }
  void store(SnapshotChunk, std::function<void(Result<std::uint64_t>)>) override {
    ADD_FAILURE() << "unexpected snapshot chunk";
  }
  void finish(LogId, std::function<void(Result<Received>)>) override {}
  void install(LogId, std::function<void()>) override {}
  void discard() override {}
};

}  // namespace coord::raft::testing
