#include "service/server/applicant.h"

#include <fcntl.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "raft/base/hash.h"
#include "raft/storage/files.h"
#include "service/backup/etcd_snapshot/reader.h"
#include "service/backup/restore.h"
#include "service/directory/member_files.h"
#include "service/etcd/gateway/gateway.h"
#include "service/etcd/grpc/server.h"
#include "service/membership/applicant_step.h"
#include "service/membership/first_start.h"
#include "service/membership/problem_log.h"
#include "service/membership/roster.h"
#include "service/metrics/exposition.h"
#include "service/server/absent_service.h"
#include "service/settings/initial_cluster.h"
#include "service/settings/settings_file.h"
#include "service/state/restored.h"

namespace coord::service {

namespace {

constexpr milliseconds kApplyInterval{250};
// Longer than the pause between two attempts of a cluster to dial a member.
constexpr seconds kClaimLifetime{5};
constexpr seconds kBackupRetryDelay{5};
// Files that are being copied in must stay the same for this long before they are opened.
constexpr seconds kCopyPause{2};

Result<BackupSource> open_backup_file(const std::filesystem::path& given) {
  const std::filesystem::path path = etcd::find_database(given);
  FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.valid() && etcd::is_snapshot(file))
    return etcd::open_snapshot(std::move(file), path.string());
  return backup_in(std::move(file), path);
}

Result<std::uint64_t> id_of(const Result<BackupSummary>& backup) {
  if (!backup) return backup.error();
  return backup->label.id;
}

// Without these, no alert would fire while all members wait.
std::string leaderless_metrics() {
  metrics::Exposition out;
  out.gauge("coord_is_leader", "1 if this member leads.", false);
  out.gauge("coord_has_leader", "1 if this member knows a leader.", false);
  return out.text();
}

kj::Own<kj::ConnectionReceiver> borrow(kj::ConnectionReceiver* receiver) {
  return {receiver, kj::NullDisposer::instance};
}

}  // namespace

class Applicant::Impl {
 public:
  Impl(MemberEnvironment environment, const ServerConfig& config, Parts parts)
      : environment_(std::move(environment)),
        config_(config),
        parts_(std::move(parts)),
        tls_(parts_.tls != nullptr ? parts_.tls
                                   : std::shared_ptr<MemberTls>(*MemberTls::load(
                                         config, environment_.network, environment_.now))),
        watch_(config.cluster_file, config.cluster_text),
        facts_{.name = config.name, .file = watch_.file()} {}

  rpc::Task<Status> run() {
    if (Status status = inspect_directory(); !status.ok()) co_return status;
    // The check also fails if the directory has just been moved, which is no reason to exit.
    const Status erasable = data_->check_reset();
    if (!erasable.ok() && data_->check_unchanged(stamp_).ok()) co_return erasable;
    listen();
    // A cluster that knows this address dials it by then. A founder could no longer join it.
    const Instant listened_at =
        environment_.now() + listening_time(config_.advertise_peer, config_.election);
    for (;;) {
      const Status settings = reread();
      if (settings.ok()) {
        co_await ask_members();
      }
      if (!erasable.ok() || !data_->check_unchanged(stamp_).ok()) {
        co_return co_await await_whole_directory();
      }
      // Only now: a restart would take a directory that was moved away for a blank one.
      if (!settings.ok()) co_return settings;
      facts_.file_is_changing = watch_.is_changing();
      facts_.wall_ms = environment_.wall_ms();
      if (environment_.now() >= dialled_at_ + kClaimLifetime) facts_.dialled_by.clear();
      const ApplicantStep step = next_step(facts_);
      offers_ = step.kind == Kind::kOffer || step.kind == Kind::kFound;
      if (step.kind == Kind::kFound || step.kind == Kind::kJoin) {
        const Status taken = co_await take_place(step);
        const bool has_changed = !taken.ok() && taken.error().code == ErrorCode::kCancelled;
        if (has_changed || !data_->check_in_place().ok()) continue;
        co_return taken;
      }
      if (step.kind == Kind::kPrepare && environment_.now() >= listened_at) {
        co_await prepare();
        continue;
      }
      problem_.set(environment_.now(), step.text);
      co_await environment_.timer.afterDelay(to_kj(kApplyInterval));
    }
  }

 private:
  using Kind = ApplicantStep::Kind;

