// Reads the buckets of a bbolt database (format.h) that may be cut short or damaged. It holds one
// record and the path to it, and reads each byte of a bucket at most once.
//
// Errors are those of `ReadAt`, and kCorrupt, whose message completes "FILE is damaged: ". Any
// thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "schema/limits.h"

namespace coord::service::etcd {

// Fills the buffer from that offset.
using ReadAt = std::function<Status(std::uint64_t offset, std::span<char> buffer)>;

class PageReader {
 public:
  static constexpr std::size_t kValueBytesMax = limits::kConfigurableRequestBytesMax + limits::kMiB;

  // The views are valid during the visit.
  struct Entry {
    std::string_view key;
    std::string_view value;
    bool is_truncated = false;  // `value` has only the first kValueBytesMax
    bool is_bucket = false;
    std::uint64_t value_offset = 0;  // in the file
  };
  using Visit = std::function<Status(const Entry&)>;

  // Checks the meta pages, the size, and the hash if there is one.
  static Result<PageReader> open(ReadAt read, std::uint64_t size);

  bool has_hash() const { return has_hash_; }
  // Visits the bucket's records in order, until an error. Returns false if it does not exist.
  Result<bool> for_each(std::string_view bucket, const Visit& visit) const;

 private:
  // A page with its further pages, or the leaf of an inline bucket.
  struct Extent {
    std::uint64_t offset = 0;
    std::uint64_t size = 0;
  };
  struct Walk;

  explicit PageReader(ReadAt read) : read_(std::move(read)) {}
  Status read_metas(std::uint64_t size);
  Status check_hash(std::uint64_t size) const;
  Result<std::string> bytes_at(std::uint64_t offset, std::uint64_t size) const;
  Status walk_page(std::uint64_t number, Walk& walk) const;
  Status walk_node(Extent node, Walk& walk) const;

  ReadAt read_;
  bool has_hash_ = false;
  std::uint64_t page_bytes_ = 0;
  std::uint64_t pages_ = 0;
  std::uint64_t root_ = 0;
};

}  // namespace coord::service::etcd
