// What the comparisons with ZooKeeper cannot show of the tree: retries, restarts, time and size.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "service/state/limits.h"
#include "tests/service/state/machine.h"
#include "tests/service/state/node_operations.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class TreeState : public ::testing::Test {
 protected:
  static constexpr std::uint64_t kOwner = 7;

  TreeState() {
    m.apply(raise_level(kTreeLevel));
    m.write([](schema::Write::Builder out) {
      grant(kOwner, {.session = true})(out);
      out.getLeaseGrant().setPasswordHash(to_data(kSessionHash));
    });
  }

  WriteResult numbered(std::uint64_t sequence, const std::vector<NodeOp>& operations) {
    return m.write(in_session(kOwner, sequence, 1, [&](schema::Write::Builder out) {
      auto list = out.initTree(list_size(operations.size()));
      for (unsigned i = 0; i < list.size(); ++i) operations[i](list[i]);
    }));
  }
  TreeResult change(const std::vector<NodeOp>& operations) {
    return expect<TreeResult>(numbered(++last_sequence, operations));
  }
  WriteResult attach(const std::string& hash) {
    return m.write([&](schema::Write::Builder out) {
      out.initSessionAttach().setSession(kOwner);
      out.getSessionAttach().setPasswordHash(to_data(hash));
    });
  }
  bool has_due_nodes() {
    std::string position;
    return !nodes().visit_due(UINT64_MAX, position, [](std::string_view) { return false; });
  }
  void sweep_at(std::uint64_t ms) {
    m.set_now(ms);
    m.apply([](schema::Command::Builder out) { out.setSweepNodes(); });
  }
  // Changes a node's record, as years of writes would.
  void age(std::string_view path, const std::function<void(NodeRecord&)>& edit) {
    NodeRecord node = nodes().find(path).value();
    edit(node);
    std::string bytes;
    encode(node, bytes);
    m.tables().put(Table::kNodes, node_record_key(path), bytes);
  }
  const Nodes& nodes() { return m.state().nodes(); }

  // Of over 16 KiB.
  const std::string long_id = "u:" + std::string(16 * limits::kKiB, 'h');
  const std::vector<AclEntry> long_acl = {{NodePermission::kAll, "world", "anyone"},
                                          {NodePermission::kAll, "digest", long_id}};
  Machine m;
  std::uint64_t last_sequence = 0;
};

TEST_F(TreeState, Retry_GetsTheOriginalNames_AfterARestart) {
  const std::vector operations = {make_node("/q", {.flags = 3}), make_node("/q", {.flags = 2})};
  const TreeResult first = change(operations);
  EXPECT_EQ(first.results.at(1).suffix, "0000000001");
  m.restart();
  EXPECT_EQ(expect<TreeResult>(numbered(1, operations)), first);
  EXPECT_EQ(nodes().count(), kBuiltInPaths.size() + 2);
  EXPECT_EQ(nodes().ephemeral_count(), 1u);
}

TEST_F(TreeState, OvertakenWrite_IsRefused) {
  numbered(2, {make_node("/second")});
  EXPECT_EQ(error_of(numbered(1, {make_node("/first")})), ErrorCode::kReplyDiscarded);
  EXPECT_FALSE(nodes().find("/first"));
}

TEST_F(TreeState, Attach_NeedsThePassword_AndFencesTheOldConnection) {
  EXPECT_EQ(error_of(attach(std::string(kPasswordHashBytes, 'x'))), ErrorCode::kSessionExpired);
  EXPECT_FALSE(numbered(1, {make_node("/early")}).failed());
  const Sequence first = expect<SessionAttachResult>(attach(kSessionHash)).first_sequence;
  m.restart();
  EXPECT_EQ(error_of(numbered(2, {make_node("/late")})), ErrorCode::kReplyDiscarded);
  EXPECT_FALSE(numbered(first.value(), {make_node("/new")}).failed());
  EXPECT_GT(expect<SessionAttachResult>(attach(kSessionHash)).first_sequence, first);
}