  // Fails before the cluster gives up a member for one that could not take its place.
  Status inspect_directory() {
    auto locked = DataDirectory::lock(config_.data_dir);
    if (!locked) return locked.error();
    data_.emplace(std::move(*locked));
    stamp_ = parts_.stamp ? *parts_.stamp : stamp_member_files(data_->path());
    const auto files = find_member_files(data_->path());
    if (!files) return files.error();
    const auto identity = DataDirectory::read_identity(data_->path());
    const auto founding = DataDirectory::read_founding(data_->path());
    const auto plan = data_->rebuild_plan();
    // An interrupted erasure has given up the data already.
    const bool is_given_up = plan.ok() && plan->has_value();
    const bool has_files =
        data_->has_participated() || std::ranges::any_of(files->data, [](const auto& path) {
          std::error_code error;
          return !std::filesystem::is_directory(path, error);
        });
    if (identity.ok() && *identity && (*identity)->name != config_.name && !is_given_up) {
      return make_error(ErrorCode::kWrongMember,
                        "the data directory {} is not erased, because it belongs to the member "
                        "'{}', and this is '{}': check --name and --data-dir",
                        data_->path().string(), (*identity)->name, config_.name);
    }
    facts_.is_blank = identity.ok() && !*identity && (is_given_up || !has_files);
    if (identity.ok() && *identity && founding.ok()) {
      if (data_->has_participated() && !is_given_up)
        facts_.holds = cluster_of(**identity, *founding);
    } else if (!facts_.is_blank && !is_given_up && !config_.rebuild) {
      return make_error(ErrorCode::kCorrupt,
                        "the data in {} is not erased, because its cluster is unknown: {}. If that "
                        "file was moved or changed, put it back",
                        data_->path().string(),
                        parts_.unusable ? parts_.unusable->message : "there is no identity file");
    }
    const bool is_damaged =
        parts_.unusable && parts_.unusable->code == ErrorCode::kCorrupt && !config_.rebuild;
    spdlog::log(is_damaged ? spdlog::level::err : spdlog::level::info,
                "coordd {}: waiting on {} for a place in the cluster of {}, because {}",
                version_text(), config_.listen_peer, config_.cluster_file.string(),
                parts_.unusable ? parts_.unusable->message : "the data directory is empty");
    return {};
  }

  // A volume was mounted, or files were put back or deleted. The next start judges them.
  rpc::Task<Status> await_whole_directory() {
    // Data that was moved away must not make room for an empty cluster.
    const bool had_data = !facts_.is_blank;
    offers_ = facts_.is_blank = false;
    spdlog::warn("{} has changed: this member starts again with what is there{}",
                 data_->path().string(),
                 had_data ? ". To begin with an empty directory, restart it" : "");
    problem_.set(environment_.now(), "its data directory is changing");
    do {
      stamp_ = stamp_member_files(data_->path());
      co_await environment_.timer.afterDelay(to_kj(kCopyPause));
    } while (stamp_member_files(data_->path()) != stamp_ || (had_data && stamp_.empty()));
    co_return make_error(ErrorCode::kCancelled, "the data directory has changed");
  }

  Status reread() {
    if (!watch_.poll(environment_.now())) return {};
    const ClusterFile before = std::exchange(facts_.file, watch_.file());
    const ClusterFile& file = facts_.file;
    facts_.founds = {};
    const auto own = file.members.find(config_.name);
    const bool has_moved = own != file.members.end() && own->second != config_.advertise_peer;
    if (!has_moved && file.first_admin == before.first_admin &&
        file.first_admin_password_file == before.first_admin_password_file) {
      return {};
    }
    return make_error(ErrorCode::kCancelled, "the cluster file has new settings for this member");
  }

  rpc::Task<void> ask_members() {
    std::set<std::string> addresses;
    if (facts_.file.members.contains(config_.name)) {
      for (const auto& [name, address] : facts_.file.members) addresses.insert(address);
      // The leader need not be listed.
      for (const auto& [address, found] : facts_.found) {
        if (!found.ok() || !rpc::check_address(found->enrolment.leader_address).ok()) continue;
        addresses.insert(found->enrolment.leader_address);
      }
      addresses.erase(facts_.file.members.at(config_.name));
    }
    facts_.found =
        co_await identify_all(tls_->peer_network(), environment_.timer, std::move(addresses));
  }

