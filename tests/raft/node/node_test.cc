#include <gtest/gtest.h>

#include <algorithm>

#include "tests/raft/node/fake_snapshots.h"
#include "tests/raft/node/fakes.h"

namespace coord::raft::testing {
namespace {

// Member 1 with fake dependencies; the test plays the other members.
class NodeTest : public ::testing::Test {
 protected:
  void start(Configuration configuration, std::vector<Entry> entries = {}) {
    CoreOptions options;
    options.cluster = kCluster;
    options.self = MemberId(1);
    options.seed = 1;
    options.unapplied_bytes_max = unapplied_bytes_max_;
    Restored restored;
    restored.configuration = std::move(configuration);
    restored.first_index = Index(1);
    restored.hard_state.term = entries.empty() ? applied_before_.term : entries.back().id.term;
    restored.entries = std::move(entries);
    restored.applied = applied_before_;
    node_ = std::make_unique<Node>(NodeOptions{.core = options, .log_bytes_kept = log_bytes_kept_},
                                   std::move(restored),
                                   Node::Dependencies{.log = log_,
                                                      .peers = links_,
                                                      .state_machine = state_machine_,
                                                      .observer = observer_,
                                                      .snapshots = *snapshots_,
                                                      .clock = clock_,
                                                      .logger = &silent()},
                                   now_);
    pump();
  }

  void pump() { node_->pump(now_); }
  void pass(Duration time) {
    now_ += time;
    pump();
  }
  void persist() {
    node_->persisted(log_.last());
    pump();
  }
  template <class Body>
  void receive(std::uint64_t from, std::uint64_t term, Body body) {
    node_->receive({.cluster = kCluster,
                    .from = MemberId(from),
                    .to = MemberId(1),
                    .term = Term(term),
                    .body = std::move(body)});
  }

  // A single member becomes leader as soon as its vote is durable.
  void lead_alone() {
    start(voters({1}));
    for (int i = 0; i < 10 && !node_->confirmed_leader(); ++i) pass_and_persist();
    ASSERT_TRUE(node_->confirmed_leader());
    settle();
  }
  // Member 2 votes for this member, and both followers acknowledge its entries.
  void lead_three() {
    start(voters({1, 2, 3}));
    pass(seconds(2));
    const std::uint64_t campaign = node_->term().value() + 1;
    receive(2, campaign, VoteReply{.pre_vote = true, .granted = true});
    pump();
    persist();
    receive(2, node_->term().value(), VoteReply{.pre_vote = false, .granted = true});
    pump();
    ASSERT_EQ(node_->role(), RoleName::kLeader);
    persist();
    acknowledge(2);
    acknowledge(3);
    ASSERT_TRUE(node_->confirmed_leader());
    settle();
  }
  // That member acknowledges all entries and the latest round.
  void acknowledge(std::uint64_t member) {
    AppendReply reply{.accepted = true, .match = {}, .rejected = {}, .hint = {}, .round = {}};
    for (const Message& message : links_.sent) {
      if (message.to != MemberId(member)) continue;
      if (const auto* append = std::get_if<AppendRequest>(&message.body)) {
        reply.match = std::max(reply.match, append->previous.index + append->entries.size());
        reply.round = std::max(reply.round, append->round);
      } else if (const auto* heartbeat = std::get_if<Heartbeat>(&message.body)) {
        reply.round = std::max(reply.round, heartbeat->round);
      }
    }
    if (!reply.match.is_zero()) receive(member, node_->term().value(), reply);
    receive(member, node_->term().value(), HeartbeatReply{.round = reply.round});
    pump();
  }
  void pass_and_persist() {
    pass(milliseconds(1));
    if (!log_.last().is_zero()) persist();
  }
  void settle() {
    links_.sent.clear();
    links_.calls = 0;
    journal_.clear();
  }
  std::size_t position_of(const std::string& step) {
    return static_cast<std::size_t>(std::find(journal_.begin(), journal_.end(), step) -
                                    journal_.begin());
  }

