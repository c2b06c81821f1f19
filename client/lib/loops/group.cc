// Groups as others than their workers see them: routing by the mirror keys, and inspection.
#include "coord/group.h"

#include <algorithm>
#include <charconv>

#include "client/lib/handles.h"
#include "client/lib/perform/perform.h"
#include "schema/model.h"

namespace coord {
namespace {

constexpr std::uint32_t kShowPageEntries = 512;

// Zero if the text is no number.
template <class Number>
Number mirrored_number(std::string_view text) {
  Number number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

// The counts are those of the last page.
void add_page(GroupInfo& group, GroupInfo page, std::uint32_t first_shard) {
  group.shards.resize(first_shard);
  page.shards.insert(page.shards.begin(), group.shards.begin(), group.shards.end());
  page.workers.insert(page.workers.begin(), group.workers.begin(), group.workers.end());
  group = std::move(page);
}

}  // namespace

std::uint32_t shard_of(std::string_view key, std::uint32_t shards) {
  CHECK(shards != 0, "shard_of() needs at least one shard");
  constexpr std::uint32_t kPolynomial = 0xEDB88320;  // of IEEE 802.3, with its bits reversed
  std::uint32_t crc = UINT32_MAX;
  for (const char byte : key) {
    crc ^= static_cast<unsigned char>(byte);
    for (int bit = 0; bit < 8; ++bit) crc = (crc >> 1) ^ ((crc & 1) * kPolynomial);
  }
  return ~crc % shards;
}

Result<ShardOwner> Group::owner_of(std::string_view key) const {
  const Result<ViewSnapshot> mirror = view_.snapshot();
  if (!mirror.ok()) return mirror.error();
  const std::string prefix = service::group_mirror_prefix(name_);
  const KeyValue* const count = mirror->find(prefix + "shards");
  const std::uint32_t shards = count ? mirrored_number<std::uint32_t>(count->value) : 0;
  if (shards == 0) {
    return make_error(ErrorCode::kLockNotFound, "the group {:?} has no workers or no shards",
                      name_);
  }
  const std::uint32_t shard = shard_of(key, shards);
  const KeyValue* const owner = mirror->find(fmt::format("{}owner/{}", prefix, shard));
  const KeyValue* const worker = owner ? mirror->find(prefix + "worker/" + owner->value) : nullptr;
  if (worker == nullptr) {
    return make_error(ErrorCode::kLockNotFound, "shard {} of {:?} has no owner", shard, name_);
  }
  return ShardOwner{.shard = shard,
                    .token = LockToken(owner->create_revision.value()),
                    .session = LeaseId(mirrored_number<std::uint64_t>(owner->value)),
                    .value = worker->value};
}

Result<std::vector<GroupWorker>> Group::workers() const {
  const Result<ViewSnapshot> mirror = view_.snapshot();
  if (!mirror.ok()) return mirror.error();
  const std::string prefix = service::group_mirror_prefix(name_) + "worker/";
  std::vector<GroupWorker> found;
  for (const auto& item : mirror->items()) {
    if (!item->key.starts_with(prefix)) continue;
    found.push_back(
        {LeaseId(mirrored_number<std::uint64_t>(item->key.substr(prefix.size()))), item->value});
  }
  return found;
}

namespace internal {

rpc::Task<Status> perform(Core& core, op::OpenGroup& op, Group& result) {
  op::OpenView mirror{service::group_mirror_prefix(op.name), op.options};
  result = Access::group(op.name);
  co_return co_await perform(core, mirror, result.view());
}

rpc::Task<Status> perform(Core& core, op::ShowGroup& op, GroupInfo& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.group().showRequest();
    request.setName(to_data(op.name));
    request.setLimit(kShowPageEntries);
    if (!position.cursor.empty()) request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      position = {.cursor = to_string(answer.getCursor()), .more = answer.hasCursor()};
      add_page(result, to_group_info(answer.getInfo()), answer.getInfo().getFirstShard());
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ListGroups& op, std::vector<GroupInfo>& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.group().listRequest();
    request.setPrefix(to_data(op.prefix));
    if (!position.cursor.empty()) request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      auto page = decode_all(answer.getGroups(), to_group_info);
      position = {.cursor = to_string(answer.getCursor()), .more = answer.getMore()};
      std::ranges::move(page, std::back_inserter(result));
    });
  });
}

}  // namespace internal
}  // namespace coord
