// Counts what the clients of this member do: exactly for each connection and watch, and from a
// sample for the busiest clients and keys. Only the member that a client calls counts the call.
//
// Loop thread. Counting reads no clock: the timer's time is the turn's. It allocates only the key
// of a sampled node.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/prng.h"
#include "schema/rpc/sync.h"
#include "service/api/activity/heavy_hitters.h"
#include "service/api/endpoint.h"
#include "service/auth/gate.h"
#include "service/watch/watch_hub.h"

namespace coord::service {

class ClientActivity;

struct MeteredLink final : ClientLink {
  ClientActivity* activity = nullptr;
  std::uint64_t number = 0;
  std::string address = {};
  Instant opened = {};
  Instant used = {};
  std::uint64_t watches = 0;
  LoadWindow<Load> load = {};
  // Both null unless it is listed. The caller, that of the last request, refers back to the link.
  CallerPtr caller = {};
  kj::Own<kj::PromiseFulfiller<void>> close = {};
  // These belong to CertificateLogins.
  std::shared_ptr<void> certificate_login = {};  // its entry there, while it is listed
  bool has_other_login = false;                  // it has logged in without its certificate
  bool was_refused = false;                      // its certificate has failed to log in
  bool is_queued = false;                        // it waits for its turn to reconnect
  bool has_ended = false;             // its login has ended, and it is queued for closing
  std::uint32_t changing_rights = 0;  // its calls of Auth.change in progress

  ~MeteredLink() noexcept {}
  bool is_listed() const { return close.get() != nullptr; }
};

// The part of a watch's permit that knows its client and its load.
class MeteredPermit : public WatchPermit {
 public:
  explicit MeteredPermit(CallerPtr client);
  ~MeteredPermit() override { --caller->link->watches; }

  void count(std::size_t events, std::size_t bytes) final;
  Load rates(Instant now) const;

  const CallerPtr caller;
  const Instant opened;

 private:
  // Small, because a member may have a million watches.
  struct Sent {
    float events = 0;
    float bytes = 0;
    void clear() { *this = {}; }
  };
  mutable LoadWindow<Sent> sent_;
};

// The IP address of HOST:PORT, without brackets.
std::string_view ip_of(std::string_view address);

class ClientActivity final {
 public:
  // A weighted majority vote (Boyer and Moore). The candidate has at least `lead` of the weight.
  struct Vote {
    std::uint64_t candidate = 0;
    double lead = 0;
    CallerPtr caller = {};  // of one of the candidate's requests
    std::string_view protocol = {};

    void cast(std::uint64_t choice, const CallerPtr& voter, double weight);
  };
  struct Details {
    Vote program = {};  // these two are empty in the table of keys
    Vote connection = {};
    schema::Activity::Kind kind = schema::Activity::Kind::KEY;  // the rest in that of clients
    std::uint32_t key_bytes = 0;
    std::uint64_t key_hash = 0;
  };
  enum Table : std::uint8_t { kClients, kKeys, kFlows, kTables };
  struct Tables {
    std::array<HeavyHitters<Details>, kTables> all = {};
    std::uint64_t samples = 0;
    void clear();
  };

  ClientActivity(kj::Timer& timer, std::uint64_t seed);

  // As Endpoint::list_connection. The promise must be dropped before this object.
  kj::Promise<void> list(ClientPeer& peer);
  // For a connection that is not listed.
  std::shared_ptr<MeteredLink> make_link(const ClientPeer& peer);

  // These ignore a caller that is a member. count() returns zero, or the number of requests that
  // this one is a sample of.
  double count(const CallerPtr& caller, const Load& load);
  void count_refused(const CallerPtr& caller, std::size_t operations);
  void count_read(const CallerPtr& caller, schema::Read::Reader read, std::size_t bytes);
  void count_node_read(const CallerPtr& caller, schema::TreeRead::Reader read, std::size_t bytes);
  void count_write(const CallerPtr& caller, std::size_t size, std::span<const Access> accesses);

  Instant now() const;
  Instant started() const { return started_; }
  // By number.
  const std::map<std::uint64_t, std::shared_ptr<MeteredLink>>& links() const { return links_; }
  const std::array<Tables, 2>& tables() { return tables_.both(now()); }
  // Added to the numbers in ids, so that an id from before a restart names nothing.
  std::uint64_t id_offset() const { return id_offset_; }

  // The clients' questions that are in flight to each peer: see ask_members.h.
  std::map<MemberId, rpc::ByteSemaphore> questions;

 private:
  struct Key {
    std::string_view name = {};
    schema::Activity::Kind kind = schema::Activity::Kind::KEY;
    std::uint64_t hash = 0;
  };
  void add_key(const CallerPtr& caller, const Access& access, const Load& load, double weight);
  void add(Table table, const CallerPtr& caller, const Key& key, const Load& load, double weight);

  kj::Timer& timer_;
  const Instant started_;
  Prng random_;
  const std::uint64_t id_offset_;
  std::uint64_t last_number_ = 0;
  std::map<std::uint64_t, std::shared_ptr<MeteredLink>> links_;
  LoadWindow<Tables> tables_;
  std::vector<Access> accesses_;  // of the last sample; kept to save an allocation
};

}  // namespace coord::service
