#include "service/api/forward.h"

namespace coord::service {

Error rpc_failure(const kj::Exception& exception) {
  Error error;
  switch (exception.getType()) {
    case kj::Exception::Type::DISCONNECTED:
      error = make_error(ErrorCode::kConnectionLost,
                         "the connection to the leader was lost during the request");
      break;
    case kj::Exception::Type::OVERLOADED:
      error = leader_timed_out();
      break;
    case kj::Exception::Type::UNIMPLEMENTED:
      return make_error(ErrorCode::kUnsupported,
                        "the leader runs an older version, which does not support this request");
    case kj::Exception::Type::FAILED:
      error = make_error(ErrorCode::kInternal, "the leader could not handle the request: {}",
                         exception.getDescription().cStr());
      break;
  }
  error.outcome = Outcome::kUnknown;
  return error;
}

Error leader_timed_out() {
  Error error = make_error(ErrorCode::kDeadlineExceeded, "the leader did not answer in time");
  error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace coord::service
