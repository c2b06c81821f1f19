// The answers to ZooKeeper's four-letter words, in the formats that its tools parse.
//
// Lists are cut at a fixed size and built one at a time, with a pause after each, so that no number
// of requests for them holds up the loop.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/api/endpoint.h"
#include "service/zookeeper/server.h"

namespace coord::service::zookeeper {

// What the words report of a member, besides its server and its endpoint.
class WordSource {
 public:
  virtual ~WordSource() = default;

  enum class Access : std::uint8_t {
    kUser,
    kCurrentUser,  // by the rules after a read barrier, as the next
    kAdministrator,
  };
  // Passes the gate as the last login of `peer`. Returns whether that is an administrator's, which
  // holds for all while access control is off. The arguments must outlive the task.
  virtual rpc::Task<Result<bool>> admit(const ClientPeer& peer, std::string_view word,
                                        Access access) = 0;

  struct Member {
    std::uint64_t id = 0;
    std::string peer_address = {};
    std::string client_address = {};  // empty until it is published
    bool votes = false;
  };
  struct Facts {
    std::string version = {};
    std::uint64_t member = 0;
    std::uint16_t port = 0;
    std::string_view mode = {};  // leader, follower, observer or standalone
    milliseconds uptime{0};
    std::uint64_t state_bytes = 0;
    // Of a leader: the connected members, and the voters and learners among them that need no
    // snapshot.
    std::uint64_t peers = 0;
    std::uint64_t synced_voters = 0;
    std::uint64_t synced_learners = 0;
    std::uint64_t host_connections_max = 0;
    TreeLimits limits = {};
    std::string data_directory = {};
    std::uint64_t log_bytes = 0;
    std::vector<Member> members = {};
    std::uint64_t members_version = 0;
  };
  virtual Facts facts() const = 0;
  // Further lines of `mntr`, by their names without "zk_".
  using Figures = std::vector<std::pair<std::string, double>>;
  virtual Figures figures() const = 0;

  struct Lease {
    std::uint64_t id = 0;
    milliseconds ttl{0};
    bool is_session = false;  // of this protocol
  };
  // Both return the first `max` in order, after the given one.
  virtual std::vector<Lease> leases(std::uint64_t after, std::size_t max) const = 0;
  virtual std::vector<std::string> ephemerals(std::uint64_t session, std::string_view after,
                                              std::size_t max) const = 0;

  // Visits this member's watches with their clients' addresses, until `visit` returns false.
  using WatchVisitor = std::function<bool(std::string_view path, std::string_view address)>;
  virtual void visit_watches(const WatchVisitor& visit) const = 0;
};

class Words final {
 public:
  // `server` and `source` must outlive this object, and that the tasks of answer().
  Words(Endpoint& endpoint, const Server& server, WordSource& source);
  ~Words() noexcept {}

  // As Dependencies::answer_word.
  rpc::Task<std::string> answer(std::string word, ClientPeer peer);

 private:
  bool is_serving() const;
  rpc::Task<Result<bool>> admit(const ClientPeer& peer, std::string_view word,
                                WordSource::Access access);
  rpc::Task<std::string> list(std::string_view word);

  std::string summary() const;
  std::string monitor() const;
  std::string configuration() const;
  std::string connections(bool in_full) const;
  std::string watches(bool by_path) const;
  rpc::Task<std::string> sessions();

  Endpoint& endpoint_;
  const Server& server_;
  WordSource& source_;
  rpc::FifoMutex listing_;
  kj::TimePoint next_list_ = kj::origin<kj::TimePoint>();
};

}  // namespace coord::service::zookeeper
