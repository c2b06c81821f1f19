#include "service/state/tree/acl.h"

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "schema/codec.h"
#include "schema/limits.h"
#include "service/state/encoding.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr AclEntry kOpenAclEntry{NodePermission::kAll, "world", "anyone"};
constexpr std::size_t kAclEntryBytesMin = 12;

bool is_anyone(const AclEntry& entry) {
  return entry.scheme == kOpenAclEntry.scheme && entry.id == kOpenAclEntry.id;
}

AclEntry read_acl_entry(Decoder& in) {
  const AclEntry entry{in.u32(), in.bytes(), in.bytes()};
  if (!in.ok()) unreadable_record(Table::kNodes, "an ACL");
  return entry;
}

std::optional<std::uint32_t> decimal_up_to(std::string_view text, std::uint32_t max) {
  std::uint32_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  if (error != std::errc() || end != text.data() + text.size() || number > max) return std::nullopt;
  return number;
}

struct Ipv4Network {
  std::uint32_t address = 0;
  std::uint32_t mask = UINT32_MAX;
};

// A.B.C.D or A.B.C.D/BITS.
std::optional<Ipv4Network> parse_ipv4_network(std::string_view text) {
  Ipv4Network network;
  if (const std::size_t slash = text.find('/'); slash != std::string_view::npos) {
    const auto bits = decimal_up_to(text.substr(slash + 1), 32);
    if (!bits) return std::nullopt;
    network.mask = *bits == 0 ? 0 : UINT32_MAX << (32 - *bits);
    text = text.substr(0, slash);
  }
  for (int left = 3; left >= 0; --left) {
    const std::size_t end = left == 0 ? text.size() : text.find('.');
    const auto byte = decimal_up_to(text.substr(0, end), 255);
    if (!byte || end == std::string_view::npos) return std::nullopt;
    network.address = network.address << 8 | *byte;
    if (left > 0) text.remove_prefix(end + 1);
  }
  return network;
}

bool is_valid_acl_id(const AclEntry& entry, const AclCaller& caller) {
  if (entry.scheme == kUserScheme) return caller.user && !entry.id.empty();
  if (entry.scheme == "digest") {
    // USER:HASH. Colons at the end do not count.
    const std::string_view id = entry.id.substr(0, entry.id.find_last_not_of(':') + 1);
    return std::ranges::count(id, ':') == 1;
  }
  if (entry.scheme == "ip") return parse_ipv4_network(entry.id).has_value();
  if (entry.scheme == "x509") return entry.id.contains('=');
  return is_anyone(entry);
}

// A caller's ids, so that a long ACL costs one search for each entry.
class CallerIds {
 public:
  explicit CallerIds(const AclCaller& caller) {
    for (const auto id : caller.ids) {
      if (view(id.getScheme()) == "ip") {
        address_ = parse_ipv4_network(view(id.getId()));
      } else {
        names_.emplace_back(view(id.getScheme()), view(id.getId()));
      }
    }
    if (caller.user && !caller.user->empty()) names_.emplace_back(kUserScheme, *caller.user);
    std::ranges::sort(names_);
  }

  bool match(const AclEntry& entry) const {
    if (entry.scheme != "ip") {
      return std::ranges::binary_search(names_, std::pair(entry.scheme, entry.id));
    }
    const auto network = parse_ipv4_network(entry.id);
    return address_ && network && ((address_->address ^ network->address) & network->mask) == 0;
  }

 private:
  std::vector<std::pair<std::string_view, std::string_view>> names_;  // scheme, id
  std::optional<Ipv4Network> address_;
};

AclEntry to_acl_entry(schema::AclEntry::Reader entry) {
  return {entry.getPermissions(), view(entry.getScheme()), view(entry.getId())};
}

}  // namespace

std::string encode_acl(std::span<const AclEntry> entries) {
  std::string acl;
  if (entries.size() == 1 && entries.front() == kOpenAclEntry) return acl;
  for (const AclEntry& entry : entries) {
    Encoder(acl).u32(entry.permissions).bytes(entry.scheme).bytes(entry.id);
  }
  return acl;
}

std::vector<AclEntry> decode_acl(std::string_view acl) {
  if (acl.empty()) return {kOpenAclEntry};
  std::vector<AclEntry> entries;
  for (Decoder in(acl); !in.complete();) entries.push_back(read_acl_entry(in));
  return entries;
}

bool acl_allows(std::string_view acl, const AclCaller& caller, std::uint32_t permissions) {
  if (acl.empty() || caller.admin) return true;
  const CallerIds ids(caller);
  for (Decoder in(acl); !in.complete();) {
    const AclEntry entry = read_acl_entry(in);
    if ((entry.permissions & permissions) != 0 && (is_anyone(entry) || ids.match(entry))) {
      return true;
    }
  }
  return false;
}

std::optional<std::string> resolve_acl(capnp::List<schema::AclEntry>::Reader list,
                                       const AclCaller& caller) {
  if (list.size() == 1 && to_acl_entry(list[0]) == kOpenAclEntry) return std::string();
  if (list.size() == 0 || list.size() > limits::kAclBytesMax / kAclEntryBytesMin) {
    return std::nullopt;
  }
  std::set<AclEntry> seen;
  std::vector<AclEntry> entries;
  std::size_t bytes = 0;
  const auto add = [&](const AclEntry& entry) {
    entries.push_back(entry);
    bytes += kAclEntryBytesMin + entry.scheme.size() + entry.id.size();
  };
  for (const auto given : list) {
    const AclEntry entry = to_acl_entry(given);
    if (!seen.insert(entry).second) continue;
    const std::size_t before = entries.size();
    if (entry.scheme == "auth") {
      for (const auto id : caller.ids) {
        // An address is no login.
        if (view(id.getScheme()) == "ip") continue;
        add({entry.permissions, view(id.getScheme()), view(id.getId())});
      }
    } else if (is_valid_acl_id(entry, caller)) {
      add(entry);
    }
    if (entries.size() == before || bytes > limits::kAclBytesMax) return std::nullopt;
  }
  return encode_acl(entries);
}

std::size_t acl_bytes_max(capnp::List<schema::AclEntry>::Reader list,
                          capnp::List<schema::AclId>::Reader ids) {
  std::size_t bytes = 0;
  const auto add = [&bytes](auto id) {
    bytes += kAclEntryBytesMin + id.getScheme().size() + id.getId().size();
  };
  for (const auto entry : list) {
    if (bytes > limits::kAclBytesMax) break;
    add(entry);
    if (view(entry.getScheme()) != "auth") continue;
    for (const auto id : ids) add(id);
  }
  return bytes;
}

}  // namespace coord::service
