// The tree as its front end sees it: reads, watches, feeds, rights and quotas.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "service/api/activity/client_activity.h"
#include "service/state/tree/nodes.h"
#include "tests/service/api/secured.h"
#include "tests/service/state/node_operations.h"

namespace coord::service {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;
using Texts = std::vector<std::string>;
using NodeGet = std::function<void(schema::TreeRead::Builder)>;

NodeGet at_path(std::string path, NodeGet kind) {
  return [=](schema::TreeRead::Builder out) {
    out.setPath(bytes(path));
    kind(out);
  };
}
NodeGet stat_of(std::string path) {
  return at_path(path, [](auto out) { out.setExists(); });
}
NodeGet data_of(std::string path) {
  return at_path(path, [](auto out) { out.setData(); });
}
NodeGet children_of(std::string path) {
  return at_path(path, [](auto out) { out.setChildren(); });
}
NodeGet acl_of(std::string path) {
  return at_path(path, [](auto out) { out.setAcl(); });
}
NodeGet descendants_of(std::string path) {
  return at_path(path, [](auto out) { out.setDescendants(); });
}
NodeGet ephemerals_of(std::uint64_t session, std::string prefix) {
  return at_path(prefix, [=](auto out) { out.setEphemerals(session); });
}
NodeGet watching(NodeGet read) {
  return [=](auto out) {
    read(out);
    out.setWatch(true);
  };
}
NodeGet lasting_watch(std::string path, std::uint8_t kind = NodeWatchKind::kPersistent) {
  return at_path(path, [=](auto out) { out.setAddWatch(kind); });
}
NodeGet has_watch(std::string path, std::uint8_t kinds) {
  return at_path(path, [=](auto out) { out.setCheckWatches(kinds); });
}
NodeGet all_of_these(std::vector<NodeGet> reads) {
  return [=](schema::TreeRead::Builder out) {
    auto list = out.initMulti(list_size(reads.size()));
    for (unsigned i = 0; i < list.size(); ++i) reads[i](list[i]);
  };
}
NodeGet restoring(std::uint64_t zxid, Texts data, Texts missing, Texts children) {
  return [=](schema::TreeRead::Builder out) {
    const auto fill = [](const Texts& paths, auto list) {
      for (unsigned i = 0; i < list.size(); ++i) list.set(i, bytes(paths[i]));
    };
    auto set = out.initSetWatches();
    set.setZxid(static_cast<std::int64_t>(zxid));
    fill(data, set.initData(list_size(data.size())));
    fill(missing, set.initExist(list_size(missing.size())));
    fill(children, set.initChildren(list_size(children.size())));
  };
}

std::string error_name(NodeError error) {
  return error == NodeError::NONE ? "ok" : kj::str(error).cStr();
}

// "ok" or the error, then whatever the result holds besides its stat.
std::string text_of(schema::TreeReadResult::Reader result) {
  std::string text = error_name(result.getError());
  if (result.hasData()) text += " " + std::string(view(result.getData()));
  for (const auto name : result.getNames()) text += " " + std::string(view(name));
  for (const auto entry : result.getAcl()) text += " " + std::string(view(entry.getId()));
  if (result.getCount() != 0) text += " " + std::to_string(result.getCount());
  for (const auto part : result.getMulti()) text += " (" + text_of(part) + ")";
  return text;
}

std::unique_ptr<DirectTreeRead> call_with(const std::vector<NodeGet>& reads) {
  auto call = std::make_unique<DirectTreeRead>(0);
  auto list = call->params().initReads(list_size(reads.size()));
  for (unsigned i = 0; i < list.size(); ++i) reads[i](list[i]);
  return call;
}

// One connection with a session.
class NodeClient {
 public:
  NodeClient(TestCluster& cluster, TestMember& member, std::uint64_t id, std::string user = {})
      : feed(member.api().endpoint.open_tree()),
        client(cluster, member, {.address = "client:1", .tree = feed, .direct = &direct}),
        session(id),
        cluster_(cluster) {
    EXPECT_EQ(user.empty() ? client.log_in() : client.log_in(TestClient::password(user)), "ok");
    const auto grant = [id](schema::Write::Builder out) {
      commands::grant(id, {.ttl_ms = 600'000, .session = true})(out);
      out.getLeaseGrant().setPasswordHash(bytes(kSessionHash));
    };
    EXPECT_EQ(client.write(grant), "ok");
    feed->follow_session(LeaseId(id), Sequence(1));
  }
  ~NodeClient() noexcept {}

  commands::WriteFill numbered(std::vector<NodeOp> operations) {
    return [=, this, sequence = ++sequence_](schema::Write::Builder out) {
      out.setSession(session);
      out.setSequence(sequence);
      auto list = out.initTree(list_size(operations.size()));
      for (unsigned i = 0; i < list.size(); ++i) operations[i](list[i]);
    };
  }
  // Returns once all members that are in reach have applied it.
  Ruling write(std::vector<NodeOp> operations) {
    auto request = client.services().getKv().writeRequest();
    numbered(std::move(operations))(request.initWrites(1)[0]);
    request.getWrites()[0].setFirstOutstanding(sequence_);
    const auto response = cluster_.wait(request.send());
    cluster_.run(milliseconds(5));
    if (response.hasFailure()) return verdict_of(response.getFailure());
    const auto result = response.getResults()[0];
    return result.isFailure() ? verdict_of(result.getFailure())
                              : error_name(result.getTree().getError());
  }

  // The results of these two are valid until the next call of either.
  kj::Promise<schema::Tree::ReadResults::Reader> send(const std::vector<NodeGet>& reads) {
    call_ = call_with(reads);
    return direct->send(*call_).then([this] { return call_->results(); });
  }
  // Holds `each` reads after each of the next writes.
  std::unique_ptr<HeldReads> hold(const std::vector<NodeGet>& reads, std::size_t each = 1) {
    call_ = call_with(reads);
    std::vector<HeldReads::Place> places;
    for (std::size_t i = 0; i < reads.size(); ++i) {
      places.push_back({.next_write = Sequence(sequence_ + 2 + i / each)});
    }
    return feed->hold(call_->params().getReads().asReader(), places);
  }
  Texts read(const std::vector<NodeGet>& reads) {
    const auto response = cluster_.wait(send(reads));
    if (response.hasFailure()) return {verdict_of(response.getFailure())};
    Texts texts;
    for (const auto result : response.getResults()) texts.push_back(text_of(result));
    return texts;
  }

  Texts events() {
    Texts texts;
    while (const auto event = feed->take(feed->revision())) {
      const Texts types = {"", "created ", "deleted ", "changed ", "children "};
      texts.push_back(types.at(static_cast<std::size_t>(event->type)) + *event->path);
    }
    return texts;
  }
  Ruling feed_verdict() const {
    return feed->status().ok() ? "ok" : std::string(to_string(feed->status().error().code));
  }

  std::shared_ptr<TreeFeed> feed;
  std::shared_ptr<DirectCalls> direct;
  TestClient client;
  const std::uint64_t session;

 private:
  TestCluster& cluster_;
  std::uint64_t sequence_ = 0;
  std::unique_ptr<DirectTreeRead> call_;
};

std::vector<NodeOp> many_nodes(const std::string& prefix, int count, NodeSpec spec = {}) {
  std::vector<NodeOp> operations;
  for (int i = 0; i < count; ++i) {
    operations.push_back(make_node(prefix + std::to_string(1000 + i), spec));
  }
  return operations;
}

class TreeApi : public testing::Test {
 protected:
  explicit TreeApi(const RequestLimits& limits = {}) : cluster_(3, limits) {}
  ~TreeApi() noexcept override {}

  void set_limits(const RequestLimits& limits) {
    for (std::size_t i = 1; i <= 3; ++i) cluster_.member(i).api().set_limits(limits);
  }
  TreeCounts counts() { return follower_.api().endpoint.tree_counts(); }

  TestCluster cluster_;
  TestMember& leader_ = cluster_.leader();
  TestMember& follower_ = cluster_.follower();
  NodeClient writer_{cluster_, leader_, 1};
  NodeClient reader_{cluster_, follower_, 2};
};

// --- Reads ---------------------------------------------------------------------------------------

TEST_F(TreeApi, Reads_OfEachKind_AreAnsweredByAFollower) {
  ASSERT_EQ(reader_.write({make_node("/a", {.data = "one"}), make_node("/a/b"), make_node("/a/b/c"),
                           make_node("/a/e", {.flags = 1}), make_node("/e", {.flags = 1})}),
            "ok");
  EXPECT_THAT(
      reader_.read({stat_of("/a"), data_of("/a"), children_of("/a"), acl_of("/a"),
                    descendants_of("/a"), ephemerals_of(2, "/"), ephemerals_of(2, "/a"),
                    data_of("/none"), all_of_these({data_of("/none"), children_of("/a/b")})}),
      ElementsAre("ok", "ok one", "ok b e", "ok anyone", "ok 3", "ok /a/e /e", "ok /a/e", "noNode",
                  "ok (noNode) (ok c)"));
}

TEST_F(TreeApi, Call_WithLargeValues_IsAnsweredInPart_AndSetsOnlyThoseWatches) {
  ASSERT_EQ(writer_.write({make_node("/big", {.data = std::string(3 * limits::kMiB / 2, 'x')})}),
            "ok");
  const auto response = cluster_.wait(
      reader_.send({data_of("/big"), data_of("/big"), data_of("/big"), watching(stat_of("/big"))}));
  EXPECT_FALSE(response.hasFailure());
  EXPECT_EQ(response.getResults().size(), 2u);
  EXPECT_EQ(counts().watches, 0u);
}

// The scheduler takes its budget for a turn from the limits at the start.
class TreeInSlices : public TreeApi {
 protected:
  TreeInSlices() : TreeApi({.scan_keys_per_slice = 10}) {}
};

TEST_F(TreeInSlices, Listing_WhileChildrenChange_ShowsOneRevision) {
  ASSERT_EQ(writer_.write({make_node("/p")}), "ok");
  ASSERT_EQ(writer_.write(many_nodes("/p/", 300, {.flags = 1})), "ok");
  for (const bool ephemerals : {false, true}) {
    auto listing = writer_.send({ephemerals ? ephemerals_of(1, "/p") : children_of("/p")});
    // Each deletes a child that the listing has passed.
    int deleted = ephemerals ? 100 : 0;
    std::vector<kj::Promise<void>> deletes;
    // Time stands still, so only a step of the cluster gives the listing another slice.
    for (; !listing.poll(cluster_.scope()); cluster_.step()) {
      auto request = reader_.client.services().getKv().writeRequest();
      reader_.numbered({drop_node("/p/" + std::to_string(1000 + deleted++))})(
          request.initWrites(1)[0]);
      deletes.push_back(request.send().ignoreResult().eagerlyEvaluate(nullptr));
    }
    const auto response = listing.wait(cluster_.scope());
    const auto result = response.getResults()[0];
    const auto keys =
        leader_.state().range({.range = {.kind = KeyRange::Kind::kPrefix, .begin = "_coord/zk/p/"},
                               .revision = Revision(result.getRevision()),
                               .count_only = true});
    EXPECT_LT(keys->count, 300u);
    EXPECT_EQ(result.getNames().size(), keys->count);
    cluster_.run(milliseconds(50));
  }
}

TEST_F(TreeApi, HeldReads_RunBetweenTheWritesOfOneEntry) {
  for (NodeClient* one : {&writer_, &reader_}) {
    const auto held = one->hold({watching(data_of("/a")), data_of("/a"), data_of("/a")});
    one->client.write_all({one->numbered({make_node("/a", {.data = "1"})}),
                           one->numbered({set_node("/a", "2")}), one->numbered({drop_node("/a")})});
    cluster_.run(milliseconds(5));
    for (const char* text : {"ok 1", "ok 2", "noNode"})
      EXPECT_EQ(text_of(held->take().value()), text);
    EXPECT_THAT(one->events(), ElementsAre("changed /a"));
  }
}

TEST_F(TreeApi, HeldReads_AreLimitedByTheirCost_AndEndTheFeedFarBeyondIt) {
  ASSERT_EQ(writer_.write({make_node("/a")}), "ok");
  const std::vector<NodeGet> reads(100, data_of("/a"));
  const auto held = reader_.hold(reads, 100);
  ASSERT_EQ(writer_.write({set_node("/a", std::string(limits::kMiB, 'x'))}), "ok");
  EXPECT_EQ(writer_.hold(reads)->size(), 3u);
  EXPECT_EQ(writer_.hold(reads, 2)->size(), 2u);
  EXPECT_EQ(writer_.hold(reads, 4), nullptr);
  EXPECT_FALSE(held->take().has_value());
  EXPECT_EQ(reader_.feed_verdict(), "overloaded");
}

TEST_F(TreeApi, HeldListings_AreLimitedByTheBytesOfTheirNames) {
  ASSERT_EQ(writer_.write({make_node("/a")}), "ok");
  ASSERT_EQ(writer_.write(many_nodes("/a/" + std::string(4000, 'x'), 100, {.flags = 1})), "ok");
  for (const NodeGet& listing : {children_of("/a"), ephemerals_of(1, "/")}) {
    const auto held = writer_.hold(std::vector<NodeGet>(40, listing));
    ASSERT_NE(held, nullptr);
    EXPECT_LE(held->size(), 10u) << "each has 400 kB";
  }
}

// --- Watches -------------------------------------------------------------------------------------

TEST_F(TreeApi, OneShotWatches_FireOnce_AndOneDeleteServesBoth) {
  EXPECT_THAT(reader_.read({watching(stat_of("/a")), watching(data_of("/b"))}),
              ElementsAre("noNode", "noNode"));
  ASSERT_EQ(writer_.write({make_node("/a"), make_node("/b"), set_node("/a")}), "ok");
  EXPECT_THAT(reader_.events(), ElementsAre("created /a"));

  reader_.read({watching(data_of("/a")), watching(children_of("/a")), watching(children_of("/")),
                watching(children_of("/b"))});
  EXPECT_EQ(counts().watches, 4u);
  ASSERT_EQ(writer_.write({set_node("/b"), drop_node("/a"), make_node("/a")}), "ok");
  EXPECT_FALSE(reader_.feed->take(Revision(reader_.feed->revision().value() - 1)));
  EXPECT_THAT(reader_.events(), ElementsAre("deleted /a", "children /"));
  EXPECT_EQ(counts().watches, 1u);
  EXPECT_EQ(reader_.feed->bytes(), 0u);
}

TEST_F(TreeApi, PersistentWatches_GoOn_UntilTheyAreRemoved) {
  NodeClient deep(cluster_, follower_, 3);
  reader_.read({lasting_watch("/a")});
  deep.read({lasting_watch("/a", NodeWatchKind::kRecursive),
             lasting_watch("/a/b", NodeWatchKind::kRecursive)});
  ASSERT_EQ(writer_.write({make_node("/a"), make_node("/a/b"), make_node("/ab"), set_node("/a/b")}),
            "ok");
  EXPECT_THAT(reader_.events(), ElementsAre("created /a", "children /a"));
  EXPECT_THAT(deep.events(), ElementsAre("created /a", "created /a/b", "changed /a/b"));

  EXPECT_THAT(reader_.read({has_watch("/a", NodeWatchKind::kRecursive), has_watch("/a", 15),
                            at_path("/a", [](auto out) { out.setRemoveWatches(15); }),
                            has_watch("/a", 15)}),
              ElementsAre("noWatcher", "ok", "ok", "noWatcher"));
  ASSERT_EQ(writer_.write({set_node("/a")}), "ok");
  EXPECT_THAT(reader_.events(), IsEmpty());
  EXPECT_THAT(deep.events(), ElementsAre("changed /a"));
}

TEST_F(TreeApi, RestoredWatches_FireForWhatWasMissed_AndOtherwiseWait) {
  ASSERT_EQ(writer_.write({make_node("/same"), make_node("/set"), make_node("/gone")}), "ok");
  const std::uint64_t seen = counts().last_zxid;
  ASSERT_EQ(writer_.write({set_node("/set"), drop_node("/gone"), make_node("/new")}), "ok");
  set_limits({.scan_keys_per_slice = 2});
  EXPECT_THAT(reader_.read(
                  {restoring(seen, {"/same", "/set", "/gone"}, {"/new", "/later"}, {"/", "/set"})}),
              ElementsAre("ok"));
  EXPECT_THAT(reader_.events(),
              ElementsAre("changed /set", "deleted /gone", "created /new", "children /"));
  ASSERT_EQ(writer_.write({set_node("/same"), make_node("/later"), make_node("/set/x")}), "ok");
  EXPECT_THAT(reader_.events(), ElementsAre("changed /same", "created /later", "children /set"));
}

TEST_F(TreeApi, Watches_BeyondAQuota_AreRefused_UntilAConnectionCloses) {
  for (const ClientLimits& limits : {ClientLimits{.tree_watches = 2}, {.client_watches = 2}}) {
    set_limits({.clients = limits});
    NodeClient first(cluster_, follower_, 10 + limits.client_watches);
    NodeClient second(cluster_, follower_, 20 + limits.client_watches);
    EXPECT_THAT(first.read({lasting_watch("/a"), lasting_watch("/b"), lasting_watch("/a"),
                            watching(stat_of("/c"))}),
                ElementsAre("ok", "ok", "ok", "limitReached"));
    EXPECT_THAT(first.read({restoring(0, {}, {"/c", "/d", "/e", "/f"}, {})}), ElementsAre("ok"));
    // A client would not notice that its watch is missing.
    EXPECT_THAT(first.read({restoring(0, {}, {"/g"}, {})}), ElementsAre("quotaExceeded"));
    cluster_.run(milliseconds(15));
    EXPECT_THAT(second.read({lasting_watch("/a"), lasting_watch("/b")}), ElementsAre("ok", "ok"));
  }
}

TEST_F(TreeApi, LongPaths_CountForTheQuota_ByTheirBytes) {
  set_limits({.clients = {.tree_watches = 10}});
  EXPECT_THAT(reader_.read({lasting_watch("/" + std::string(4000, 'a')), lasting_watch("/b")}),
              ElementsAre("ok", "limitReached"));
}

TEST_F(TreeApi, Watches_OfAClosedConnection_AreErasedInSlices) {
  ClientPeer peer{.address = "client:2", .tree = follower_.api().endpoint.open_tree()};
  const auto listed = follower_.api().endpoint.list_connection(peer);
  const auto link = std::static_pointer_cast<MeteredLink>(peer.link);
  {
    std::shared_ptr<DirectCalls> direct;
    peer.direct = &direct;
    TestClient client(cluster_, follower_, std::move(peer));
    ASSERT_EQ(client.log_in(), "ok");
    Texts paths;
    for (int i = 0; i < 10'000; ++i) paths.push_back("/" + std::to_string(i));
    const auto call = call_with({restoring(0, {}, paths, {})});
    ASSERT_EQ(
        cluster_.wait(direct->send(*call).then([&] { return verdict_of_call(call->results()); })),
        "ok");
    EXPECT_EQ(link->watches, 10'000u);
  }
  cluster_.run(milliseconds(15));
  EXPECT_EQ(counts().watches + counts().watching_connections + link->watches, 0u);
  EXPECT_GT(counts().watched_paths, 0u);
  ASSERT_EQ(writer_.write({make_node("/0")}), "ok");
  cluster_.run(milliseconds(50));
  EXPECT_EQ(counts().watched_paths, 0u);
}

// --- The end of a feed ---------------------------------------------------------------------------

TEST_F(TreeApi, Feed_Ends_WithoutAQuorum) {
  cluster_.isolate(follower_.id());
  cluster_.run(milliseconds(4500));
  EXPECT_EQ(reader_.feed_verdict(), "noQuorum");
  EXPECT_THAT(reader_.read({stat_of("/")}), ElementsAre("noQuorum"));
  EXPECT_EQ(writer_.feed_verdict(), "ok");
}

TEST_F(TreeApi, Feed_Ends_WhenASnapshotReplacesTheState_IfItMayHaveMissedSomething) {
  NodeClient idler(cluster_, follower_, 3);
  NodeClient ended(cluster_, follower_, 4);
  cluster_.run(milliseconds(100));
  reader_.read({restoring(0, {}, {"/a"}, {})});
  cluster_.isolate(follower_.id());
  ASSERT_EQ(writer_.write({make_node("/a")}), "ok");
  cluster_.wait(send_writes(leader_.kv(), {commands::revoke(4)}));
  follower_.install_snapshot_of(leader_);
  EXPECT_EQ(reader_.feed_verdict(), "compacted");
  EXPECT_EQ(ended.feed_verdict(), "compacted");
  EXPECT_EQ(idler.feed_verdict(), "ok");
}

TEST_F(TreeApi, Feed_Stays_WhileItsMemberReceivesOnlyHeartbeats) {
  cluster_.drops = [this](const raft::Message& message) {
    return message.to == follower_.id() &&
           std::holds_alternative<raft::AppendRequest>(message.body);
  };
  ASSERT_EQ(writer_.write({make_node("/a")}), "ok");
  cluster_.run(seconds(10));
  EXPECT_EQ(reader_.feed_verdict(), "ok");
}

TEST_F(TreeApi, Feed_Ends_WhenItsSessionMovesOrEnds) {
  EXPECT_FALSE(reader_.feed->check_session(LeaseId(2), std::string(kPasswordHashBytes, 'x')));
  const auto attach = [](schema::Write::Builder out) {
    out.initSessionAttach().setSession(2);
    out.getSessionAttach().setPasswordHash(bytes(kSessionHash));
  };
  ASSERT_EQ(writer_.client.write(attach), "ok");
  writer_.feed->follow_session(LeaseId(2), Sequence(1ull << kAttachmentShift));
  cluster_.run(milliseconds(5));
  EXPECT_EQ(writer_.feed->check_session(LeaseId(2), kSessionHash).value().attaches, 1u);
  EXPECT_EQ(reader_.feed_verdict(), "replyDiscarded");
  EXPECT_EQ(writer_.feed_verdict(), "ok");
  ASSERT_EQ(writer_.client.write(commands::revoke(2)), "ok");
  EXPECT_EQ(writer_.feed_verdict(), "sessionExpired");
}

// --- Writes --------------------------------------------------------------------------------------

TEST_F(TreeApi, OtherClients_CannotWriteNodes_EvenWithAnOriginOfTheirOwn) {
  for (TestMember* member : {&leader_, &follower_}) {
    auto request = member->kv().writeRequest();
    request.initOrigin().setTree(true);
    auto writes = request.initWrites(3);
    writer_.numbered({make_node("/a")})(writes[0]);
    writes[1].initSessionAttach().setPasswordHash(bytes(kSessionHash));
    commands::grant(9)(writes[2]);
    writes[2].getLeaseGrant().setPasswordHash(bytes(kSessionHash));
    const auto response = cluster_.wait(request.send());
    ASSERT_EQ(response.getResults().size(), 3u);
    for (const auto result : response.getResults()) {
      EXPECT_EQ(verdict_of(result.getFailure()), "permissionDenied");
    }
  }
}

TEST_F(TreeApi, FullDisk_RefusesWhatAddsData_ButNotDeletes) {
  ASSERT_EQ(writer_.write({make_node("/a")}), "ok");
  leader_.api().fitness.shut_down();  // or it would give way
  leader_.space_status = {.amount = SpaceStatus::Amount::kNone, .reason = "the disk is full"};
  cluster_.run(milliseconds(1500));
  EXPECT_EQ(reader_.write({make_node("/b")}), "storageFull");
  EXPECT_EQ(reader_.write({set_node("/a")}), "storageFull");
  EXPECT_EQ(reader_.write({node_op(OpKind::CHECK, "/a"), drop_node("/a")}), "ok");
}

TEST_F(TreeApi, PrefixQuotas_CountNodes_ThatExistedAndThatAreNew) {
  ASSERT_EQ(writer_.write({make_node("/q"), make_node("/q/1", {.data = "12345"})}), "ok");
  set_limits({.prefixes = {.keys = {{"_coord/zk/q/", 2}}, .bytes = {{"_coord/zk/q/", 50}}}});
  EXPECT_EQ(reader_.write({make_node("/q/2"), make_node("/q/3")}), "quotaExceeded");
  EXPECT_EQ(reader_.write({make_node("/q/2")}), "ok");
  EXPECT_EQ(reader_.write({make_node("/q/", {.flags = 2})}), "quotaExceeded");
  EXPECT_EQ(reader_.write({set_node("/q/none")}), "noNode");
  EXPECT_EQ(reader_.write({set_node("/q/1", std::string(25, 'x'))}), "quotaExceeded");
  EXPECT_EQ(reader_.write({set_node("/q/1", std::string(24, 'x'))}), "ok");
}

TEST_F(TreeApi, WriteThatMustBeResent_PostponesTheLaterOnes) {
  set_limits({.prefixes = {.keys = {{"_coord/zk/q", 1}}, .bytes = {}}});
  EXPECT_THAT(writer_.client.write_all({writer_.numbered({make_node("/q1")}),
                                        writer_.numbered({make_node("/q2")}),
                                        writer_.numbered({make_node("/other")})}),
              testing::UnorderedElementsAre("ok", "overloaded", "overloaded"));
}

// --- Containers and nodes with a TTL -------------------------------------------------------------

constexpr std::int32_t kContainerFlags = 4;

std::vector<NodeOp> emptied_container(const std::string& path) {
  return {make_node(path, {.flags = kContainerFlags}), make_node(path + "/x"),
          drop_node(path + "/x")};
}

TEST_F(TreeApi, Container_StaysEmptyForItsTime_WhateverElseIsSwept) {
  set_limits({.tree = {.container_keep_ms = 10'000}});
  ASSERT_EQ(writer_.write({make_node("/top", {.flags = kContainerFlags}),
                           make_node("/unused", {.flags = kContainerFlags}),
                           make_node("/timed", {.flags = 5, .ttl_ms = 3000})}),
            "ok");
  ASSERT_EQ(writer_.write(emptied_container("/top/box")), "ok");
  ASSERT_EQ(writer_.write(emptied_container("/reused")), "ok");
  const std::vector<NodeGet> all = {children_of("/"), stat_of("/top/box")};
  cluster_.run(milliseconds(2900));
  EXPECT_THAT(reader_.read(all), ElementsAre("ok reused timed top unused zookeeper", "ok"));
  cluster_.run(milliseconds(7000));
  EXPECT_THAT(reader_.read(all), ElementsAre("ok reused top unused zookeeper", "ok"));
  ASSERT_EQ(writer_.write({make_node("/reused/x"), drop_node("/reused/x")}), "ok");
  cluster_.run(milliseconds(9000));
  EXPECT_THAT(reader_.read(all), ElementsAre("ok reused top unused zookeeper", "noNode"));
  cluster_.run(milliseconds(10'000));
  EXPECT_THAT(reader_.read(all), ElementsAre("ok unused zookeeper", "noNode"));
  EXPECT_EQ(leader_.state().lease_count(), 2u);
}

TEST_F(TreeApi, Sweep_TakesManyNodes_UnderAnyAcl) {
  set_limits({.tree = {.container_keep_ms = 10'000}});
  const std::vector<AclEntry> acl = {{NodePermission::kAll, "digest", "a:1"},
                                     {NodePermission::kAll, "ip", "10.0.0.0/8"},
                                     {NodePermission::kRead, "world", "anyone"}};
  for (const AclEntry& entry : acl) {
    const std::string parent = "/" + std::string(entry.scheme);
    ASSERT_EQ(writer_.write({make_node(
                  parent, {.acl = {{NodePermission::kCreate, "world", "anyone"}, entry}})}),
              "ok");
    ASSERT_EQ(writer_.write(many_nodes(parent + "/", 300, {.flags = 5, .ttl_ms = 1000})), "ok");
  }
  const std::uint64_t before = counts().nodes;
  cluster_.run(milliseconds(4000));
  EXPECT_EQ(counts().nodes, before - 600);
  cluster_.run(milliseconds(12'000));
  EXPECT_EQ(counts().nodes, before - 900);
}

// The write follows the sweep's first command in the log, and precedes its deletes.
TEST_F(TreeApi, Sweep_SparesANode_ThatAWriteInFlightReplaces) {
  const NodeSpec expired{.flags = 5, .ttl_ms = 1};
  ASSERT_EQ(writer_.write({make_node("/witness", expired)}), "ok");
  // Until the pending command was the sweep's.
  for (int i = 0; writer_.read({stat_of("/witness")}) == Texts{"ok"}; ++i) {
    ASSERT_LT(i, 10);
    const std::string path = "/" + std::to_string(i);
    ASSERT_EQ(writer_.write({make_node(path, expired)}), "ok");
    while (leader_.applier().pending() == 0) cluster_.step();
    cluster_.step();
    ASSERT_EQ(writer_.write({drop_node(path), make_node(path)}), "ok");
    EXPECT_THAT(writer_.read({stat_of(path)}), ElementsAre("ok"));
  }
}

// --- ACLs and rights -----------------------------------------------------------------------------

TEST_F(TreeApi, Acl_DecidesReadsEventsAndForwardedWrites_ByTheIdsThatTheConnectionHasNow) {
  reader_.read({lasting_watch("/", NodeWatchKind::kRecursive)});
  const std::vector<AclEntry> acl = {
      {NodePermission::kRead | NodePermission::kWrite, "digest", "a:1"},
      {NodePermission::kAdmin, "digest", "b:2"}};
  ASSERT_EQ(writer_.write({make_node("/s", {.data = "secret", .acl = acl})}), "ok");
  const std::vector<NodeGet> all = {stat_of("/s"), data_of("/s"), children_of("/s"), acl_of("/s")};
  EXPECT_THAT(reader_.read(all), testing::Each("noAuth"));
  EXPECT_EQ(reader_.write({set_node("/s")}), "noAuth");
  reader_.read({restoring(0, {"/s"}, {}, {})});
  EXPECT_THAT(reader_.events(), IsEmpty());

  ASSERT_TRUE(reader_.feed->add_id("digest", "a:1"));
  EXPECT_THAT(reader_.read(all), ElementsAre("ok", "ok secret", "ok", "ok a:x b:x"));
  EXPECT_EQ(reader_.write({set_node("/s")}), "ok");
  EXPECT_THAT(reader_.events(), ElementsAre("changed /s"));
  ASSERT_TRUE(reader_.feed->add_id("digest", "b:2"));
  EXPECT_THAT(reader_.read({acl_of("/s")}), ElementsAre("ok a:1 b:2"));
  EXPECT_FALSE(reader_.feed->add_id("digest", std::string(limits::kAclIdBytesMax + 1, 'x')));
}

// The worker may read /app and all below it, and the node /lone but not its children.
class TreeRights : public testing::Test {
 protected:
  TreeRights() {
    const Ruling set = secured_.root.change([](schema::AuthChange::Builder out) {
      out.initSetRules().setName("app");
      auto rules = out.getSetRules().initRules(2);
      commands::prefix("_coord/zk/app")(rules[0].initRange());
      commands::single("_coord/zk/lone")(rules[1].initRange());
    });
    EXPECT_EQ(set, "ok");
    secured_.enable();
    root_.emplace(secured_.cluster, secured_.leader, 1, "root");
    worker_.emplace(secured_.cluster, follower_, 2, "worker");
    EXPECT_EQ(root_->write({make_node("/app"), make_node("/lone"), make_node("/hidden")}), "ok");
  }
  ~TreeRights() noexcept override {}

  SecuredCluster secured_{3};
  TestMember& follower_ = secured_.cluster.follower();
  std::optional<NodeClient> root_;
  std::optional<NodeClient> worker_;
};

TEST_F(TreeRights, Sweep_NeedsNoRight) {
  ASSERT_EQ(root_->write({make_node("/hidden/timed", {.flags = 5, .ttl_ms = 1})}), "ok");
  secured_.cluster.run(milliseconds(2500));
  EXPECT_THAT(root_->read({stat_of("/hidden/timed")}), ElementsAre("noNode"));
}

TEST_F(TreeRights, Reads_NeedTheRight_WhetherOrNotTheNodeExists) {
  for (const std::string path : {"/hidden", "/missing", "/lone/child", "/zookeeper"}) {
    EXPECT_THAT(worker_->read({watching(stat_of(path)), data_of(path), children_of(path),
                               acl_of(path), descendants_of(path), lasting_watch(path)}),
                testing::Each("noAuth"));
  }
  EXPECT_THAT(
      worker_->read({data_of("/lone"), children_of("/lone"), descendants_of("/lone"),
                     lasting_watch("/lone", NodeWatchKind::kRecursive), children_of("/app"),
                     all_of_these({data_of("/hidden"), data_of("/app")}), ephemerals_of(1, "/"),
                     data_of(std::string(kConfigPath))}),
      ElementsAre("ok", "noAuth", "noAuth", "noAuth", "ok", "ok (noAuth) (ok)", "noAuth", "ok"));
  EXPECT_EQ(worker_->write({set_node("/app")}), "permissionDenied");
  EXPECT_EQ(follower_.api().endpoint.tree_counts().watches, 0u);
}

TEST_F(TreeRights, Reads_NeedALogin) {
  std::shared_ptr<DirectCalls> direct;
  const TestClient stranger(
      secured_.cluster, follower_,
      {.address = "client:2", .tree = follower_.api().endpoint.open_tree(), .direct = &direct});
  const auto call = call_with({stat_of("/app")});
  auto reading = direct->send(*call).then([&] { return verdict_of_call(call->results()); });
  EXPECT_EQ(secured_.cluster.wait(kj::mv(reading)), "unauthenticated");
}

TEST_F(TreeRights, HeldReads_NeedTheRight_WhenTheyAreHeldAndWhenTheyRun) {
  ASSERT_THAT(worker_->read({data_of("/app")}), ElementsAre("ok"));
  const auto held = worker_->hold({data_of("/app"), data_of("/hidden")});
  EXPECT_EQ(held->size(), 1u);
  ASSERT_EQ(secured_.root.revoke("worker", "app"), "ok");
  EXPECT_EQ(text_of(held->take().value()), "noAuth");
}

TEST_F(TreeRights, Watches_ShowNothingOfHiddenNodes_NotEvenByEnding) {
  worker_->read(
      {lasting_watch("/lone"), restoring(0, {"/hidden", "/missing"}, {"/hidden"}, {"/lone"})});
  ASSERT_EQ(root_->write({drop_node("/hidden"), make_node("/lone/child"), set_node("/lone")}),
            "ok");
  EXPECT_THAT(worker_->events(), ElementsAre("changed /lone"));
  EXPECT_THAT(worker_->read({has_watch("/hidden", 15), has_watch("/missing", 15),
                             has_watch("/lone", NodeWatchKind::kChildren)}),
              testing::Each("ok"));
}

TEST_F(TreeRights, Revocation_StopsEvents_AndANewPasswordEndsTheFeed) {
  worker_->read({lasting_watch("/app")});
  ASSERT_EQ(secured_.root.revoke("worker", "app"), "ok");
  ASSERT_EQ(root_->write({set_node("/app")}), "ok");
  EXPECT_THAT(worker_->events(), IsEmpty());
  ASSERT_EQ(secured_.root.set_password("worker", "another secret"), "ok");
  secured_.cluster.run(milliseconds(1000));
  EXPECT_EQ(worker_->feed_verdict(), "unauthenticated");
  EXPECT_EQ(root_->feed_verdict(), "ok");
}

TEST_F(TreeRights, Refusal_WaitsForARightThatTheMemberHasNotApplied) {
  follower_.lags = true;
  ASSERT_EQ(secured_.root.grant("worker", "admin"), "ok");
  auto reading = worker_->send({data_of("/hidden")});
  secured_.cluster.run(milliseconds(100));
  follower_.lags = false;
  EXPECT_EQ(text_of(secured_.cluster.wait(kj::mv(reading)).getResults()[0]), "ok");
}

TEST_F(TreeRights, Administrator_PassesEveryAcl_WhichGrantsNothingThatRulesDeny) {
  const std::vector<AclEntry> acl = {{NodePermission::kAll, "digest", "w:1"}};
  ASSERT_EQ(root_->write({make_node("/w", {.acl = acl}), make_node("/app/w", {.acl = acl})}), "ok");
  EXPECT_THAT(root_->read({data_of("/w")}), ElementsAre("ok"));
  EXPECT_THAT(worker_->read({data_of("/app/w")}), ElementsAre("noAuth"));
  ASSERT_TRUE(worker_->feed->add_id("digest", "w:1"));
  EXPECT_THAT(worker_->read({data_of("/w"), data_of("/app/w")}), ElementsAre("noAuth", "ok"));
}

}  // namespace
}  // namespace coord::service
