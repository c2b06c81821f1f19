// Converts errno values to KJ exceptions: DISCONNECTED if the other side is gone, OVERLOADED for
// temporary conditions, otherwise FAILED.
#pragma once

#include <kj/exception.h>

namespace coord::rpc {

kj::Exception system_error(const char* operation, int error);

// Throws the exception for errno if `result` is negative.
void require_success(const char* operation, int result);

}  // namespace coord::rpc