  // Computes the origin (first_start.h), which covers all that founders must have in common.
  rpc::Task<void> prepare() {
    const ClusterFile& file = facts_.file;
    config_.initial_cluster = file.voters();
    std::uint64_t origin = config_.cluster_id().value();
    if (!file.restore_from.empty()) {
      const Status verified = co_await in_background([this] {
        const auto path = backup_file();
        const auto id = path.ok() ? parts_.storage.verify_backup(*path) : path.error();
        if (id.ok()) backup_ = *id;
        return id.ok() ? Status() : Status(id.error());
      });
      if (!verified.ok()) {
        problem_.set(environment_.now(), "restore-from is unusable: " + verified.error().message);
        co_await environment_.timer.afterDelay(to_kj(kBackupRetryDelay));
        co_return;
      }
      origin =
          hash64(fmt::format("{} {} {} {}", origin, backup_, file.restore_attempt, kRestoreLevel));
    }
    facts_.founds = file.voters().size() == 1 ? random_id<ClusterId>()
                                              : ClusterId(std::max<std::uint64_t>(origin, 1));
  }

  rpc::Task<Status> take_place(ApplicantStep step) {
    Identity identity{.cluster = step.cluster,
                      .member = random_id<MemberId>(),
                      .name = config_.name,
                      .incarnation = random_id<Incarnation>()};
    const bool restores = step.kind == Kind::kFound && !facts_.file.restore_from.empty();
    if (step.kind == Kind::kFound) {
      identity.cluster = facts_.founds;
      identity.member = config_.member_id(config_.name);
      for (const auto& [name, address] : facts_.file.voters()) {
        identity.add_initial(config_.member_id(name), name, address);
      }
      spdlog::info("founding a cluster {}, because all listed members are blank",
                   restores ? "from " + facts_.file.restore_from.string() : "without data");
      if (restores) {
        spdlog::warn(
            "the locks that were granted after the backup are free at once: their holders must "
            "have stopped");
      }
    } else {
      spdlog::info("joining the cluster {:016x} as a new member{}", step.cluster.value(),
                   facts_.is_blank ? "" : ", and erasing the old data");
    }
    problem_.set(environment_.now(), "this member prepares its data directory");
    co_return co_await in_background([this, identity, restores]() -> Status {
      if (const Status same = data_->check_unchanged(stamp_); !same.ok()) {
        return make_error(ErrorCode::kCancelled, "{}", same.error().message);
      }
      const RebuildPlan plan{.member = identity.member, .learner = false, .others = {}};
      const Status status = data_->reset_for_rebuild(identity, plan, [this, restores] {
        parts_.storage.erase();
        return restores ? restore() : Status();
      });
      return status.ok() ? data_->end_rebuild() : status;
    });
  }

  // On the worker thread.
  Result<std::filesystem::path> backup_file() const {
    return find_input(facts_.file.restore_from, config_.cluster_file);
  }

  // On the worker thread.
  Status restore() const {
    const auto path = backup_file();
    if (!path.ok()) return path.error();
    const auto id =
        parts_.storage.restore(*path, facts_.file.restore_attempt, data_->anchored(data_->state()));
    if (id.ok() && *id == backup_) return {};
    return make_error(ErrorCode::kIo, "cannot restore {}: {}", facts_.file.restore_from.string(),
                      id.ok() ? "it was replaced meanwhile" : id.error().message);
  }

  kj::Promise<Status> in_background(std::function<Status()> job) {
    auto done = kj::newPromiseAndFulfiller<Status>();
    job_done_ = kj::mv(done.fulfiller);
    worker_.run(std::move(job), [this](Status status) { job_done_->fulfill(std::move(status)); });
    return kj::mv(done.promise);
  }

  template <class Id>
  Id random_id() const {
    return Id(std::max<std::uint64_t>(environment_.random() >> 1, 1));
  }

  // --- The ports ---------------------------------------------------------------------------------

  void listen() {
    const auto keep = [this](kj::Promise<void> listening) {
      listeners_.push_back(listening.eagerlyEvaluate(nullptr));
    };
    keep(transport_.listen(borrow(parts_.peers)));
    keep(clients_.listen(borrow(parts_.clients)));
    for (ExtraPort& port : parts_.extra_ports) {
      keep(clients_.listen(borrow(port.receiver.get()), port.use));
    }
  }

  Error refusal() const {
    return make_error(ErrorCode::kNoQuorum, "{} is not in a cluster yet{}{}", config_.name,
                      problem_.text().empty() ? "" : ": ", problem_.text());
  }

  http::Dependencies http_dependencies() {
    return {.endpoint = endpoint_,
            .metrics = [](const http::PrefixFilter&) { return leaderless_metrics(); },
            .readiness = [this]() -> kj::Promise<std::vector<http::Check>> {
              return std::vector<http::Check>{{.name = "member", .status = refusal()}};
            },
            .extension =
                [this](const ClientPeer& peer) {
                  return etcd::make_gateway(etcd_.shared(), peer,
                                            [] { return std::vector<schema::Alarm::Kind>(); });
                },
            .certificate_hosts = [this] { return tls_->client_hosts(); }};
  }

