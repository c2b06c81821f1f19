// Collects the ids of the scheme "sasl" in ACLs, and makes one note for each user that they need.
#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "schema/identity.h"

namespace coord::service::zookeeper {

class Principals final {
 public:
  void add(std::string_view id) { by_service_[on_any_host(id)].emplace(id); }

  void append_to(std::vector<std::string>& notes) const {
    std::set<std::string> made_up;
    for (const auto& [service, ids] : by_service_) {
      std::string note = fmt::format("ACLs name {:?}", fmt::join(ids, ", "));
      const std::string identity = std::string(kSaslIdentityPrefix) + service;
      // Any client can write an ACL, and an administrator will paste this command into a shell.
      // A leading star would admit a whole realm.
      if (validate_identity(identity).ok() && validate_sasl_pattern(identity).ok() &&
          !service.starts_with('*') && identity.find_first_of("'\\") == std::string::npos) {
        note += fmt::format(
            "; with access control, unless a user admits it already, run: "
            "coordctl user add {} --role ROLE --identity '{}'",
            user_for(service, made_up), identity);
      } else {
        note += "; there is no command for it, because of its length or its characters";
      }
      notes.push_back(note);
    }
  }

 private:
  // A user passes the ACLs that have its name, so it must not get the name of another id.
  std::string user_for(const std::string& service, std::set<std::string>& made_up) const {
    constexpr std::string_view kSigns = "-.@+";  // a user's name cannot start with one
    const PrincipalParts parts = split_principal(service);
    std::string name =
        fmt::format("{}{}{}", parts.primary, parts.host.empty() ? "" : "_hosts", parts.realm);
    for (char& c : name) {
      const bool is_word =
          (lower_letter(c) >= 'a' && lower_letter(c) <= 'z') || (c >= '0' && c <= '9');
      if (!is_word && (&c == name.data() || !kSigns.contains(c))) c = '_';
    }
    if (name == service) return name;
    while (by_service_.contains(name) || !made_up.insert(name).second) name += '_';
    return name;
  }

  std::map<std::string, std::set<std::string>> by_service_;
};

}  // namespace coord::service::zookeeper
