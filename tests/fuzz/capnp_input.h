// Cap'n Proto messages as inputs, and calls without a schema.
#pragma once

#include <capnp/any.h>
#include <capnp/serialize.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace coord::fuzz {

inline std::string serialized(capnp::MessageBuilder& message) {
  const auto words = capnp::messageToFlatArray(message);
  return {words.asChars().begin(), words.asChars().size()};
}

// Calls `use` with the message's root. Returns false if that throws, as a malformed pointer does.
template <class Root>
bool read_root(std::string_view bytes, const auto& use) {
  std::vector<capnp::word> words(bytes.size() / sizeof(capnp::word) + 1);
  bytes.copy(reinterpret_cast<char*>(words.data()), bytes.size());
  try {
    capnp::FlatArrayMessageReader reader(kj::arrayPtr(words.data(), words.size()),
                                         {.traversalLimitInWords = 1 << 13});
    use(reader.getRoot<Root>());
  } catch (const kj::Exception&) {
    return false;
  }
  return true;
}

// Cap'n Proto 1.x has a fourth parameter, with hints.
auto make_request(auto client, std::uint64_t interface, std::uint16_t method,
                  kj::Maybe<capnp::MessageSize> size = nullptr) {
  if constexpr (requires { client.typelessRequest(interface, method, size); }) {
    return client.typelessRequest(interface, method, size);
  } else {
    return client.typelessRequest(interface, method, size, {});
  }
}

}  // namespace coord::fuzz
