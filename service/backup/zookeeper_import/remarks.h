// Counts the nodes that the user must know about, and makes one note for each reason.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/printable.h"

namespace coord::service::zookeeper {

class Remarks final {
 public:
  // `what` is a string literal that continues "nodes ".
  void add(std::string_view what, std::string_view path) {
    if (Remark& nodes = remarks_[what]; nodes.count++ == 0) nodes.first = path;
  }

  void append_to(std::vector<std::string>& notes) const {
    for (const auto& [what, nodes] : remarks_) {
      notes.push_back(
          fmt::format("nodes {}: {}, such as {}", what, nodes.count, printable(nodes.first)));
    }
  }

 private:
  struct Remark {
    std::uint64_t count = 0;
    std::string first;
  };

  std::map<std::string_view, Remark> remarks_;
};

}  // namespace coord::service::zookeeper
