// What the commands on keys share: counting, prefixes, and what to say of a key that is not there.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "client/coordctl/context.h"

namespace coord::ctl {

// The range of keys with `prefix`, starting at `from` (empty: all of them).
KeyRange prefix_from(std::string prefix, std::string from);

// Counts the keys in the range, at the revision and with the consistency of `options`.
Result<std::uint64_t> count_keys(Client& client, const KeyRange& range, RangeOptions options = {});

// Returns a hint for a missing key that is a prefix of other keys: how many there are, and how to
// run `command` ("get", "del") on them. Empty if there are none or the lookup fails or is slow. A
// trailing `*` in `key` is treated as an attempted wildcard.
std::string prefix_hint(Client& client, std::string_view command, const std::string& key,
                        RangeOptions options = {});

}  // namespace coord::ctl
