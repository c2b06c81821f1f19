#include "service/etcd/handlers/range_parts.h"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "raft/base/limits.h"
#include "service/etcd/etcd.pb.h"

namespace coord::service::etcd {

namespace {

// Parts double up to this size. mimalloc reuses blocks of up to 128 KiB most cheaply.
constexpr std::size_t kRangePartBytesMax = 127 * limits::kKiB;

// Up to four tags of fields below 16, each with its varint. As in proto3, a zero is omitted.
class FieldHeads {
 public:
  FieldHeads& number(int field, std::uint64_t value) { return add(field << 3, value); }
  FieldHeads& length(int field, std::size_t bytes) { return add(field << 3 | 2, bytes); }
  std::size_t size() const { return size_; }
  std::string_view bytes() const { return {reinterpret_cast<const char*>(bytes_.data()), size_}; }

 private:
  FieldHeads& add(int tag, std::uint64_t value) {
    if (value == 0) return *this;
    bytes_[size_++] = static_cast<std::uint8_t>(tag);
    const std::uint8_t* end =
        google::protobuf::io::CodedOutputStream::WriteVarint64ToArray(value, &bytes_[size_]);
    size_ = static_cast<std::size_t>(end - bytes_.data());
    return *this;
  }

  static constexpr std::size_t kHeadBytesMax = 11;
  std::array<std::uint8_t, 4 * kHeadBytesMax> bytes_ = {};
  std::size_t size_ = 0;
};

}  // namespace

void RangeParts::add(const ItemView& item) {
  FieldHeads before_item, before_key, before_value, after_value;
  before_key.length(pb::KeyValue::kKeyFieldNumber, item.key.size());
  before_value.number(pb::KeyValue::kCreateRevisionFieldNumber, item.create_revision.value())
      .number(pb::KeyValue::kModRevisionFieldNumber, item.mod_revision.value())
      .number(pb::KeyValue::kVersionFieldNumber, item.version)
      .length(pb::KeyValue::kValueFieldNumber, item.value.size());
  after_value.number(pb::KeyValue::kLeaseFieldNumber, item.lease.value());
  const std::size_t bytes = before_key.size() + item.key.size() + before_value.size() +
                            item.value.size() + after_value.size();
  before_item.length(pb::RangeResponse::kKvsFieldNumber, bytes);
  part_with_room(before_item.size() + bytes)
      .append(before_item.bytes())
      .append(before_key.bytes())
      .append(item.key)
      .append(before_value.bytes())
      .append(item.value)
      .append(after_value.bytes());
}

std::string& RangeParts::part_with_room(std::size_t bytes) {
  std::size_t wanted = limits::kKiB;
  if (!parts_.empty()) {
    std::string& last = parts_.back();
    const std::size_t spare = last.capacity() - last.size();
    if (bytes <= spare) return last;
    wanted = std::min(2 * last.capacity(), kRangePartBytesMax);
    // The memory budget counts only the size.
    if (spare > last.size() / 8) last.shrink_to_fit();
  }
  // A multiple, so that items of one size fill the part.
  parts_.emplace_back().reserve(std::max(bytes, wanted - wanted % bytes));
  return parts_.back();
}

}  // namespace coord::service::etcd
