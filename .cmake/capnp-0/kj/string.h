// Wraps the header of this name in Cap'n Proto 0.x, whose blob.h compares a literal with a
// StringPtr. That needs a reversed operator==, and compilers no longer reverse one that has a
// matching operator!= (P2468).
#pragma once
#pragma GCC system_header

#include_next <kj/string.h>

namespace kj {
inline bool operator==(const char* left, const StringPtr& right) {
  return right == StringPtr(left);
}
}  // namespace kj
