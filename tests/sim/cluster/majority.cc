#include "tests/sim/cluster/majority.h"

#include <fmt/ranges.h>

#include <algorithm>

#include "tests/sim/cluster/ailments.h"
#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

constexpr Duration kOutageMax = seconds(5);
constexpr std::size_t kChangesPerFaultMax = 2;
constexpr Duration kSlowLogCuredAfter = seconds(30);
constexpr Host kClients = 3;

class MajorityWorld final {
 public:
  MajorityWorld(Simulation& simulation, const std::filesystem::path& directory)
      : simulation_(simulation), rng_(simulation.nemesis_rng) {
    const Host size = rng_.chance(1, 3) ? 5 : 3;
    const Host favourite = static_cast<Host>(rng_.below(2 * size));  // often none
    network_.delay_mean = microseconds(50 << rng_.below(6));
    for (Host host = 1; host <= size; ++host) {
      Member::Options options;
      options.host = host;
      options.initial_members = size;
      options.directory = directory;
      options.config.leader_priority = host == favourite ? 1 : 0;
      options.shares.checkpoint_bytes = 32 * limits::kKiB;
      options.shares.segment_bytes = 64 * limits::kKiB;
      options.shares.log_bytes_kept = options.shares.log_tail_bytes = 64 * limits::kKiB;
      members_.push_back(std::make_unique<Member>(simulation_, network_, truth_, options));
      members_.back()->turn_observers.emplace_back(
          [this](const Member& member) { note_leader(member); });
    }
  }

  void run() {
    for (const auto& member : members_) member->start();
    run_for(seconds(7));  // the favourite takes over
    for (Host client = 0; client < kClients; ++client) add_client(kFirstClient + client);
    run_for(seconds(1) + up_to(rng_, seconds(3)));
    if (holders_ != kClients) violated("the healthy cluster does not grant the locks");
    changes_ = 0;
    switch (simulation_.plan.seed % 10) {
      case 0:
        return slow_down_all();
      case 5:
        return slow_down_leader();
      default:
        return sicken_minority();
    }
  }

 private:
  // Most patients lead. Odd seeds give each patient one ailment, and even seeds up to three.
  void sicken_minority() {
    const std::size_t patients = members_.size() == 5 ? rng_.between(1, 2) : 1;
    outage_max_ = kOutageMax * static_cast<int>(patients);  // a call may meet one after the other
    std::vector<Member*> sick;
    while (sick.size() < patients) {
      Member* member = rng_.chance(3, 4) ? &leader() : members_[rng_.below(members_.size())].get();
      if (std::ranges::count(sick, member) > 0) continue;
      sick.push_back(member);
      for (auto count = simulation_.plan.seed % 2 == 1 ? 1 : rng_.between(1, 3); count-- > 0;) {
        sicken(*member, all_ailments()[rng_.below(all_ailments().size())]);
        if (rng_.chance(1, 2)) run_for(up_to(rng_, seconds(8)));
      }
    }
    run_for(simulation_.plan.with_faults);
    if (changes_ > kChangesPerFaultMax * faults_.size()) {
      violated("the leader changes {} times; {}", changes_, described());
    }
    for (const auto& member : members_) {
      if (std::ranges::count(sick, member.get()) == 0) expect_true_times(*member);
    }
  }

  void sicken(Member& member, const Ailment& ailment) {
    Patient patient{simulation_, network_, member, {}};
    for (const auto& other : members_) {
      if (other.get() != &member) patient.others.push_back(other->host());
    }
    const Prng rng = rng_.split();
    if (!simulation_.plan.troubles.has(++simulation_.troubles)) return;
    faults_.push_back(fmt::format("{} has {}", Member::name(member.host()), ailment.name));
    simulation_.log_event("trouble {}: {}", simulation_.troubles, faults_.back());
    ailment.inflict(patient, rng);
  }

  void slow_down_leader() {
    if (rng_.chance(1, 2)) {
      faults_.emplace_back("the leader's syncs take 300 ms");
      leader().log_disk().extra = milliseconds(300);
    } else {
      faults_.emplace_back("every fourth sync of the leader takes 900 ms");
      leader().log_disk().stutter = milliseconds(900);
    }
    run_for(kSlowLogCuredAfter);
    slowest_ = {};
    run_for(seconds(20));
    if (slowest_ > milliseconds(150) || changes_ != 1) {
      violated("calls take {} ms, after {} changes of leader; {}", slowest_ / milliseconds(1),
               changes_, described());
    }
  }

