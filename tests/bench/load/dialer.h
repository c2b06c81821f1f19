// Dialer: connects load-bench's clients. It spreads them evenly over the endpoints and the users,
// and on loopback gives each an address of its own, as if each had its own host.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/bench/load/link.h"
#include "tests/bench/options.h"
#include "tests/bench/tls.h"

namespace coord::bench {

// It must outlive its links.
class Dialer final {
 public:
  Dialer(Loop& loop, const Options& options, Dial& dial);

  // `client` counts from 0.
  std::unique_ptr<Link> dial(std::size_t client) const;
  Loop& loop() const { return loop_; }

 private:
  struct User {
    std::string name;  // empty: it has no password
    std::optional<TlsContext> tls;
  };

  Loop& loop_;
  Dial& dial_;
  const std::vector<std::string> endpoints_;
  const std::string value_;
  std::string password_;
  std::vector<User> users_;
};

}  // namespace coord::bench
