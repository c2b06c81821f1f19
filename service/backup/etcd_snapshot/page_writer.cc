#include "service/backup/etcd_snapshot/page_writer.h"

#include <span>

#include "service/backup/etcd_snapshot/format.h"
#include "service/state/encoding.h"

namespace coord::service::etcd {

namespace {
// A node ends with a partly used page, so nodes of several pages waste less. bbolt splits them when
// it changes them.
constexpr std::size_t kFullNodeBytes = 8 * PageWriter::kPageBytes;
// bbolt panics when it rebalances a branch with one child.
constexpr std::size_t kNodeEntriesMin = 2;
}  // namespace

PageWriter::PageWriter(Layout layout) : levels_(1) {
  for (; next_page_ < 2; ++next_page_) {
    std::string meta;
    Encoder(meta)
        .u32(format::kMagic)
        .u32(format::kVersion)
        .u32(kPageBytes)
        .u32(0)
        .u64(layout.root)
        .u64(0);
    Encoder(meta).u64(format::kNoFreeList).u64(layout.pages).u64(next_page_);
    Encoder(output_)
        .u64(next_page_)
        .u16(static_cast<std::uint16_t>(format::PageKind::kMeta))
        .u16(0)
        .u32(0)
        .rest(meta)
        .u64(format::meta_checksum(meta));
    output_.resize((next_page_ + 1) * kPageBytes);
  }
}

void PageWriter::add(std::string key, std::string value) {
  add_to(0, {.key = std::move(key), .value = std::move(value)});
}

void PageWriter::end_bucket(std::string_view name) {
  Entry bucket{.key = std::string(name), .flags = format::kBucketFlag};
  Encoder(bucket.value).u64(end_tree()).u64(0);
  buckets_.push_back(std::move(bucket));
}

PageWriter::Layout PageWriter::finish() {
  for (Entry& bucket : buckets_) add_to(0, std::move(bucket));
  const std::uint64_t root = end_tree();
  return {.root = root, .pages = next_page_};
}

void PageWriter::add_to(std::size_t level, Entry entry) {
  if (level == levels_.size()) levels_.emplace_back();
  Node& node = levels_[level];
  node.bytes += format::kElementBytes + entry.key.size() + entry.value.size();
  node.entries.push_back(std::move(entry));
  if (node.bytes < kFullNodeBytes || node.entries.size() < 2 * kNodeEntriesMin) return;
  // The rest may be the last node of its level.
  add_to(level + 1, write_node(level, node.entries.size() - kNodeEntriesMin));
}

// Writes the first `count` entries of a level, and returns the entry for their parent.
PageWriter::Entry PageWriter::write_node(std::size_t level, std::size_t count) {
  Node& node = levels_[level];
  const std::span<const Entry> entries(node.entries.data(), count);
  std::string table;
  std::size_t data_bytes = 0;
  for (const Entry& entry : entries) {
    const auto offset =
        static_cast<std::uint32_t>(count * format::kElementBytes - table.size() + data_bytes);
    const auto key_bytes = static_cast<std::uint32_t>(entry.key.size());
    const auto value_bytes = static_cast<std::uint32_t>(entry.value.size());
    if (level == 0) {
      Encoder(table).u32(entry.flags).u32(offset).u32(key_bytes).u32(value_bytes);
    } else {
      Encoder(table).u32(offset).u32(key_bytes).u64(entry.child);
    }
    data_bytes += key_bytes + value_bytes;
  }
  const std::size_t pages =
      (format::kPageHeaderBytes + table.size() + data_bytes - 1) / kPageBytes + 1;
  const std::size_t end = output_.size() + pages * kPageBytes;
  Encoder out(output_);
  const auto kind = level == 0 ? format::PageKind::kLeaf : format::PageKind::kBranch;
  out.u64(next_page_).u16(static_cast<std::uint16_t>(kind));
  out.u16(static_cast<std::uint16_t>(count)).u32(static_cast<std::uint32_t>(pages - 1)).rest(table);
  for (const Entry& entry : entries) out.rest(entry.key).rest(entry.value);
  output_.resize(end);

  Entry parent{.key = count == 0 ? "" : entries.front().key, .child = next_page_};
  next_page_ += pages;
  node.bytes -= table.size() + data_bytes;
  node.entries.erase(node.entries.begin(), node.entries.begin() + std::ssize(entries));
  return parent;
}

// Returns the root's page.
std::uint64_t PageWriter::end_tree() {
  for (std::size_t level = 0;; ++level) {
    Entry written = write_node(level, levels_[level].entries.size());
    if (level + 1 == levels_.size()) {
      levels_.resize(1);
      return written.child;
    }
    add_to(level + 1, std::move(written));
  }
}

}  // namespace coord::service::etcd