  Journal journal_;
  std::uint64_t log_bytes_kept_ = limits::kLogBytesKept;
  std::size_t unapplied_bytes_max_ = limits::kUnappliedBytesMax;
  LogId applied_before_{};
  FakeLog log_{journal_};
  FakeLinks links_{journal_};
  FakeStateMachine state_machine_{journal_};
  FakeObserver observer_;
  NoSnapshots no_snapshots_;
  SnapshotStore* snapshots_ = &no_snapshots_;
  std::function<Instant()> clock_;
  Instant now_ = kStart;
  std::unique_ptr<Node> node_;
};

Entry entry(std::uint64_t term, std::uint64_t index) {
  return {.id = at(term, index), .type = EntryType::kCommand, .payload = command(index)};
}

// --- When messages may be sent -------------------------------------------------------------------

TEST_F(NodeTest, AppendedEntries_AreAcknowledged_OnlyWhenTheyAreDurable) {
  start(voters({1, 2, 3}));
  receive(
      2, 1,
      AppendRequest{
          .previous = {}, .commit = {}, .round = Round(1), .entries = {entry(1, 1), entry(1, 2)}});
  pump();
  ASSERT_EQ(log_.batches.size(), 1u);
  EXPECT_TRUE(links_.take<AppendReply>().empty());
  pass(milliseconds(1));
  EXPECT_TRUE(links_.take<AppendReply>().empty());
  persist();
  const auto replies = links_.take<AppendReply>();
  ASSERT_EQ(replies.size(), 1u);
  EXPECT_EQ(std::get<AppendReply>(replies[0].body).match, Index(2));
}

TEST_F(NodeTest, Vote_IsSent_OnlyWhenDurable) {
  start(voters({1, 2, 3}));
  receive(2, 1, VoteRequest{.pre_vote = false, .transfer = false, .last = {}});
  pump();
  EXPECT_TRUE(links_.take<VoteReply>().empty());
  ASSERT_EQ(log_.batches.size(), 1u);
  EXPECT_EQ(log_.batches[0].hard_state, (HardState{.term = Term(1), .vote = MemberId(2)}));
  persist();
  EXPECT_EQ(links_.take<VoteReply>().size(), 1u);
}

TEST_F(NodeTest, HeldMessages_AreSentInOrder_WhenTheirTicketIsPersisted) {
  start(voters({1, 2, 3}));
  for (std::uint64_t i = 1; i <= 3; ++i) {
    receive(2, 1,
            AppendRequest{.previous = at(i == 1 ? 0 : 1, i - 1),
                          .commit = {},
                          .round = Round(1),
                          .entries = {entry(1, i)}});
    pump();
  }
  ASSERT_EQ(log_.batches.size(), 3u);
  node_->persisted(log_.batches[1].ticket);
  pump();
  auto replies = links_.take<AppendReply>();
  ASSERT_EQ(replies.size(), 2u);
  EXPECT_EQ(std::get<AppendReply>(replies[0].body).match, Index(1));
  EXPECT_EQ(std::get<AppendReply>(replies[1].body).match, Index(2));
  persist();
  EXPECT_EQ(links_.take<AppendReply>().size(), 1u);
}

TEST_F(NodeTest, ProposalsOfOneTurn_MakeOneBatch_AndOneAppendForEachPeer) {
  lead_three();
  const std::size_t batches = log_.batches.size();
  std::vector<LogId> places;
  for (std::uint64_t i = 0; i < 10; ++i) places.push_back(*node_->propose(command(i)));
  EXPECT_EQ(log_.batches.size(), batches);
  pump();
  ASSERT_EQ(log_.batches.size(), batches + 1);
  EXPECT_EQ(log_.batches.back().append.size(), 10u);
  EXPECT_EQ(log_.batches.back().append.back().id, places.back());
  EXPECT_EQ(links_.calls, 1);
  // Sent even before the local write is submitted (Raft §10.2.1), because replication takes longer.
  const auto appends = links_.take<AppendRequest>();
  ASSERT_EQ(appends.size(), 2u);
  EXPECT_EQ(std::get<AppendRequest>(appends[0].body).entries.size(), 10u);
  EXPECT_LT(position_of("send"), position_of("submit " + std::to_string(log_.last().value())));
}

TEST_F(NodeTest, Entries_AreApplied_OnlyWhenLocallyDurable) {
  lead_three();
  const LogId place = *node_->propose(command(1));
  pump();
  acknowledge(2);
  acknowledge(3);
  EXPECT_LT(node_->applied(), place.index);
  persist();
  EXPECT_EQ(node_->applied(), place.index);
  EXPECT_EQ(state_machine_.applied.back().id, place);
}

// --- Proposals -----------------------------------------------------------------------------------

TEST_F(NodeTest, Proposal_IsRefusedWithoutEffect_OnAFollower) {
  start(voters({1, 2, 3}));
  const auto refused = node_->propose(command(1));
  ASSERT_FALSE(refused.ok());
  EXPECT_EQ(refused.error().code, ErrorCode::kNotLeader);
  EXPECT_EQ(refused.error().outcome, Outcome::kNotApplied);
  pump();
  EXPECT_TRUE(log_.batches.empty());
}

TEST_F(NodeTest, ProposalFromWithinApply_IsSubmittedInTheSamePump) {
  lead_alone();
  bool again = true;
  state_machine_.hook = [&] {
    if (std::exchange(again, false)) {
      EXPECT_TRUE(node_->propose(command(2)).ok());
    }
  };
  ASSERT_TRUE(node_->propose(command(1)).ok());
  pump();
  const std::size_t batches = log_.batches.size();
  persist();
  EXPECT_EQ(log_.batches.size(), batches + 1);
  persist();
  EXPECT_EQ(text(state_machine_.applied.back()), "2");
}

TEST_F(NodeTest, ProposalFromWithinTheObserver_IsAllowed) {
  observer_.hook = [&](const Fact& fact) {
    if (std::holds_alternative<LeadershipConfirmed>(fact)) {
      EXPECT_TRUE(node_->propose(command(7)).ok());
    }
  };
  lead_alone();
  persist();
  EXPECT_EQ(text(state_machine_.applied.back()), "7");
}

// --- Reads ---------------------------------------------------------------------------------------

TEST_F(NodeTest, Read_WaitsForItsOwnRound_OnTheLeader) {
  lead_three();
  int open = 0;
  node_->read_barrier([&](Status status) {
    EXPECT_TRUE(status.ok());
    ++open;
  });
  EXPECT_EQ(open, 0);
  pump();
  EXPECT_EQ(open, 0);
  acknowledge(2);
  EXPECT_EQ(open, 1);
  pass(milliseconds(100));
  acknowledge(2);
  EXPECT_EQ(open, 1);
}

TEST_F(NodeTest, Read_WaitsUntilTheCommitIndexIsApplied) {
  lead_three();
  ASSERT_TRUE(node_->propose(command(1)).ok());
  pump();
  state_machine_.is_busy = true;
  persist();
  acknowledge(2);
  bool open = false;
  node_->read_barrier([&](Status status) { open = status.ok(); });
  pump();
  acknowledge(2);
  EXPECT_FALSE(open);
  state_machine_.is_busy = false;
  pump();
  EXPECT_TRUE(open);
}

TEST_F(NodeTest, Read_DoesNotWaitForTheLeadersLog) {
  lead_three();
  ASSERT_TRUE(node_->propose(command(1)).ok());
  pump();
  acknowledge(2);
  acknowledge(3);
  bool open = false;
  node_->read_barrier([&](Status status) { open = status.ok(); });
  pump();
  acknowledge(2);
  EXPECT_TRUE(open);
}

TEST_F(NodeTest, ThrottledLeader_AppliesWhatItHasCommitted_AndCommitsNoMore) {
  lead_three();
  state_machine_.hook = [this] { state_machine_.is_throttled = true; };
  const auto replicate = [this] {
    LogId last;
    for (int i = 0; i < 200; ++i) last = *node_->propose(command(1));
    pump();
    persist();
    acknowledge(2);
    return last.index;
  };
  const Index committed = replicate();
  const Index held_back = replicate();
  bool open = false;
  node_->read_barrier([&](Status status) { open = status.ok(); });
  pump();
  acknowledge(2);
  EXPECT_TRUE(open);
  EXPECT_EQ(node_->applied(), committed);
  EXPECT_EQ(node_->status().commit, committed);
  state_machine_.is_throttled = false;
  pump();
  EXPECT_EQ(node_->applied(), held_back);
}

TEST_F(NodeTest, ReadsOfOneTurn_ShareOneRound) {
  lead_three();
  int open = 0;
  for (int i = 0; i < 100; ++i) node_->read_barrier([&](Status status) { open += status.ok(); });
  pump();
  EXPECT_EQ(links_.sent.size(), 2u) << "one heartbeat per peer";
  acknowledge(2);
  EXPECT_EQ(open, 100);
}

TEST_F(NodeTest, Reads_AreRefusedOnce_WhenTheLeaderLosesQuorum) {
  lead_three();
  int answers = 0;
  node_->read_barrier([&](Status status) {
    ++answers;
    ASSERT_FALSE(status.ok());
    EXPECT_EQ(status.error().code, ErrorCode::kNotLeader);
  });
  for (int i = 0; i < 100; ++i) pass(milliseconds(50));
  EXPECT_EQ(answers, 1);
  EXPECT_NE(node_->role(), RoleName::kLeader);
}

TEST_F(NodeTest, Read_WithoutALeader_IsRefused) {
  start(voters({1, 2, 3}));
  std::optional<ErrorCode> code;
  node_->read_barrier([&](Status status) { code = status.error().code; });
  for (int i = 0; i < 60 && !code; ++i) pass(milliseconds(50));
  EXPECT_EQ(code, ErrorCode::kNoQuorum);
}

TEST_F(NodeTest, PendingReads_AreCancelled_WhenTheNodeIsDestroyed) {
  lead_three();
  std::vector<ErrorCode> codes;
  const auto note = [&](Status status) { codes.push_back(status.error().code); };
  node_->read_barrier(note);
  pump();
  node_->read_barrier([&, node = node_.get()](Status status) {
    note(status);
    node->read_barrier(note);
  });
  node_.reset();
  EXPECT_EQ(codes, std::vector<ErrorCode>(3, ErrorCode::kCancelled));
}

TEST_F(NodeTest, ReadFromWithinARead_IsServed) {
  lead_alone();
  int open = 0;
  node_->read_barrier([&](Status) {
    ++open;
    node_->read_barrier([&](Status) { ++open; });
  });
  pump();
  pump();
  EXPECT_EQ(open, 2);
}

// --- Applying in slices --------------------------------------------------------------------------

std::vector<Entry> many(std::uint64_t count) {
  std::vector<Entry> entries;
  for (std::uint64_t i = 1; i <= count; ++i) entries.push_back(entry(1, i));
  return entries;
}

TEST_F(NodeTest, ManyCommittedEntries_AreAppliedOverSeveralTurns_EachOnceAndInOrder) {
  constexpr std::uint64_t kCount = 5000;
  start(voters({1, 2, 3}), many(kCount));
  receive(
      2, 2,
      AppendRequest{
          .previous = at(1, kCount), .commit = Index(kCount), .round = Round(1), .entries = {}});
  pump();
  EXPECT_LE(state_machine_.applied.size(), limits::kApplyEntriesMax);
  EXPECT_GT(state_machine_.applied.size(), 0u);
  int turns = 1;
  for (; node_->deadline() <= now_ && turns < 100; ++turns) pump();
  EXPECT_GT(turns, 3);
  ASSERT_EQ(state_machine_.applied.size(), kCount);
  for (std::uint64_t i = 0; i < kCount; ++i) {
    ASSERT_EQ(state_machine_.applied[i].id.index, Index(i + 1));
  }
  EXPECT_EQ(node_->applied(), Index(kCount));
}

TEST_F(NodeTest, Applying_Pauses_WhileTheStateMachineIsBusy) {
  constexpr std::uint64_t kCount = 1000;
  start(voters({1, 2, 3}), many(kCount));
  state_machine_.hook = [this] { state_machine_.is_busy = state_machine_.applied.size() >= 100; };
  receive(
      2, 2,
      AppendRequest{
          .previous = at(1, kCount), .commit = Index(kCount), .round = Round(1), .entries = {}});
  pump();
  const std::size_t before = state_machine_.applied.size();
  EXPECT_GE(before, 100u);
  EXPECT_LE(before, 150u) << "applying must stop in the middle of a slice";
  EXPECT_EQ(node_->applied(), Index(before));
  EXPECT_GT(node_->deadline(), now_) << "there is nothing to be done now";
  pump();
  EXPECT_EQ(state_machine_.applied.size(), before);
  state_machine_.is_busy = false;
  state_machine_.hook = nullptr;
  EXPECT_LE(node_->deadline(), now_);
  for (int turns = 0; node_->deadline() <= now_ && turns < 100; ++turns) pump();
  ASSERT_EQ(state_machine_.applied.size(), kCount);
  for (std::uint64_t i = 0; i < kCount; ++i) {
    ASSERT_EQ(state_machine_.applied[i].id.index, Index(i + 1));
  }
}

TEST_F(NodeTest, ThrottledFollower_AppliesNothing) {
  start(voters({1, 2, 3}), many(1));
  state_machine_.is_throttled = true;
  receive(2, 2,
          AppendRequest{.previous = at(1, 1), .commit = Index(1), .round = {}, .entries = {}});
  pump();
  EXPECT_TRUE(state_machine_.applied.empty());
}

// The leader sends no entries until it gets this report, and may need this member for a majority.
TEST_F(NodeTest, Follower_NotifiesTheLeaderAtOnce_WhenItsStateCatchesUp) {
  constexpr std::uint64_t kCount = 1000;
  unapplied_bytes_max_ = 1;
  start(voters({1, 2, 3}), many(kCount));
  state_machine_.is_busy = true;
  receive(2, 2,
          AppendRequest{
              .previous = at(1, kCount), .commit = Index(kCount), .round = {}, .entries = {}});
  pump();
  const auto told = [this] {
    std::vector<bool> lags;
    for (const Message& reply : links_.take<HeartbeatReply>()) {
      lags.push_back(std::get<HeartbeatReply>(reply.body).lags);
    }
    return lags;
  };
  EXPECT_EQ(told(), std::vector<bool>{true});
  state_machine_.is_busy = false;
  for (int turns = 0; node_->deadline() <= now_ && turns < 100; ++turns) pump();
  ASSERT_EQ(node_->applied(), Index(kCount));
  EXPECT_EQ(told(), std::vector<bool>{false});
}

TEST_F(NodeTest, Applying_Yields_WhenItsTimeLimitIsReached) {
  clock_ = [this] { return now_; };
  start(voters({1, 2, 3}), many(1000));
  state_machine_.hook = [this] { now_ += microseconds(200); };
  receive(2, 2,
          AppendRequest{
              .previous = at(1, 1000), .commit = Index(1000), .round = Round(1), .entries = {}});
  const auto applying = std::count_if(journal_.begin(), journal_.end(),
                                      [](const auto& step) { return step.starts_with("apply"); });
  EXPECT_EQ(applying, 0);
  pump();
  EXPECT_EQ(std::count_if(journal_.begin(), journal_.end(),
                          [](const auto& step) { return step.starts_with("apply"); }),
            2);
}

TEST_F(NodeTest, Applying_GetsAsMuchTime_AsTheRestOfTheTurnTook) {
  clock_ = [this] { return now_; };
  start(voters({1, 2, 3}), many(1000));
  state_machine_.hook = [this] { now_ += microseconds(200); };
  receive(2, 2, AppendRequest{.previous = at(1, 1000), .commit = Index(1000), .round = Round(1)});
  node_->pump(std::exchange(now_, now_ + milliseconds(2)));
  EXPECT_EQ(
      std::ranges::count_if(journal_, [](const auto& step) { return step.starts_with("apply"); }),
      10);
}

TEST_F(NodeTest, ProcessPause_IsNotMistakenForLeaderSilence) {
  clock_ = [this] { return now_; };
  start(voters({1, 2, 3}));
  receive(2, 1, Heartbeat{.commit = {}, .round = Round(1), .held_by_all = {}});
  pump();
  now_ += seconds(10);  // the process is paused while heartbeats queue up
  receive(2, 1, Heartbeat{.commit = {}, .round = Round(2), .held_by_all = {}});
  pump();
  EXPECT_EQ(node_->leader(), MemberId(2));
  EXPECT_TRUE(links_.take<VoteRequest>().empty());
}

TEST_F(NodeTest, Follower_DoesNotCampaign_BeforeItHasReadWhatArrivedInALongTurn) {
  clock_ = [this] { return now_; };
  start(voters({1, 2, 3}));
  receive(2, 1, Heartbeat{.commit = {}, .round = Round(1), .held_by_all = {}});
  pump();
  persist();
  const Instant turn_began = std::exchange(now_, now_ + seconds(2));
  ASSERT_FALSE(node_->propose(command(1)).ok());
  node_->pump(turn_began);
  EXPECT_TRUE(links_.take<VoteRequest>().empty());
  ASSERT_LE(node_->deadline(), now_);
  pump();  // nothing had arrived
  EXPECT_EQ(links_.take<VoteRequest>().size(), 2u);
}

TEST_F(NodeTest, Leader_DoesNotStepDown_BeforeItHasReadWhatArrivedInALongTurn) {
  clock_ = [this] { return now_; };
  lead_three();
  const auto long_turn = [this] {
    const Instant began = std::exchange(now_, now_ + CoreOptions{}.election_timeout_min * 2 / 3);
    ASSERT_TRUE(node_->propose(command(1)).ok());
    node_->pump(began);
  };
  long_turn();  // sends heartbeats at its end, which are answered during the next
  long_turn();
  ASSERT_EQ(node_->role(), RoleName::kLeader);
  long_turn();  // no answer had arrived
  EXPECT_EQ(node_->role(), RoleName::kFollower);
}

TEST_F(NodeTest, Leader_ReportsItsStepDown_InATurnWithoutEventsOrTimers) {
  clock_ = [this] { return now_; };
  lead_three();
  now_ += CoreOptions{}.election_timeout_min;
  node_->pump(now_ - milliseconds(1));
  ASSERT_EQ(node_->role(), RoleName::kLeader);
  observer_.facts.clear();
  pump();
  ASSERT_EQ(node_->role(), RoleName::kFollower);
  ASSERT_FALSE(observer_.facts.empty());
  EXPECT_TRUE(std::holds_alternative<SteppedDown>(observer_.facts.front()));
}

// Any step runs the core's timers that are due. Their output must not wait for the next step.
TEST_F(NodeTest, TimerOutput_IsExecuted_WhenARefusedProposalRunsTheTimers) {
  clock_ = [this] { return now_; };
  lead_three();
  ASSERT_TRUE(node_->transfer_leadership(MemberId(2)).ok());
  pump();
  settle();
  now_ = node_->deadline();
  ASSERT_EQ(node_->propose(command(1)).error().code, ErrorCode::kNotLeader);
  pump();
  EXPECT_EQ(links_.take<Heartbeat>().size(), 2u);
}

TEST_F(NodeTest, TimerOutput_IsExecuted_WhenApplyingRunsTheTimers) {
  clock_ = [this] { return now_; };
  lead_three();
  const auto place = node_->propose(command(1));
  ASSERT_TRUE(place.ok());
  pump();
  persist();
  ASSERT_TRUE(links_.take<Heartbeat>().empty());
  state_machine_.hook = [this] { now_ += CoreOptions{}.heartbeat_interval; };
  acknowledge(2);
  ASSERT_EQ(node_->applied(), place->index);
  const std::vector<Message> heartbeats = links_.take<Heartbeat>();
  EXPECT_TRUE(std::any_of(heartbeats.begin(), heartbeats.end(), [](const Message& message) {
    return message.to == MemberId(3);  // it gets no commit index update
  }));
}

// --- Log retention ----------

TEST_F(NodeTest, Log_IsCutAfterACheckpoint_AsFarAsEveryMemberHasIt) {
  const std::uint64_t count = limits::kLogEntriesKept + 1000;
  start(voters({1, 2, 3}), many(count));
  receive(2, 2,
          AppendRequest{
              .previous = at(1, count), .commit = Index(count), .round = Round(1), .entries = {}});
  pump();
  persist();
  while (node_->deadline() <= now_) pump();
  ASSERT_EQ(node_->applied(), Index(count));

  node_->flushed(at(1, count));
  EXPECT_TRUE(log_.cuts.empty());  // member 3's progress is unknown
  receive(2, 2, Heartbeat{.commit = Index(count), .round = Round(2), .held_by_all = Index(count)});
  pump();
  node_->flushed(at(1, count - 500));  // an older checkpoint changes nothing
  ASSERT_EQ(log_.cuts.size(), 1u);
  EXPECT_EQ(log_.cuts[0], Index(1000));
  node_->flushed(at(1, count));
  EXPECT_EQ(log_.cuts.size(), 1u);  // one at a time
  node_->log_cut(Index(900));
  node_->flushed(at(1, count));
  EXPECT_EQ(log_.cuts.size(), 1u);  // and never the same cut twice
}

class LogOfALeader : public NodeTest {
 protected:
  // Writes enough entries to exceed the retained tail, checkpoints, and cuts.
  void lead_with_a_cut_log() {
    lead_three();
    write(limits::kLogEntriesKept + 1000, 1);
    flush();
    ASSERT_EQ(log_.cuts.size(), 1u);
    node_->log_cut(log_.cuts[0].next());
  }
  void write(std::size_t count, std::size_t bytes) {
    for (std::size_t i = 0; i < count; ++i) {
      ASSERT_TRUE(node_->propose(Bytes::copy_of(std::string(bytes, 'x'))).ok());
    }
    pump();
    persist();
    acknowledge(2);
    acknowledge(3);
    while (node_->deadline() <= now_) pump();
    pass(CoreOptions{}.heartbeat_interval);  // the leader updates held_by_all
  }
  void write_mebibytes(int count) {
    for (int i = 0; i < count; ++i) write(1, limits::kMiB);
  }
  void flush() { node_->flushed(at(node_->term().value(), node_->applied().value())); }
  void add_learner() {
    Configuration with_learner = voters({1, 2, 3});
    with_learner.learners = {MemberId(4)};
    ASSERT_TRUE(node_->change_configuration(with_learner).ok());
    pump();
  }
};

// A new member needs the log after its snapshot, even if all other members already have it.
TEST_F(LogOfALeader, IsRetained_WhenAnAddedMemberLacksIt) {
  lead_with_a_cut_log();
  add_learner();
  write_mebibytes(20);
  ASSERT_GT(20 * limits::kMiB, limits::kLogTailBytesMax);
  flush();
  EXPECT_EQ(log_.cuts.size(), 1u);
}

// A learner has installed a snapshot, and many times the retention limit was written meanwhile.
class LogAfterASnapshot : public LogOfALeader {
 protected:
  void SetUp() override {
    snapshots_ = &store_;
    log_bytes_kept_ = 2 * limits::kMiB;
    lead_with_a_cut_log();
    write_mebibytes(10);  // entries that are still in memory need no snapshot
    settle();
    add_learner();
    const auto appends = links_.take<AppendRequest>();
    const auto probe = std::ranges::find(appends, MemberId(4), &Message::to);
    ASSERT_NE(probe, appends.end());
    receive(4, node_->term().value(),
            AppendReply{.rejected = std::get<AppendRequest>(probe->body).previous.index});
    pump();
    last_ = node_->applied();
    store_.snapshot = std::make_shared<FakeSnapshot>(later_, LogId{node_->term(), last_}, 1);
    later_.run();
    ASSERT_GT(store_.snapshot.use_count(), 1) << "a sender holds the snapshot";
    write_mebibytes(20);
    ASSERT_EQ(cut(), last_);
    learner_has(last_);
    later_.run();
    ASSERT_EQ(store_.snapshot.use_count(), 1) << "the transfer has finished";
    ASSERT_EQ(cut(), last_);
  }
  void learner_has(Index match) {
    receive(4, node_->term().value(), AppendReply{.accepted = true, .match = match});
    pump();
  }
  void write_for(Duration time) {
    for (const Instant end = now_ + time; now_ < end;) write(1, 1);
  }
  // Checkpoints, and returns how far the log is cut.
  Index cut() {
    flush();
    node_->log_cut(log_.cuts.back().next());
    return log_.cuts.back();
  }

