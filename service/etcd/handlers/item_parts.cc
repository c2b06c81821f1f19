#include "service/etcd/handlers/item_parts.h"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/base/limits.h"
#include "schema/codec.h"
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

// A KeyValue as the field `field` of a message.
class ItemField {
 public:
  ItemField(int field, const ItemView& item) : key_(item.key), value_(item.value) {
    before_key_.length(pb::KeyValue::kKeyFieldNumber, key_.size());
    before_value_.number(pb::KeyValue::kCreateRevisionFieldNumber, item.create_revision.value())
        .number(pb::KeyValue::kModRevisionFieldNumber, item.mod_revision.value())
        .number(pb::KeyValue::kVersionFieldNumber, item.version)
        .length(pb::KeyValue::kValueFieldNumber, value_.size());
    after_value_.number(pb::KeyValue::kLeaseFieldNumber, item.lease.value());
    bytes_ = before_key_.size() + key_.size() + before_value_.size() + value_.size() +
             after_value_.size();
    before_item_.length(field, bytes_);
  }
  std::size_t size() const { return before_item_.size() + bytes_; }
  void append_to(std::string& out) const {
    out.append(before_item_.bytes()).append(before_key_.bytes()).append(key_);
    out.append(before_value_.bytes()).append(value_).append(after_value_.bytes());
  }

 private:
  std::string_view key_, value_;
  FieldHeads before_item_, before_key_, before_value_, after_value_;
  std::size_t bytes_ = 0;  // after before_item_
};

ItemView view_of_item(schema::KeyValue::Reader item) {
  return {.key = view(item.getKey()),
          .value = view(item.getValue()),
          .create_revision = Revision(item.getCreateRevision()),
          .mod_revision = Revision(item.getModRevision()),
          .version = item.getVersion(),
          .lease = LeaseId(item.getLease())};
}

}  // namespace

std::string serialize_event(schema::WatchEvent::Reader event, bool with_previous) {
  const ItemField current(pb::Event::kKvFieldNumber, view_of_item(event.getCurrent()));
  std::optional<ItemField> previous;
  if (with_previous)
    previous.emplace(pb::Event::kPrevKvFieldNumber, view_of_item(event.getPrevious()));
  FieldHeads type, head;
  type.number(pb::Event::kTypeFieldNumber, event.getDeleted() ? pb::Event::DELETE : pb::Event::PUT);
  const std::size_t bytes = type.size() + current.size() + (previous ? previous->size() : 0);
  head.length(pb::WatchResponse::kEventsFieldNumber, bytes);
  std::string out;
  out.reserve(head.size() + bytes);
  current.append_to(out.append(head.bytes()).append(type.bytes()));
  if (previous) previous->append_to(out);
  return out;
}

void RangeParts::add(const ItemView& item) {
  const ItemField field(pb::RangeResponse::kKvsFieldNumber, item);
  field.append_to(part_with_room(field.size()));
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
