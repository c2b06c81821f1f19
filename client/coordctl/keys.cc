#include "client/coordctl/keys.h"

#include <fmt/format.h>

#include <utility>

#include "client/coordctl/text.h"

namespace coord::ctl {

KeyRange prefix_from(std::string prefix, std::string from) {
  if (from <= prefix) return KeyRange::prefix(std::move(prefix));
  // The smallest key above all keys with the prefix.
  std::string end = std::move(prefix);
  while (!end.empty() && end.back() == '\xff') end.pop_back();
  if (end.empty()) return KeyRange::from(std::move(from));
  end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  if (from > end) from = end;
  return KeyRange::between(std::move(from), std::move(end));
}

Result<std::uint64_t> count_keys(Client& client, const KeyRange& range, RangeOptions options) {
  options.count_only = true;
  while (true) {
    Result<RangeResult> page = client.range(range, options);
    if (!page) return page.error();
    if (!page->more) return page->count;
    options.revision = page->revision;
    options.cursor = std::move(page->cursor);
  }
}

std::string prefix_hint(Client& client, std::string_view command, const std::string& key,
                        RangeOptions options) {
  constexpr std::size_t kCountedMax = 100;
  constexpr milliseconds kTimeout{500};
  const bool star = key.size() > 1 && key.back() == '*';
  const std::string prefix = key.substr(0, key.size() - (star ? 1 : 0));
  options.limit = kCountedMax + 1;
  options.keys_only = true;
  options.timeout = kTimeout;
  const Result<RangeResult> found = client.range(KeyRange::prefix(prefix), std::move(options));
  if (!found || found->items.empty() || found->items.front().key == key) return {};
  const std::size_t count = found->items.size();
  const std::string how_many = count > kCountedMax
                                   ? fmt::format("more than {} keys begin", kCountedMax)
                               : count == 1 ? "1 key begins"
                                            : fmt::format("{} keys begin", count);
  return fmt::format("{}{} with {}: coordctl {} {} --prefix",
                     star ? "* has no meaning in a key; " : "", how_many, brief(prefix), command,
                     shell_word(prefix));
}

}  // namespace coord::ctl
