#include "service/backup/etcd_snapshot/page_reader.h"

#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <bit>
#include <memory>
#include <utility>

#include "service/backup/etcd_snapshot/format.h"
#include "service/state/encoding.h"

namespace coord::service::etcd {

namespace {

constexpr std::uint64_t kPageBytesMin = 512;
constexpr std::uint64_t kBoltKeyBytesMax = 32'768;
// Every branch has at least two children, so no real tree comes near this.
constexpr int kDepthMax = 64;

Error bad_node(std::uint64_t offset, std::string_view how) {
  return make_error(ErrorCode::kCorrupt, "the page at byte {} {}", offset, how);
}

}  // namespace

struct PageReader::Walk {
  const Visit& visit;
  std::uint64_t pages_left = 0;  // no page belongs to a tree twice
  int depth = 0;
  std::optional<std::string> last_key = {};
};

Result<PageReader> PageReader::open(ReadAt read, std::uint64_t size) {
  PageReader reader(std::move(read));
  if (Status metas = reader.read_metas(size); !metas) return metas.error();
  const std::uint64_t rest = size % reader.page_bytes_;
  if (reader.pages_ > size / reader.page_bytes_) {
    return make_error(ErrorCode::kCorrupt, "it is cut short, after {} of its {} pages",
                      size / reader.page_bytes_, reader.pages_);
  }
  reader.has_hash_ = rest == format::kHashBytes;
  if (rest != 0 && !reader.has_hash_) {
    return make_error(
        ErrorCode::kCorrupt,
        "it is cut short or has grown: {} bytes follow its last page, and a hash has {}", rest,
        format::kHashBytes);
  }
  if (reader.has_hash_) {
    if (Status hash = reader.check_hash(size - rest); !hash) return hash.error();
  }
  return reader;
}

// bbolt falls back to the older meta page if the newer one is invalid. That would lose writes
// silently, so both must be valid here.
Status PageReader::read_metas(std::uint64_t size) {
  constexpr std::size_t kBytes = format::kPageHeaderBytes + format::kMetaBytes + 8;
  std::uint64_t newest = 0;
  for (const int number : {0, 1}) {
    if (size < page_bytes_ + kBytes) {
      return make_error(ErrorCode::kCorrupt, "it is cut short, after {} bytes", size);
    }
    const auto page = bytes_at(page_bytes_, kBytes);
    if (!page) return page.error();
    const std::string_view meta = std::string_view(*page).substr(format::kPageHeaderBytes);
    Decoder in(meta);
    const bool is_known = in.u32() == format::kMagic && in.u32() == format::kVersion;
    const std::uint64_t page_bytes = in.u32();
    in.u32();
    const std::uint64_t root = in.u64();
    in.u64();  // the root bucket's sequence
    in.u64();  // the free list
    const std::uint64_t pages = in.u64();
    const std::uint64_t transaction = in.u64();
    if (!is_known || in.u64() != format::meta_checksum(meta.substr(0, format::kMetaBytes)) ||
        page_bytes < kPageBytesMin || !std::has_single_bit(page_bytes) ||
        (number == 1 && page_bytes != page_bytes_)) {
      return make_error(ErrorCode::kCorrupt, "its meta page {} is invalid", number);
    }
    page_bytes_ = page_bytes;
    if (number == 1 && transaction <= newest) break;
    newest = transaction;
    root_ = root;
    pages_ = pages;
  }
  return {};
}

Status PageReader::check_hash(std::uint64_t size) const {
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> hash(EVP_MD_CTX_new(),
                                                                     EVP_MD_CTX_free);
  CHECK(hash != nullptr && EVP_DigestInit_ex(hash.get(), EVP_sha256(), nullptr) == 1);
  for (std::uint64_t at = 0; at < size; at += limits::kMiB) {
    const auto piece = bytes_at(at, std::min<std::uint64_t>(limits::kMiB, size - at));
    if (!piece) return piece.error();
    CHECK(EVP_DigestUpdate(hash.get(), piece->data(), piece->size()) == 1);
  }
  std::array<unsigned char, format::kHashBytes> computed{};
  CHECK(EVP_DigestFinal_ex(hash.get(), computed.data(), nullptr) == 1);
  const auto stored = bytes_at(size, format::kHashBytes);
  if (!stored) return stored.error();
  if (*stored == std::string(computed.begin(), computed.end())) return {};
  return make_error(ErrorCode::kCorrupt, "its contents do not match the SHA-256 at its end");
}

Result<std::string> PageReader::bytes_at(std::uint64_t offset, std::uint64_t size) const {
  std::string bytes(size, '\0');
  if (Status read = read_(offset, bytes); !read) return read.error();
  return bytes;
}

Result<bool> PageReader::for_each(std::string_view bucket, const Visit& visit) const {
  std::optional<std::uint64_t> root;
  Extent inline_leaf;
  const Visit find = [&](const Entry& entry) -> Status {
    if (!entry.is_bucket || entry.value.size() < format::kBucketHeaderBytes) {
      return bad_node(entry.value_offset, "should list buckets");
    }
    if (entry.key != bucket) return {};
    root = Decoder(entry.value).u64();
    inline_leaf = {entry.value_offset + format::kBucketHeaderBytes,
                   entry.value.size() - format::kBucketHeaderBytes};
    return {};
  };
  Walk buckets{.visit = find, .pages_left = pages_};
  if (Status found = walk_page(root_, buckets); !found) return found.error();
  if (!root) return false;
  const Visit visit_record = [&](const Entry& entry) {
    return entry.is_bucket ? Status(bad_node(entry.value_offset, "has a nested bucket"))
                           : visit(entry);
  };
  Walk records{.visit = visit_record, .pages_left = pages_};
  const Status walked = *root == 0 ? walk_node(inline_leaf, records) : walk_page(*root, records);
  if (!walked) return walked.error();
  return true;
}

Status PageReader::walk_page(std::uint64_t number, Walk& walk) const {
  if (number < 2 || number >= pages_) {
    return make_error(ErrorCode::kCorrupt, "a tree refers to page {} of {}", number, pages_);
  }
  const std::uint64_t offset = number * page_bytes_;
  const auto header = bytes_at(offset, format::kPageHeaderBytes);
  if (!header) return header.error();
  Decoder in(*header);
  if (in.u64() != number) return bad_node(offset, "has another page's number");
  in.u32();
  const std::uint64_t pages = std::uint64_t{in.u32()} + 1;
  if (pages > pages_ - number) return bad_node(offset, "extends past the end");
  if (pages > walk.pages_left || walk.depth == kDepthMax) {
    return bad_node(offset, "is part of a cycle");
  }
  walk.pages_left -= pages;
  ++walk.depth;
  Status walked = walk_node({offset, pages * page_bytes_}, walk);
  --walk.depth;
  return walked;
}

Status PageReader::walk_node(Extent node, Walk& walk) const {
  if (node.size < format::kPageHeaderBytes) return bad_node(node.offset, "is incomplete");
  const auto header = bytes_at(node.offset, format::kPageHeaderBytes);
  if (!header) return header.error();
  Decoder fields(*header);
  fields.u64();
  const auto kind = static_cast<format::PageKind>(fields.u16());
  const std::uint64_t count = fields.u16();
  const bool is_leaf = kind == format::PageKind::kLeaf;
  if (!is_leaf && (kind != format::PageKind::kBranch || count == 0)) {
    return bad_node(node.offset, "is neither a leaf nor a branch");
  }
  // The keys and values follow the elements, without gaps.
  std::uint64_t next = format::kPageHeaderBytes + count * format::kElementBytes;
  if (next > node.size) return bad_node(node.offset, "has more elements than fit");
  const auto elements =
      bytes_at(node.offset + format::kPageHeaderBytes, count * format::kElementBytes);
  if (!elements) return elements.error();
  Decoder in(*elements);
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::uint32_t flags = is_leaf ? in.u32() : 0;
    const std::uint64_t begin = format::kPageHeaderBytes + i * format::kElementBytes + in.u32();
    const std::uint64_t key_bytes = in.u32();
    const std::uint64_t value_bytes = is_leaf ? in.u32() : 0;
    if (begin != next || key_bytes > kBoltKeyBytesMax ||
        key_bytes + value_bytes > node.size - begin) {
      return bad_node(node.offset, "has an invalid offset or size");
    }
    next = begin + key_bytes + value_bytes;
    const auto bytes = bytes_at(node.offset + begin,
                                key_bytes + std::min<std::uint64_t>(value_bytes, kValueBytesMax));
    if (!bytes) return bytes.error();
    const std::string_view key = std::string_view(*bytes).substr(0, key_bytes);
    if (walk.last_key && key <= *walk.last_key) return bad_node(node.offset, "is out of order");
    if (is_leaf) walk.last_key = key;
    Status done = !is_leaf ? walk_page(in.u64(), walk)
                           : walk.visit({.key = key,
                                         .value = std::string_view(*bytes).substr(key_bytes),
                                         .is_truncated = value_bytes > kValueBytesMax,
                                         .is_bucket = (flags & format::kBucketFlag) != 0,
                                         .value_offset = node.offset + begin + key_bytes});
    if (!done) return done;
  }
  // A count that was damaged to zero would hide the page's records. Only a root may be empty.
  if (count == 0 && walk.depth > 1) return bad_node(node.offset, "is empty");
  return {};
}

}  // namespace coord::service::etcd
