// The issuers of signed tokens that this member trusts: those of the cluster, and those of its own
// key files. Reads the files every second, and verifies tokens. A file that cannot be used, such as
// a half-written one, keeps its previous keys.
//
// Loop thread. The work runs on a thread of its own, so that no token waits for a password's hash.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "schema/rpc/task.h"
#include "service/auth/job_queue.h"
#include "service/auth/jwt.h"
#include "service/auth/secrets.h"
#include "service/replica/clock.h"
#include "service/store/worker.h"

namespace coord::service {

// A text file of at most 1 MiB, with its lines as rpc::LineReader reads them, joined by LF.
Result<std::string> read_key_file(const std::string& path);

class Issuers final {
 public:
  struct Dependencies {
    Clock clock;
    std::function<void(const std::string&)> inform;
    std::function<void(const std::string&)> warn;
    // As for Worker. If `post` is null, the work blocks the loop.
    Worker::Post post = {};
    Worker::Run run = {};
  };
  // Each of `sources` is ISSUER=FILE. Reads the files before it returns.
  Issuers(const std::vector<std::string>& sources, const std::string& audience,
          Dependencies dependencies);
  ~Issuers() noexcept {}
  // Fails with kInvalidArgument if one of the files cannot be used.
  static Status check_files(const std::vector<std::string>& sources);

  // Takes the cluster's issuers from its settings, with immediate effect.
  void follow(const std::map<std::string, std::string>& settings);

  // Fails with kOverloaded if too many tokens are waiting.
  rpc::Task<Result<JwtVerdict>> verify(Secret token);
  // Whether an issuer still has the key with that SigningKey::signer.
  bool trusts(std::uint64_t signer) const;
  bool has_trusted(std::uint64_t signer) const { return ever_trusted_.contains(signer); }
  // The key_name() and the signer of each, in ascending order.
  const std::vector<std::uint64_t>& names_of_file_keys() const;
  std::vector<std::string> warnings() const;
  // Why check_files() would fail now; empty if it would not.
  const std::string& failure() const;

 private:
  struct Files;
  struct Stored {
    std::string value;
    Issuer issuer;
  };

  void combine();

  rpc::Task<void> follow_files();

  const Dependencies deps_;
  std::shared_ptr<const Files> files_;
  std::map<std::string, Stored> stored_;  // by setting
  // Of both together. The worker shares the first.
  std::shared_ptr<const std::vector<Issuer>> all_;
  std::set<std::uint64_t> signers_;
  std::set<std::uint64_t> ever_trusted_;  // since the start
  JobQueue jobs_{deps_.post, deps_.run};
  std::optional<rpc::Task<void>> following_;
};

}  // namespace coord::service
