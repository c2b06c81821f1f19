// Collects the ids of the scheme "sasl" in ACLs, and makes one note for each user that they need.
#pragma once

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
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
    for (const auto& [service, ids] : by_service_) {
      std::string note = fmt::format("ACLs name {:?}", fmt::join(ids, ", "));
      const std::string identity = std::string(kSaslIdentityPrefix) + service;
      // Any client can write an ACL, and an administrator will paste this command into a shell.
      if (validate_identity(identity).ok() && identity.find_first_of("'\\") == std::string::npos) {
        note += fmt::format(
            "; with access control, run: coordctl user add {} --role ROLE --identity '{}'",
            user_for(service), identity);
      }
      notes.push_back(note);
    }
  }

 private:
  // Keeps the realm, because a user passes the ACLs that have its name.
  static std::string user_for(std::string_view service) {
    const PrincipalParts parts = split_principal(service);
    std::string name =
        fmt::format("{}{}{}", parts.primary, parts.host.empty() ? "" : "_hosts", parts.realm);
    const auto is_special = [](char c) {
      return (lower_letter(c) < 'a' || lower_letter(c) > 'z') && (c < '0' || c > '9') && c != '.';
    };
    std::ranges::replace_if(name, is_special, '_');
    return name;
  }

  std::map<std::string, std::set<std::string>> by_service_;
};

}  // namespace coord::service::zookeeper
