// What operators see of ZooKeeper's clients: the source of the four-letter words, and the metrics.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "service/metrics/exposition.h"
#include "service/server/monitoring.h"
#include "service/settings/config.h"
#include "service/zookeeper/words/words.h"

namespace coord::service {

void add_zookeeper_metrics(metrics::Exposition& out, const Monitoring::Dependencies& member);

class MemberWords final : private zookeeper::WordSource {
 public:
  MemberWords(Monitoring::Dependencies member, const ServerConfig& config);

  zookeeper::Words& words() { return words_; }

 private:
  rpc::Task<Result<bool>> admit(const ClientPeer& peer, std::string_view word,
                                Access access) override;
  Facts facts() const override;
  Figures figures() const override;
  std::vector<Lease> leases(std::uint64_t after, std::size_t max) const override;
  std::vector<std::string> ephemerals(std::uint64_t session, std::string_view after,
                                      std::size_t max) const override;
  void visit_watches(const WatchVisitor& visit) const override;

  const Monitoring::Dependencies member_;
  const std::uint16_t port_;
  const std::string data_directory_;
  const Instant started_ = member_.clock.now();
  zookeeper::Words words_;
};

}  // namespace coord::service