TEST_F(TreeState, Write_TakesARevision_OnlyIfItChangesANode) {
  const Revision before = m.state().revision();
  EXPECT_EQ(change({make_node("/a"), drop_node("/missing")}).error, NodeError::NO_NODE);
  change({node_op(OpKind::CHECK, "/")});
  EXPECT_EQ(m.state().revision(), before);
  change({make_node("/a"), drop_node("/a")});
  change({node_op(OpKind::SET_ACL, "/")});
  EXPECT_EQ(m.state().revision(), before.next().next());
}

TEST_F(TreeState, RecreatedNode_NoLongerBelongsToTheSession) {
  change({make_node("/controller", {.flags = 1})});
  change({drop_node("/controller"), make_node("/controller", {.data = "kept"})});
  m.write(revoke(kOwner));
  EXPECT_EQ(m.get("_coord/zk/controller"), "_coord/zk/controller=kept");
  EXPECT_EQ(nodes().ephemeral_count(), 0u);
}

TEST_F(TreeState, DeleteOfAllKeys_LeavesTheNodes) {
  change({make_node("/a", {.data = "kept"})});
  m.write_all({put("z", "1"), erase(prefix(""))});
  EXPECT_EQ(m.read(with_prefix("")), "_coord/zk/a=kept");
}

TEST_F(TreeState, EndOfALargeSession_KeepsTheParentExact_InEachEntry) {
  change({make_node("/p")});
  const std::vector creates(limits::kWriteKeysMax * 3 / 5, make_node("/p/", {.flags = 3}));
  change(creates);
  change(creates);
  WriteResult result = m.write(revoke(kOwner));
  ASSERT_GT(nodes().ephemeral_count(), 0u);
  while (const auto* removal = std::get_if<Unfinished>(&result.value)) {
    m.restart();
    EXPECT_EQ(nodes().find("/p")->children, nodes().ephemeral_count());
    result = m.apply(next_batch(removal->number)).writes.at(0);
  }
  EXPECT_EQ(nodes().count(), kBuiltInPaths.size() + 1);
  EXPECT_EQ(nodes().find("/p")->stat().cversion, static_cast<int>(4 * creates.size()));
}

TEST_F(TreeState, Ttl_CountsFromTheLastChange_AndWaitsForChildren) {
  change({make_node("/t", {.flags = 5, .ttl_ms = 100})});
  m.set_now(50);
  change({set_node("/t")});
  sweep_at(150);
  EXPECT_EQ(change({make_node("/t/child")}).error, NodeError::NONE);
  sweep_at(500);
  EXPECT_EQ(change({drop_node("/t/child")}).error, NodeError::NONE);
  sweep_at(500);
  EXPECT_FALSE(nodes().find("/t"));
}

TEST_F(TreeState, Containers_AreSweptInBatches_IfTheyHadAChild) {
  std::vector operations = {make_node("/unused", {.flags = 4})};
  for (std::size_t i = 0; i <= limits::kSweptNodesMax; ++i) {
    const std::string path = fmt::format("/{}", i);
    operations.insert(operations.end(), {make_node(path, {.flags = 4}), make_node(path + "/c"),
                                         drop_node(path + "/c")});
  }
  change(operations);
  sweep_at(1);
  EXPECT_TRUE(has_due_nodes());
  sweep_at(1);
  EXPECT_FALSE(has_due_nodes());
  EXPECT_EQ(m.read(with_prefix("")), "_coord/zk/unused=");
}

TEST_F(TreeState, Totals_AreZeroAfterARestart_OnceTheLastNodeIsDeleted) {
  change({make_node("/a")});
  m.restart();
  change({drop_node("/a")});
  m.restart();
  EXPECT_EQ(nodes().count(), kBuiltInPaths.size());
}

TEST_F(TreeState, Counters_WrapAround) {
  change({make_node("/p")});
  age("/p", [](NodeRecord& node) {
    node.creates = node.aversion = INT32_MAX;
    node.version = -2;
  });
  const NodeOp next = make_node("/p/", {.flags = 2});
  const TreeResult result = change({next, next, set_node("/p"), node_op(OpKind::SET_ACL, "/p")});
  EXPECT_EQ(result.results.at(1).suffix, "-2147483648");
  EXPECT_EQ(nodes().find("/p")->version, 0);
  EXPECT_EQ(nodes().find("/p")->aversion, INT32_MIN);
}

