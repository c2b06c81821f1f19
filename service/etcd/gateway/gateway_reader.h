// Reads a request message from JSON, in pieces of any size, so that a large one can be spread over
// turns of the loop. No I/O.
//
// It accepts what etcd does: a field under its name or in camelCase, an integer as a number or a
// string, an enum by name or number, bytes in base64 or as an array of numbers, null for an absent
// field, and unknown fields. It also accepts URL-safe or unpadded base64, and a byte order mark.
//
// libprotobuf's parser cannot pause. It also ignores an unknown enum name whenever it ignores
// unknown fields, which would turn a misspelled comparison into another one.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coord::service::etcd {

class JsonReader final {
 public:
  // Objects and arrays within each other. A nested transaction takes three.
  static constexpr std::size_t kDepthMax = 100;
  // In all repeated fields together. An item takes far more memory than its text.
  static constexpr std::size_t kItemsMax = 16'384;

  // Clears `message`, which must outlive the reader.
  explicit JsonReader(google::protobuf::Message& message);

  // Returns the number of bytes used: all, unless the message ends or is malformed.
  std::size_t feed(std::string_view text);
  // Call it at the end of the input. Nothing but white space is neither done() nor failed().
  void finish();

  bool begun() const { return !open_.empty() || token_ != Token::kNone; }
  bool done() const { return next_ == Next::kNothing && !failed(); }
  bool failed() const { return !error_.empty(); }
  // Has the cause and the line. It quotes no value but an enum's, because one may be a password.
  const std::string& error() const { return error_; }

 private:
  using Field = google::protobuf::FieldDescriptor;

  enum class Next { kValue, kValueOrEnd, kName, kNameOrEnd, kColon, kCommaOrEnd, kNothing };
  enum class Token { kNone, kWord, kString, kEscape };
  // What becomes of a string's content.
  enum class Content { kText, kBase64, kIgnored };

  // An unfinished object or array.
  struct Level {
    bool is_array = false;
    google::protobuf::Message* message = nullptr;  // null within an unknown field
    const Field* field = nullptr;                  // of `message`, being read; null: unknown
  };

  // The grammar. Each of these removes what it has used from `text`.
  void read_punctuation(std::string_view& text);
  void read_word(std::string_view& text);
  void read_string(std::string_view& text);
  void read_escape(std::string_view& text);

  void begin_value(char first);
  void begin_string(Content content);
  void append(std::string_view content);
  void append_base64(std::string_view digits);
  void append_utf16(std::uint32_t unit);
  void end_string();
  void end_word();
  void end_value();

  // The message.
  void open_object();
  void open_array();
  void close();
  void select_field();
  void store_string();
  void store_word();
  void store_integer();
  const Field* field() const { return open_.empty() ? nullptr : open_.back().field; }
  // Whether the current field takes a single value here. Fails if it does not.
  bool admit_value();

  void fail(std::string_view complaint);
  void fail_type();

  google::protobuf::Message& root_;
  std::vector<Level> open_;  // the outermost first
  Next next_ = Next::kValue;
  Token token_ = Token::kNone;
  Content content_ = Content::kText;
  std::string value_;   // the current word, or the current string's decoded content
  std::string escape_;  // what follows the backslash so far
  std::string octets_;  // of a bytes field that is given as an array
  std::uint32_t high_surrogate_ = 0;
  // Of base64: the bits that make no whole byte yet, and whether "=" has ended the digits.
  std::uint32_t bits_ = 0;
  unsigned bit_count_ = 0;
  bool padded_ = false;
  std::size_t items_ = 0;
  std::size_t line_ = 1;
  std::string error_;
};

}  // namespace coord::service::etcd
