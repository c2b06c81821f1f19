// The Endpoint of an applicant, which has no service yet. It refuses every login. Loop thread.
#pragma once

#include <functional>
#include <utility>

#include "service/api/endpoint.h"
#include "service/server/client_port.h"

namespace coord::service {

class AbsentService final : public Endpoint {
 public:
  AbsentService(Clock clock, std::function<Error()> refusal)
      : clock_(std::move(clock)), refusal_(std::move(refusal)) {}

  const Clock& clock() const override { return clock_; }
  schema::Coord::Client connect(ClientPeer) override { return refuse_logins(refusal_()); }
  kj::Promise<void> list_connection(ClientPeer&) override { return kj::NEVER_DONE; }
  bool has_leader() const override { return false; }
  kj::Promise<void> leader_changed() override { return kj::NEVER_DONE; }
  std::optional<Term> term_with_fit_followers() const override { return std::nullopt; }
  void fill_header(schema::Header::Builder) const override {}
  bool sends_clients_away() const override { return false; }
  kj::Promise<void> streams_must_end() override { return kj::NEVER_DONE; }
  std::shared_ptr<TreeFeed> open_tree() override { return nullptr; }
  TreeCounts tree_counts() const override { return {}; }
  bool has_jobs() const override { return false; }
  schema::WatchSink::Client direct_sink(kj::Own<DirectSink> sink) override {
    return schema::WatchSink::Client(kj::mv(sink));
  }
  kj::Promise<SharedWatches*> shared_watches(schema::Watch::Client&) override {
    return static_cast<SharedWatches*>(nullptr);
  }
  bool only_waits(LeaseId, Revision) const override { return false; }
  kj::Promise<bool> is_queued(schema::Write::Reader) override { return false; }
  bool is_release(schema::Write::Reader) const override { return false; }
  std::uint64_t own_rate(std::string_view) const override { return 0; }

 private:
  const Clock clock_;
  const std::function<Error()> refusal_;
};

}  // namespace coord::service
