// Writes the B+trees of a bbolt database front to back, from sorted records. Children precede their
// parents, so only one unfinished node per level is in memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace coord::service::etcd {

class PageWriter {
 public:
  // What the meta pages state, although they come first.
  struct Layout {
    std::uint64_t root = 0;
    std::uint64_t pages = 0;

    friend bool operator==(const Layout&, const Layout&) = default;
  };
  static constexpr std::size_t kPageBytes = 4096;

  // Begins with the meta pages. A first run with any layout finds the right one.
  explicit PageWriter(Layout layout);

  // Keys must ascend within a bucket, and so must the names of the buckets.
  void add(std::string key, std::string value);
  void end_bucket(std::string_view name);
  Layout finish();

  // The pages that were completed since the last call.
  std::string take_output() { return std::exchange(output_, {}); }
  bool has_output() const { return !output_.empty(); }

 private:
  struct Entry {
    std::string key;
    std::string value = {};   // in a leaf
    std::uint32_t flags = 0;  // in a leaf
    std::uint64_t child = 0;  // in a branch
  };
  struct Node {
    std::vector<Entry> entries;
    std::size_t bytes = 0;
  };

  void add_to(std::size_t level, Entry entry);
  Entry write_node(std::size_t level, std::size_t count);
  std::uint64_t end_tree();

  std::vector<Node> levels_;  // from the leaves up
  std::vector<Entry> buckets_;
  std::uint64_t next_page_ = 0;
  std::string output_;
};

}  // namespace coord::service::etcd