  // Without a healthy majority, nothing is promised but a steady leader that commits.
  void slow_down_all() {
    const Duration sync = between(rng_, milliseconds(100), milliseconds(1500));
    const bool stutters = rng_.chance(1, 3);
    faults_.push_back(fmt::format("{} syncs take {} ms", stutters ? "a quarter of all" : "all",
                                  sync / milliseconds(1)));
    has_majority_ = false;
    for (const auto& member : members_)
      (stutters ? member->log_disk().stutter : member->log_disk().extra) = sync;
    run_for(seconds(40));
    if (changes_ > 0) violated("the leader changes; {}", described());
    Member& old = leader();
    old.end(rng_.chance(1, 2) ? Disk::End::kKilled : Disk::End::kPowerCut);
    // The others' disks need not be equal, as long as a majority needs a slow one.
    if (rng_.chance(1, 3)) members_[old.host() % members_.size()]->log_disk().extra = {};
    const auto has_committed = [this, revision = truth_.newest()] {
      return changes_ > 0 && truth_.newest() > revision + kClients;
    };
    if (!simulation_.run_until(simulation_.now() + seconds(30), has_committed)) {
      violated("no new leader commits; {}", described());
    }
  }

  void add_client(Host host) {
    ClientOptions options;
    options.endpoints.clear();
    for (const auto& member : members_) {
      options.endpoints.push_back(Member::client_address(member->host()));
    }
    clients_.push_back(std::make_unique<ClientHost>(
        ClientHost::Context{simulation_, network_, truth_, checker_, holder_checker_}, host,
        std::move(options)));
    clients_.back()->begin(work_under_lock(*clients_.back()));
  }

  rpc::Task<void> work_under_lock(ClientHost& host) {
    const std::string name = fmt::format("c{}", host.host());
    const auto lock = co_await answer<Result<Lock>>(
        [&](auto handler) { host.client().async_lock(name, {}, std::move(handler)); });
    holders_ += lock.ok() ? 1 : 0;
    for (int step = 0; lock.ok(); ++step) {
      co_await host.timer().afterDelay(to_kj(up_to(host.rng(), milliseconds(400))));
      const Instant began = simulation_.now();
      for (bool done = false; !done;) {
        const Status status = co_await call(host, name, step);
        done = status.ok();
        const Duration took = simulation_.now() - began;
        slowest_ = std::max(slowest_, took);
        if (has_majority_ && (took > outage_max_ || !lock->held())) {
          simulation_.fail("client {} {} after {} ms{}; {}", host.host(),
                           lock->held() ? "is not served" : "has lost its lock",
                           took / milliseconds(1), done ? "" : ": " + status.error().message,
                           described());
        }
        if (!done) co_await host.timer().afterDelay(50 * kj::MILLISECONDS);
      }
    }
  }

  static rpc::Task<Status> call(ClientHost& host, std::string key, int step) {
    if (step % 4 == 3) {
      const auto read = co_await answer<Result<GetResult>>(
          [&](auto handler) { host.client().async_get(key, {}, std::move(handler)); });
      co_return read.ok() ? Status() : Status(read.error());
    }
    const auto written = co_await answer<Result<PutResult>>([&](auto handler) {
      host.client().async_put(key, std::string(step % 4 == 0 ? 3000 : 1000, 'v'), {},
                              std::move(handler));
    });
    co_return written.ok() ? Status() : Status(written.error());
  }

  void expect_true_times(const Member& member) const {
    const service::State& state = member.server().state();
    const auto dated = state.revision_at(Member::wall_ms(simulation_.now() + seconds(6)));
    if (!dated.ok() || *dated != state.revision_at(UINT64_MAX).value()) {
      violated("changes have times in the future; {}", described());
    }
  }

  void note_leader(const Member& member) {
    const raft::Node& node = member.server().node();
    if (!node.confirmed_leader() || node.term() <= term_) return;
    term_ = node.term();
    simulation_.log_event("{} leads in term {}", Member::name(member.host()), term_);
    if (std::exchange(leader_, member.host()) != member.host()) ++changes_;
  }

  Member& leader() { return *members_.at(leader_ - 1); }
  void run_for(Duration time) { simulation_.run_until(simulation_.now() + time); }
  std::string described() const {
    return fmt::format("of {} members, {}", members_.size(), fmt::join(faults_, ", "));
  }

  Simulation& simulation_;
  Prng& rng_;
  Network network_{simulation_};
  Truth truth_{simulation_};
  Checker checker_{simulation_, truth_};
  HolderChecker holder_checker_{simulation_, truth_};
  std::vector<std::unique_ptr<Member>> members_;
  std::vector<std::unique_ptr<ClientHost>> clients_;
  std::vector<std::string> faults_;
  Duration outage_max_ = kOutageMax;
  bool has_majority_ = true;
  Host holders_ = 0;
  Term term_;  // these two of the last leader that has committed
  Host leader_ = 0;
  std::size_t changes_ = 0;
  Duration slowest_{0};  // of the clients' calls
};

}  // namespace

void judge_majority(Simulation& simulation, const std::filesystem::path& directory) {
  MajorityWorld(simulation, directory).run();
}

}  // namespace coord::sim::cluster
