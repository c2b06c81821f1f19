// The Endpoint of a front end that runs on the service's own loop. Loop thread.
#pragma once

#include "service/api/endpoint.h"

namespace coord::service {

struct Context;

// Not final: the client port and tests replace single functions.
class DirectEndpoint : public Endpoint {
 public:
  explicit DirectEndpoint(Context& api) : api_(api) {}
  virtual ~DirectEndpoint() = default;

  const Clock& clock() const override;
  schema::Coord::Client connect(ClientPeer peer) override;
  kj::Promise<void> list_connection(ClientPeer& peer) override;
  bool has_leader() const override;
  kj::Promise<void> leader_changed() override;
  std::optional<Term> term_with_fit_followers() const override;
  void fill_header(schema::Header::Builder header) const override;
  bool sends_clients_away() const override;
  kj::Promise<void> streams_must_end() override;
  std::shared_ptr<TreeFeed> open_tree() override;
  TreeCounts tree_counts() const override;
  bool has_jobs() const override;
  schema::WatchSink::Client direct_sink(kj::Own<DirectSink> sink) override;
  kj::Promise<SharedWatches*> shared_watches(schema::Watch::Client& shared) override;
  bool only_waits(LeaseId lease, Revision revision) const override;
  kj::Promise<bool> is_queued(schema::Write::Reader acquire) override;
  bool is_release(schema::Write::Reader write) const override;
  std::uint64_t own_rate(std::string_view client) const override;

 private:
  Context& api_;
};

}  // namespace coord::service
