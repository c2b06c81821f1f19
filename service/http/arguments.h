// The named arguments of a request, from its query and from the fields of its JSON body.
//
// A handler asks for each argument that it understands, and then calls finish(), which reports the
// first malformed one, or an unknown one: an ignored typo could delete too much.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::service::http {

// Names must be string literals. A getter returns null if the argument is absent, null or
// malformed.
class Arguments final {
 public:
  // `query` is without the question mark. If it repeats the argument `repeatable`, the values are
  // joined by commas.
  explicit Arguments(std::string_view query = {}, std::string_view repeatable = {});
  ~Arguments();
  Arguments(const Arguments&) = delete;
  Arguments& operator=(const Arguments&) = delete;

  // Adds the fields of a JSON object, which may contain `values_max` values in all. A blank body
  // has no fields.
  void add_body(std::string_view body, std::size_t values_max);

  bool has(std::string_view name) const;
  std::optional<std::string> bytes(std::string_view name);
  // A non-empty array in the body. Empty if it is absent or malformed.
  std::vector<std::string> bytes_array(std::string_view name);
  // As bytes(), but refused in the query, which proxies log.
  std::optional<std::string> secret(std::string_view name);
  std::optional<std::string> text(std::string_view name);
  std::optional<std::uint64_t> number(std::string_view name,
                                      std::uint64_t max = std::numeric_limits<uint64_t>::max());
  // For revisions, tokens and ids, whose zero would mean "none" or "any" to the services.
  std::optional<std::uint64_t> positive(std::string_view name);
  std::optional<std::int64_t> integer(std::string_view name);
  std::optional<bool> boolean(std::string_view name);
  bool flag(std::string_view name) { return boolean(name).value_or(false); }
  std::optional<milliseconds> duration(std::string_view name, milliseconds max);
  // The index of the argument's value among `choices`.
  std::optional<std::size_t> choice(std::string_view name,
                                    const std::vector<std::string_view>& choices);

  // For an array of objects. Each object's arguments are finished after `visit`.
  unsigned array_size(std::string_view name);
  void for_each(std::string_view name, const std::function<void(Arguments&, unsigned)>& visit);

  void require(std::string_view name);
  // Records an error, such as reject("limit", "must be a number").
  void reject(std::string_view name, std::string_view complaint);
  Status finish();

 private:
  struct Argument {
    std::string name;
    std::string text = {};                  // from the query
    const nlohmann::json* field = nullptr;  // from the body
    bool used = false;
  };

  void add(Argument argument);
  void add_fields(const nlohmann::json& object);
  const Argument* take(std::string_view name);
  std::optional<std::string> bytes_of(std::string_view name, const nlohmann::json& field);
  // The argument as a query would spell it. Null for an array or an object.
  std::optional<std::string> scalar(std::string_view name, std::string_view complaint);
  void fail(Error error);

  std::vector<Argument> arguments_;
  std::vector<std::string_view> asked_;  // for suggestions
  std::unique_ptr<nlohmann::json> body_;
  std::string path_;  // of a nested object, such as "then[2]."
  Status status_;     // the first malformed argument
  Status missing_;    // reported last, because a misspelled name also causes it
};

}  // namespace coord::service::http
