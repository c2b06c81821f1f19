// A watch stream whose responses read as text, and writes that cause its events.
#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "service/api/context.h"
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {

// Checks that the revisions of its headers never decrease.
class TestWatchStream {
 public:
  explicit TestWatchStream(TestClient& client) : call(client.open("/etcdserverpb.Watch/Watch")) {}

  // `fields` are in protobuf's text format.
  void create(const std::string& fields) { send("create_request {" + fields + "}"); }
  void cancel(std::int64_t id) { send("cancel_request { watch_id: " + std::to_string(id) + " }"); }
  void request_progress() { send("progress_request {}"); }

  std::optional<pb::WatchResponse> read(milliseconds patience = seconds(1)) {
    auto response = call->read<pb::WatchResponse>(patience);
    if (response && response->compact_revision() == 0) {
      EXPECT_GE(response->header().revision(), revision_);
      revision_ = response->header().revision();
    }
    return response;
  }

  // "ID@REVISION" and the contents of the next response, as in "0@5 a=1@4 -b@5", or "nothing".
  std::string next(milliseconds patience = seconds(1)) {
    const auto response = read(patience);
    if (!response) return "nothing";
    std::string text =
        std::to_string(response->watch_id()) + "@" + std::to_string(response->header().revision());
    if (response->created()) text += " created";
    if (response->canceled()) text += " canceled";
    if (response->compact_revision() != 0) {
      text += " compacted " + std::to_string(response->compact_revision());
    }
    if (!response->cancel_reason().empty()) text += ": " + response->cancel_reason();
    for (const pb::Event& event : response->events()) {
      const pb::KeyValue& kv = event.kv();
      text +=
          event.type() == pb::Event::DELETE ? " -" + kv.key() : " " + kv.key() + "=" + kv.value();
      text += "@" + std::to_string(kv.mod_revision());
      if (event.has_prev_kv()) text += "(" + event.prev_kv().value() + ")";
    }
    return text;
  }

  std::unique_ptr<TestCall> call;

 private:
  void send(const std::string& text) { call->write(parse<pb::WatchRequest>(text)); }

  std::int64_t revision_ = 0;
};

// The store starts empty at revision 1.
class WatchFixture : public testing::Test {
 protected:
  explicit WatchFixture(std::size_t members = 1)
      : cluster_(members),
        leader_(cluster_.leader()),
        member_(members == 1 ? leader_ : cluster_.follower()) {}
  ~WatchFixture() noexcept override {}

  template <class Fill>
  void write(const Fill& fill) {
    auto request = leader_.kv().writeRequest();
    fill(request.initWrites(1)[0]);
    const auto reply = cluster_.wait(request.send());
    ASSERT_FALSE(reply.hasFailure() || reply.getResults()[0].isFailure());
  }
  // In one revision, in the order given.
  void put(const std::vector<std::string>& keys, const std::string& value) {
    write([&](schema::Write::Builder out) {
      auto operations = out.initTxn().initThen(static_cast<unsigned>(keys.size()));
      for (unsigned i = 0; i < operations.size(); ++i) {
        operations[i].initPut().setKey(bytes(keys[i]));
        operations[i].getPut().setValue(bytes(value));
      }
    });
  }
  // The keys "k100", "k101" and so on, in one revision each.
  void put_many(int count, std::size_t value_bytes) {
    for (int i = 0; i < count; ++i)
      put({"k" + std::to_string(100 + i)}, std::string(value_bytes, 'v'));
  }
  void delete_prefix(const std::string& prefix) {
    write([&](schema::Write::Builder out) {
      auto range = out.initDelete().initRange();
      range.setBegin(bytes(prefix));
      range.setPrefix();
    });
  }
  void compact(std::uint64_t revision) {
    auto request = leader_.maintenance().compactRequest();
    request.setRevision(revision);
    ASSERT_FALSE(cluster_.wait(request.send()).hasFailure());
  }
  WatchHub& hub() { return member_.api().watches; }

  TestCluster cluster_;
  TestMember& leader_;
  TestMember& member_;  // serves the stream
  TestClient client_{cluster_, member_};
  TestWatchStream stream_{client_};
};

}  // namespace coord::service::etcd
