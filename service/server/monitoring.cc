// A member's metrics and readiness checks.
#include "service/server/member.h"

namespace coord::service {

std::string Member::metrics() const {
  return {};
}

rpc::Task<std::vector<http::Check>> Member::readiness() {
  co_return std::vector<http::Check>();
}

}  // namespace coord::service
