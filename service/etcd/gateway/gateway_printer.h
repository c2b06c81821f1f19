// Writes a response message as JSON, in slices, so that a large one can be spread over turns of the
// loop, which libprotobuf's printer cannot. No I/O.
//
// The format is etcd's: no spaces, fields in order under their declared names, defaults left out,
// 64-bit integers as strings, enums by name, and bytes in base64.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace coord::service::etcd {

class JsonPrinter final {
 public:
  // Keeps the message in its wire format, which is the cheapest copy. That format already has the
  // fields in order, without defaults. `parts` are serialized messages of the same type, with
  // nothing but the first items of one repeated field: see Call::send_joined().
  explicit JsonPrinter(const google::protobuf::Message& message,
                       std::vector<std::string> parts = {});

  // Appends about `bytes` of the text to `out`, or the rest of it.
  void print(std::string& out, std::size_t bytes);
  bool done() const { return open_.empty(); }
  std::size_t held_bytes() const { return held_bytes_; }

 private:
  using Field = google::protobuf::FieldDescriptor;

  // An unfinished message.
  struct Level {
    const google::protobuf::Descriptor* type = nullptr;
    std::size_t end = 0;          // in wire_
    const Field* last = nullptr;  // null before its first field
  };

  // The size of the fields at the start of wire_ whose numbers are below `number`.
  std::size_t bytes_before(std::uint64_t number);
  void print_field(std::string& out);
  void print_name(std::string& out, const Field& field);
  void print_base64(std::string& out, std::size_t bytes);
  void close(std::string& out);
  std::uint64_t read_varint();

  std::string wire_;                // the piece that is being printed: whole fields of the message
  std::vector<std::string> later_;  // the other pieces, the last first
  std::size_t held_bytes_ = 0;      // all pieces, at the start
  std::size_t position_ = 0;
  std::size_t bytes_left_ = 0;  // of the bytes field that is being printed
  std::vector<Level> open_;     // the outermost first
};

}  // namespace coord::service::etcd