  // Without a cluster id, so that every handshake is refused.
  raft::TransportOptions transport_options() {
    raft::TransportOptions options;
    options.connections_max = limits_.members;
    options.tls = tls_->for_peer_port();
    return options;
  }

  raft::Transport::Handlers transport_handlers() {
    raft::Transport::Handlers handlers;
    handlers.identify = [this, id = random_id<MemberId>()] {
      facts_.was_asked = true;
      raft::Identification self;
      self.member = id;
      self.name = config_.name;
      self.empty = facts_.is_blank;
      self.version = version_text();
      self.initial_cluster = encode_list(facts_.file);
      self.feature_level = kFeatureLevel;
      self.enrolment = {
          .applies = true, .holds = facts_.holds, .founds = offers_ ? facts_.founds : ClusterId()};
      return self;
    };
    handlers.dialled_by_other_cluster = [this](ClusterId, const std::string& address) {
      // Several members dial in turn, and a reason that keeps changing is never logged.
      if (facts_.dialled_by.empty()) facts_.dialled_by = address;
      dialled_at_ = environment_.now();
    };
    handlers.authenticate = [this](const rpc::Remote& remote,
                                   const std::optional<raft::PeerClaim>&) {
      return tls_->admit_peer(remote, std::nullopt);
    };
    return handlers;
  }

  const MemberEnvironment environment_;
  ServerConfig config_;
  const Parts parts_;
  const std::shared_ptr<MemberTls> tls_;
  std::optional<DataDirectory> data_;
  std::string stamp_;  // of the files that `facts_` describes
  ClusterFileWatch watch_;
  ApplicantFacts facts_;
  Instant dialled_at_{};
  std::uint64_t backup_ = 0;  // the id that `facts_.founds` covers
  bool offers_ = false;       // the other members may rely on `facts_.founds`
  ProblemLog problem_;

  const ConnectionLimits limits_ =
      connection_limits(descriptor_limit(), config_.limits.clients.connections);
  AbsentService endpoint_{{environment_.timer, environment_.now, environment_.wall_ms},
                          [this] { return refusal(); }};
  frontend::MemoryBudget memory_{environment_.timer, config_.client_memory};
  etcd::Server etcd_{{.limits = etcd_limits(config_.limits)}, endpoint_, memory_};
  http::Server http_{http_options(config_), http_dependencies(), memory_};
  ClientPort clients_{environment_.timer, limits_, *tls_, http_, etcd_, memory_, endpoint_};
  raft::Transport transport_{tls_->peer_network(), environment_.timer, transport_options(),
                             transport_handlers()};
  std::vector<kj::Promise<void>> listeners_;
  kj::Own<kj::PromiseFulfiller<Status>> job_done_;
  Worker worker_{environment_.post, environment_.run};  // last: its jobs use the members above
};

bool Applicant::can_replace(const Error& error) {
  return error.code == ErrorCode::kMemberRemoved ||
         (error.code == ErrorCode::kCorrupt &&
          !error.message.contains(LocalMembership::kHasLostEntries));
}

Applicant::Storage Applicant::real_storage(OpenDatabase open) {
  return {.verify_backup = [](const std::filesystem::path& file) -> Result<std::uint64_t> {
            const auto backup = open_backup_file(file);
            if (!backup) return backup.error();
            const auto summary = read_backup(*backup);
            if (!summary || !summary->imported) return id_of(summary);
            if (Status lossless = check_losses(*backup, *summary); !lossless)
              return lossless.error();
            for (const std::string& note : summary->imported->notes) {
              spdlog::warn("restore-from: {}", note);
            }
            return id_of(summary);
          },
          .restore = [open = std::move(open)](
                         const std::filesystem::path& file, std::uint64_t attempt,
                         const std::filesystem::path& path) -> Result<std::uint64_t> {
            const auto backup = open_backup_file(file);
            if (!backup) return backup.error();
            return id_of(restore_state(*backup, attempt, path, open));
          }};
}

Applicant::Applicant(MemberEnvironment environment, const ServerConfig& config, Parts parts)
    : impl_(std::make_unique<Impl>(std::move(environment), config, std::move(parts))) {}
Applicant::~Applicant() = default;

rpc::Task<Status> Applicant::run() {
  return impl_->run();
}

}  // namespace coord::service