  Later later_;
  FakeStore store_{later_};
  Index last_;
};

TEST_F(LogAfterASnapshot, IsRetained_OnlyWhileTheReceiverMakesProgress) {
  for (const Index match : {last_.next(), last_.next().next()}) {
    write_for(seconds(20));
    learner_has(match);
    EXPECT_LE(cut(), match);
  }
  write_for(seconds(31));
  EXPECT_GT(cut() - last_, 15u);
}

TEST_F(LogAfterASnapshot, IsCut_WhenTheDiskHasNoRoom) {
  store_.room = make_error(ErrorCode::kStorageFull, "no room");
  EXPECT_GT(cut() - last_, 15u);
}

TEST_F(LogAfterASnapshot, RequestedSnapshot_IsReleasedWhenRefused_AndReopenedAfterAPause) {
  const LogId newest{node_->term(), node_->applied()};
  store_.snapshot = std::make_shared<FakeSnapshot>(later_, newest, 1);
  const auto is_open_after = [&](std::uint64_t peer, SnapshotReply reply) {
    receive(peer, node_->term().value(), reply);
    for (int turn = 0; turn < 3; ++turn) {
      pump();
      later_.run();
    }
    return store_.snapshot.use_count() > 1;
  };
  EXPECT_FALSE(is_open_after(2, {})) << "this member lacks nothing";
  EXPECT_TRUE(is_open_after(4, {}));
  learner_has(last_);
  EXPECT_TRUE(is_open_after(2, {})) << "the reply to an earlier probe has ended it";
  EXPECT_FALSE(is_open_after(4, {.last = store_.snapshot->last(), .id = store_.snapshot->id()}));
  write_for(seconds(1));
  EXPECT_FALSE(is_open_after(4, {}));
  write_for(seconds(2));
  EXPECT_TRUE(is_open_after(4, {}));
}

TEST_F(NodeTest, Log_IsNotCut_WhenRetentionIsUnlimited) {
  log_bytes_kept_ = std::uint64_t{1} << 62;
  applied_before_ = at(1, 100);
  start(voters({1, 2, 3}), {});
  node_->flushed(at(1, 100));
  EXPECT_TRUE(log_.cuts.empty());
}

}  // namespace
}  // namespace coord::raft::testing
