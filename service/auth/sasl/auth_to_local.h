// ZooKeeper's rules `auth_to_local`, which give a Kerberos principal its short name:
//
//   DEFAULT                                  the first component, in the member's own realm
//   RULE:[N:FORMAT](FILTER)s/FROM/TO/g       for N components; the parts after the ] are optional
//
// In FORMAT, $0 is the realm, and $1 and $2 are the components. FILTER and FROM are regular
// expressions. RE2 runs them, because a client chooses the text, and RE2 neither backtracks nor
// recurses.
//
// Any thread.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "service/auth/sasl/mechanism.h"

namespace coord::service {

// Returns what the first rule that applies makes of the step's principal. Nothing if no rule
// applies, or if the result is not a simple name; ZooKeeper then keeps the principal whole.
using AuthToLocal = std::function<std::optional<std::string>(const SaslStep& step)>;

// Blanks or commas may separate the rules. An empty text stands for DEFAULT.
// Errors: kInvalidArgument, with the rule's number and text. It always fails in the programs that
// link no_kerberos.cc.
Result<AuthToLocal> parse_auth_to_local(std::string_view text);

}  // namespace coord::service
