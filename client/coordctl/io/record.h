// Record: a key and its value on their way into the cluster, and the JSON that holds some.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::ctl {

// The strings of a record that are in base64: Coord encodes none, Consul the values, etcd all.
enum class Base64 : std::uint8_t { kNone, kValues, kAll };

// The flags that describe the input. The defaults refuse input that may be misread.
struct RecordOptions {
  std::optional<Base64> base64 = {};  // unset: as the format shows
  bool empty_values = false;          // a missing value is an empty one
  bool leased = false;                // keys with a lease or TTL may become permanent
};

// Whether the key is also the base64 of a text, as "file" is.
bool looks_like_base64(const std::string& key);

struct Record {
  std::string key = {};
  std::string value = {};
  std::string consul_namespace = {};  // "PARTITION/NAMESPACE"; empty: not from Consul
  bool leased = false;                // it had a lease where it came from
  bool has_value = false;             // the field is there, and is not null
  bool has_revisions = false;
  bool has_flags = false;     // Consul's
  bool is_folder = false;     // Consul's marker of one
  bool assumed_text = false;  // neither the format nor the user has named its encoding
  bool has_more = false;      // etcd's response was cut by a limit
};

// Parses one JSON value: a key of `export`, `get -o json`, `etcdctl get -w json` or `consul kv
// export`, an array of keys, or etcd's whole response. All keys of an array have one encoding.
// Fails with kInvalidArgument and the cause.
Result<std::deque<Record>> parse_records(std::string_view text, const RecordOptions& options = {});

// Checks that need all records of an array or a file, because one record proves nothing: "blue" is
// valid base64, and etcd omits an empty value. They fail with kInvalidArgument and the remedy.
class RecordSurvey final {
 public:
  // Coord writes lines, so an array is another program's.
  enum class Shape : std::uint8_t { kLines, kArray };

  void add(const Record& record);
  // Fails if the records that were assumed to be text may be in base64.
  Status check_encoding(Shape shape) const;
  // Fails if no record has a value.
  Status check_values(const RecordOptions& options) const;

 private:
  bool has_keys_ = false;
  bool has_values_ = false;
  bool has_consul_ = false;
  // The others describe the records that were assumed to be text.
  std::uint64_t assumed_ = 0;
  std::uint64_t readable_keys_ = 0;  // decode to printable text
  bool keys_decode_ = true;
  bool values_decode_ = true;
  bool has_bytes_ = false;        // a value is not empty
  bool lacks_revisions_ = false;  // as a key of Consul does
};

}  // namespace coord::ctl
