#include "jepsen/client/worker.h"

#include <fmt/format.h>

#include <thread>

namespace coord::jepsen {

Worker::Worker(Client& client, History& history, const Plan& plan, int number)
    : client_(client),
      history_(history),
      plan_(plan),
      number_(number),
      random_(plan.seed * 1000 + static_cast<std::uint64_t>(number)) {}

void Worker::rest() {
  const auto longest = static_cast<std::uint64_t>(plan_.pause.count()) * 2;
  if (longest > 0) sleep(milliseconds(random(longest + 1)));
}

void Worker::sleep(milliseconds time) {
  std::this_thread::sleep_for(time);
}

std::uint64_t Worker::random(std::uint64_t limit) {
  return std::uniform_int_distribution<std::uint64_t>(0, limit - 1)(random_);
}

std::string Worker::unique() {
  return fmt::format("{}-{}-{}", plan_.client, number_, ++made_);
}

std::optional<GetResult> Worker::get(const std::string& key) {
  const auto id = history_.begin("read", Json().text("key", key));
  auto got = client_.get(key);
  if (!got) {
    history_.fail(id, got.error());
    return {};
  }
  history_.succeed(id, Json()
                           .number("revision", got->revision.value())
                           .object("records", Json().record(key, got->record)));
  return *got;
}

std::optional<RangeResult> Worker::list(const std::string& prefix) {
  const auto id = history_.begin("read", Json().text("prefix", prefix));
  auto got = client_.range(KeyRange::prefix(prefix));
  if (!got) {
    history_.fail(id, got.error());
    return {};
  }
  Json records;
  for (const KeyValue& item : got->items) records.record(item.key, item);
  history_.succeed(id, Json()
                           .number("revision", got->revision.value())
                           .flag("more", got->more)
                           .object("records", records));
  return *got;
}

void Worker::read_at_the_end(const std::string& prefix) {
  constexpr int kTries = 10;  // each takes as long as the client's timeout
  for (int left = kTries; left > 0 && !list(prefix); --left) rest();
}

std::optional<PutResult> Worker::put(const std::string& key, const std::string& value,
                                     PutOptions options) {
  Json call;
  call.object("put", Json().text(key, value));
  if (options.guard.token != LockToken{}) call.number("guard", options.guard.token.value());
  if (options.lease != LeaseId{}) call.number("lease", options.lease.value());
  const auto id = history_.begin("write", call);
  options.want_previous = true;
  auto put = client_.put(key, value, std::move(options));
  if (!put) {
    history_.fail(id, put.error());
    return {};
  }
  history_.succeed(id, Json()
                           .number("revision", put->revision.value())
                           .flag("succeeded", true)
                           .object("before", Json().record(key, put->previous)));
  return *put;
}

std::optional<DeleteResult> Worker::del(const std::string& key) {
  const auto id = history_.begin("write", Json().object("put", Json().nothing(key)));
  auto deleted = client_.del(key, {.want_previous = true});
  if (!deleted) {
    history_.fail(id, deleted.error());
    return {};
  }
  std::optional<KeyValue> before;
  if (!deleted->previous.empty()) before = deleted->previous.front();
  history_.succeed(id, Json()
                           .number("revision", deleted->revision.value())
                           .flag("succeeded", true)
                           .object("before", Json().record(key, before)));
  return *deleted;
}

std::optional<CasResult> Worker::cas(const std::string& key,
                                     const std::optional<std::string>& expected,
                                     const std::string& value) {
  Json expect;
  expected ? expect.text(key, *expected) : expect.nothing(key);
  const auto id = history_.begin(
      "write", Json().object("expect", expect).object("put", Json().text(key, value)));
  auto swapped = client_.cas(key, expected ? Expect::value(*expected) : Expect::absent(), value);
  if (!swapped) {
    history_.fail(id, swapped.error());
    return {};
  }
  Json answer;
  answer.number("revision", swapped->revision.value()).flag("succeeded", swapped->succeeded);
  if (!swapped->succeeded) answer.object("before", Json().record(key, swapped->current));
  history_.succeed(id, answer);
  return *swapped;
}

std::optional<TxnResult> Worker::change(const Change& first, const Change& second) {
  const auto id = history_.begin(
      "write",
      Json()
          .object("expect",
                  Json().text(first.key, first.expected).text(second.key, second.expected))
          .object("put", Json().text(first.key, first.value).text(second.key, second.value)));
  auto done = client_.txn(
      Txn()
          .when(txn::value(first.key) == first.expected, txn::value(second.key) == second.expected)
          .then(txn::put(first.key, first.value), txn::put(second.key, second.value)));
  if (!done) {
    history_.fail(id, done.error());
    return {};
  }
  Json answer;
  answer.number("revision", done->revision.value()).flag("succeeded", done->succeeded);
  if (!done->succeeded) {
    const std::string& key = done->failed_compare == 0 ? first.key : second.key;
    answer.object("before", Json().record(key, done->met));
  }
  history_.succeed(id, answer);
  return *done;
}

std::optional<TxnResult> Worker::increment(const std::string& key) {
  const auto id = history_.begin("increment", Json().text("key", key));
  auto done = client_.txn(Txn().then(txn::increment(key)));
  if (!done) {
    history_.fail(id, done.error());
    return {};
  }
  const auto& number = std::get<TxnOperationResult::Increment>(done->results.at(0).what);
  history_.succeed(id, Json()
                           .number("revision", done->revision.value())
                           .number("number", static_cast<std::uint64_t>(number.number)));
  return *done;
}

}  // namespace coord::jepsen
