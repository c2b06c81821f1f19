#include "service/etcd/gateway/gateway_printer.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/encoding.h"
#include "raft/base/json_writer.h"

namespace coord::service::etcd {

namespace {

void append_json_number(std::string& out, const google::protobuf::FieldDescriptor& field,
                        std::uint64_t value) {
  using Field = google::protobuf::FieldDescriptor;
  const auto end = std::back_inserter(out);
  if (field.type() == Field::TYPE_BOOL) {
    out += value != 0 ? "true" : "false";
  } else if (field.type() == Field::TYPE_INT64) {
    fmt::format_to(end, "\"{}\"", static_cast<std::int64_t>(value));
  } else if (field.type() == Field::TYPE_UINT64) {
    fmt::format_to(end, "\"{}\"", value);
  } else if (field.type() != Field::TYPE_ENUM) {
    fmt::format_to(end, "{}", value);
  } else if (const auto* named = field.enum_type()->FindValueByNumber(static_cast<int>(value))) {
    fmt::format_to(end, "\"{}\"", named->name());
  } else {
    fmt::format_to(end, "{}", static_cast<int>(value));
  }
}

}  // namespace

JsonPrinter::JsonPrinter(const google::protobuf::Message& message, std::vector<std::string> parts)
    : wire_(message.SerializeAsString()), later_(std::move(parts)), held_bytes_(wire_.size()) {
  std::erase(later_, "");
  if (!later_.empty()) {
    for (const std::string& part : later_) held_bytes_ += part.size();
    // The parts belong among the message's fields. The tag of a field below 16 is one byte.
    const std::size_t before = bytes_before(static_cast<unsigned char>(later_[0][0]) >> 3);
    later_.push_back(wire_.substr(before));
    wire_.resize(before);
    std::ranges::reverse(later_);
  }
  open_.push_back({.type = message.GetDescriptor(), .end = wire_.size()});
}

void JsonPrinter::print(std::string& out, std::size_t bytes) {
  const std::size_t enough = out.size() + bytes;
  while (!done() && out.size() < enough) {
    if (bytes_left_ > 0) {
      print_base64(out, enough - out.size());
    } else if (position_ < open_.back().end) {
      print_field(out);
    } else if (open_.size() == 1 && !later_.empty()) {
      wire_ = std::move(later_.back());
      later_.pop_back();
      position_ = 0;
      open_.back().end = wire_.size();
    } else {
      close(out);
    }
  }
}

std::size_t JsonPrinter::bytes_before(std::uint64_t number) {
  constexpr std::uint64_t kLengthDelimited = 2;
  std::size_t bytes = 0;
  for (; position_ < wire_.size(); bytes = position_) {
    const std::uint64_t tag = read_varint();
    if (tag >> 3 >= number) break;
    const std::uint64_t value = read_varint();
    if ((tag & 7) == kLengthDelimited) position_ += value;
  }
  position_ = 0;
  return bytes;
}

void JsonPrinter::print_field(std::string& out) {
  const Field* field = open_.back().type->FindFieldByNumber(static_cast<int>(read_varint() >> 3));
  CHECK(field != nullptr && !field->is_packed(), "in {}", open_.back().type->name());
  print_name(out, *field);
  const std::uint64_t value = read_varint();  // or the length
  if (field->type() == Field::TYPE_MESSAGE) {
    open_.push_back({.type = field->message_type(), .end = position_ + value});
  } else if (field->type() == Field::TYPE_BYTES) {
    out += value == 0 ? "\"\"" : "\"";
    bytes_left_ = value;
  } else if (field->type() == Field::TYPE_STRING) {
    const std::string_view text = std::string_view(wire_).substr(position_, value);
    out += JsonWriter().text(JsonWriter::kItem, text).take();
    position_ += value;
  } else {
    append_json_number(out, *field, value);
  }
}

// The items of a repeated field follow each other, and share the name.
void JsonPrinter::print_name(std::string& out, const Field& field) {
  const Field*& last = open_.back().last;
  if (last != nullptr && last != &field && last->is_repeated()) out += ']';
  out += last == nullptr ? '{' : ',';
  if (last == &field) return;
  out.append("\"").append(field.name()).append(field.is_repeated() ? "\":[" : "\":");
  last = &field;
}

void JsonPrinter::print_base64(std::string& out, std::size_t bytes) {
  // Whole groups of three, because only the last may be padded.
  const std::size_t taken = std::min(bytes_left_, (bytes / 4 + 1) * 3);
  out += to_base64(std::string_view(wire_).substr(position_, taken));
  position_ += taken;
  bytes_left_ -= taken;
  if (bytes_left_ == 0) out += '"';
}

void JsonPrinter::close(std::string& out) {
  const Field* last = open_.back().last;
  out += last == nullptr ? "{}" : last->is_repeated() ? "]}" : "}";
  open_.pop_back();
}

std::uint64_t JsonPrinter::read_varint() {
  std::uint64_t value = 0;
  for (unsigned shift = 0;; shift += 7) {
    const auto byte = static_cast<unsigned char>(wire_[position_++]);
    value |= std::uint64_t{byte & 0x7fu} << shift;
    if (byte < 0x80) return value;
  }
}

}  // namespace coord::service::etcd