TEST_F(TreeState, Zxids_StartAtTheImportedBase) {
  std::string bytes;
  encode(TreeRecord{.zxid_base = 1000}, bytes);
  m.state().save();
  m.tables().put(Table::kMeta, kTreeKey, bytes);
  m.state().reload();
  change({make_node("/a")});
  EXPECT_EQ(nodes().find("/a")->czxid, 1000 + static_cast<int>(m.state().revision().value()));
}

TEST_F(TreeState, Key_KeepsItsHistoryAndLease_ThroughTheChangesOfItsNode) {
  change({make_node("/a", {.data = "first"})});
  const Revision first = m.state().revision();
  change({drop_node("/a")});
  change({make_node("/a")});
  EXPECT_EQ(m.get("_coord/zk/a", first), "_coord/zk/a=first");
  change({drop_node("/a"), make_node("/a", {.flags = 1})});
  EXPECT_EQ(m.state().range({.range = key("_coord/zk/a")})->items.at(0).version, 1u);
  change({set_node("/a")});
  m.write(revoke(kOwner));
  EXPECT_FALSE(nodes().find("/a"));
}

TEST_F(TreeState, Write_BeyondALimit_IsRefused) {
  const std::string longest = "/" + std::string(limits::kNodePathBytesMax - 1, 'p');
  change({make_node(longest, {.acl = long_acl})});
  EXPECT_TRUE(nodes().find(longest));
  EXPECT_EQ(change({make_node(longest, {.flags = 2})}).error, NodeError::BAD_ARGUMENTS);
  EXPECT_EQ(change({make_node("/a", {.acl = {long_acl[1], {1, "digest", long_id}}})}).error,
            NodeError::INVALID_ACL);
  const auto checks = [this](std::size_t count) {
    return numbered(++last_sequence, std::vector(count, node_op(OpKind::CHECK, "/")));
  };
  EXPECT_FALSE(checks(limits::kTreeOperationsMax).failed());
  EXPECT_EQ(error_of(checks(limits::kTreeOperationsMax + 1)), ErrorCode::kTooManyOperations);
  change({node_op(OpKind::SET_ACL, "/", {.acl = long_acl})});
  EXPECT_EQ(error_of(checks(limits::kTransactionBytesMax / long_id.size())),
            ErrorCode::kTooManyOperations);
}

TEST_F(TreeState, SingleDelete_Succeeds_WithoutRoomOnTheDisk) {
  change({make_node("/a")});
  m.apply([](schema::Command::Builder out) {
    out.setVersion(kTreeLevel);
    out.setDeleteBytesMax(1);
    in_session(kOwner, 2, 1, [](schema::Write::Builder write) {
      drop_node("/a")(write.initTree(1)[0]);
    })(out.initWrites(1)[0]);
  });
  EXPECT_FALSE(nodes().find("/a"));
}

TEST_F(TreeState, LongAcls_EndABatchOfDeletesEarly) {
  change(std::vector(2 * limits::kSweptBytesMax / long_id.size(),
                     make_node("/", {.flags = 6, .ttl_ms = 1, .acl = long_acl})));
  sweep_at(10);
  EXPECT_TRUE(has_due_nodes());
  for (std::size_t i = 0; i < limits::kWriteBytesMax / long_id.size() + 2; ++i) {
    change({make_node("/", {.flags = 3, .acl = long_acl})});
  }
  EXPECT_TRUE(std::holds_alternative<Unfinished>(m.write(revoke(kOwner)).value));
}

TEST_F(TreeState, ReadsInSlices_SeeEachNodeOnce) {
  change({make_node("/a"), make_node("/a/b"), make_node("/a/b/c"), make_node("/a/b/d"),
          make_node("/zookeeper/x"), make_node("/zz")});
  std::vector<std::string> names = {""};
  for (int slice = 0; slice < 5; ++slice) {
    nodes().visit_children("/", std::string(names.back()), [&](std::string_view name) {
      names.emplace_back(name);
      return false;
    });
  }
  EXPECT_EQ(names, (std::vector<std::string>{"", "a", "zookeeper", "zz"}));
  Nodes::Descendants counted;
  EXPECT_FALSE(nodes().count_descendants("/a", 1, counted));
  EXPECT_TRUE(nodes().count_descendants("/a", 1, counted));
  EXPECT_EQ(counted.count, 3u);
}

}  // namespace
}  // namespace coord::service
