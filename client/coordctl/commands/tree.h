// Keys as a tree: prefixes and scans of them. tree.cc also has the commands ls, cp and mv.
#pragma once

#include <functional>
#include <string>

#include "client/coordctl/commands/commands.h"

namespace coord::ctl {

// The keys with `prefix` that are at least `from` and below `to`. An empty bound does not limit.
KeyRange prefix_from(std::string prefix, std::string from, const std::string& to = {});

// Visits every key of the range in order, as of one revision, and returns that revision. Holds one
// page at a time. An error of `visit` ends the scan.
Result<Revision> for_each_key(Client& client, const KeyRange& range, RangeOptions options,
                              const std::function<Status(const KeyValue&)>& visit);

// The revision that was the newest at that time. Prints what a time without a zone stands for.
Result<Revision> revision_at(Context& context, PointInTime time);

// Fails as a write with that guard would. For a command that ends without a write.
Status check_guard(Client& client, const Guard& guard);

// In listing.cc.
ExitCode ls_with_details(Context& context, const ListArguments& arguments,
                         const std::string& parent);

}  // namespace coord::ctl
