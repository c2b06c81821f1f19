// SASL logins at one member: chooses the mechanism, and follows the keytab and the JAAS file. Reads
// both every second. A file that cannot be used keeps its previous contents.
//
// Loop thread. Files and mechanisms are used only on a thread of their own.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/task.h"
#include "service/auth/job_queue.h"
#include "service/auth/sasl/mechanism.h"
#include "service/auth/sasl/options.h"
#include "service/auth/secrets.h"
#include "service/replica/clock.h"

namespace coord::service {

// One connection's login.
struct SaslExchange {
  bool is_kerberos = false;
  std::unique_ptr<SaslMechanism> mechanism = {};  // null before the first step and after the last
  bool has_ended = false;
};

class Sasl final {
 public:
  static constexpr std::size_t kTokenBytesMax = 64 * 1024;

  struct Dependencies {
    Clock clock;
    std::function<void(const std::string&)> warn;
    Worker::Post post = {};  // these two as for JobQueue
    Worker::Run run = {};
    RandomSource random = {};
  };
  // Reads the files before it returns.
  Sasl(const SaslOptions& options, Dependencies dependencies);
  ~Sasl() noexcept {}
  // Fails with kInvalidArgument if one of the files cannot be used.
  static Status check_files(const SaslOptions& options);

  bool is_enabled() const { return following_.has_value(); }
  // Takes the client's next token, or nothing for a malformed packet. The worker uses `exchange`
  // until the result arrives. Its status is kOverloaded if too many tokens are waiting.
  rpc::Task<SaslStep> step(std::shared_ptr<SaslExchange> exchange,
                           std::optional<std::string> token);
  // Why check_files() would fail now; empty if it would not.
  const std::string& failure() const { return failure_; }

 private:
  class Files;

  rpc::Task<void> follow_files();

  const Dependencies deps_;
  const std::shared_ptr<Files> files_;
  std::string failure_;
  JobQueue jobs_{deps_.post, deps_.run};
  std::optional<rpc::Task<void>> following_;
};

// The client's id for ACLs of the scheme "sasl".
std::string sasl_id(const SaslStep& step, const SaslOptions& options);
// The identities that can make the client a user, the most specific first.
std::vector<std::string> sasl_identities(const SaslStep& step, const SaslOptions& options);

}  // namespace coord::service
