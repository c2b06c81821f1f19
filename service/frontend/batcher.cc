#include "service/frontend/batcher.h"

#include <kj/debug.h>
#include <kj/list.h>

#include <algorithm>
#include <cstdint>
#include <type_traits>
#include <utility>

#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/task.h"

namespace coord::frontend {

namespace {

// Larger batches save nothing, and reads in them would no longer count as small ones.
constexpr std::size_t kBatchOperationsMax = 128;
// Well below every request limit, so only a write that is alone can exceed one.
constexpr std::size_t kBatchBytesMax = limits::kConfigurableRequestBytesMin / 4;
// Below the size at which Kv.write omits the results of later writes.
constexpr std::size_t kBatchResultBytesMax =
    2 * limits::kConfigurableRequestBytesMax - limits::kMiB;

Error call_broken(const char* why) {
  Error error = make_error(ErrorCode::kConnectionLost, "{}", why);
  error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace

template <class Operation, class OperationResult>
class Batcher::Batch final {
 public:
  using Fill = std::function<void(typename Operation::Builder)>;
  using Reply = Answer<OperationResult>;

  // Lives in the promise of an operation.
  struct Entry {
    Entry(kj::PromiseFulfiller<Reply>& fulfiller, std::shared_ptr<Batch> joined, Fill given)
        : answer(fulfiller), batch(std::move(joined)), fill(std::move(given)) {
      batch->entries_.add(*this);
    }
    ~Entry() { batch->entries_.remove(*this); }

    kj::ListLink<Entry> link;
    kj::PromiseFulfiller<Reply>& answer;
    const std::shared_ptr<Batch> batch;
    const Fill fill;
    unsigned index = 0;  // in the call, once that is sent
  };

  Batch(Batcher& batcher, Freshness freshness) : batcher_(batcher), freshness_(freshness) {}
  ~Batch() noexcept {}

  bool has_room(Weight weight, std::optional<Instant> deadline) const {
    const service::RequestLimits& allowed = batcher_.context_.request_limits;
    const std::size_t result_bytes = (weight_.values_returned + weight.values_returned) *
                                     (allowed.key_bytes_max + allowed.value_bytes_max);
    // Without a deadline the services' default applies, which may be earlier or later.
    return !call_ && !weight_.has_range && !weight.has_range &&
           deadline.has_value() == deadline_.has_value() && entries_.size() < operations_max_ &&
           weight_.request_bytes + weight.request_bytes <= kBatchBytesMax &&
           result_bytes <= kBatchResultBytesMax;
  }

  void count(Weight weight, std::optional<Instant> deadline) {
    weight_.request_bytes += weight.request_bytes;
    weight_.values_returned += weight.values_returned;
    weight_.has_range = weight.has_range;
    deadline_ = std::max(deadline_, deadline);
  }

  void send_at_end_of_turn() {
    operations_max_ = batcher_.operations_max(kBatchOperationsMax);
    end_of_turn_ = kj::evalLast([this] { send(); }).eagerlyEvaluate(nullptr);
  }

  void send() {
    if (call_) return;
    call_.emplace(weight_.request_bytes);
    sending_.emplace(run());
  }

 private:
  static constexpr bool kWrites = std::is_same_v<Operation, schema::Write>;

  rpc::Task<void> run() {
    try {
      co_await begin_call();
      answer();
    } catch (const kj::Exception& exception) {
      fail(call_broken(exception.getDescription().cStr()));
    } catch (const std::exception& exception) {
      fail(call_broken(exception.what()));
    }
  }

  kj::Promise<void> begin_call() {
    auto params = call_->params();
    if constexpr (kWrites) {
      fill(params.initWrites(list_size(entries_.size())));
    } else {
      fill(params.initReads(list_size(entries_.size())));
      convert(freshness_, params.initConsistency());
    }
    params.setDeadlineMs(batcher_.context_.deadline_ms(deadline_));
    return batcher_.calls_->send(*call_);
  }

  void fill(typename capnp::List<Operation>::Builder operations) {
    unsigned next = 0;
    for (Entry& entry : entries_) {
      entry.index = next++;
      entry.fill(operations[entry.index]);
    }
  }

  void answer() {
    const auto reply = call_->results();
    if (reply.hasFailure()) return fail(decode(reply.getFailure()));
    const auto header = reply.getHeader();
    if (header.getMemberId() != batcher_.member_id_) {
      std::uint64_t& unapplied = batcher_.context_.unapplied_revision;
      unapplied = std::max(unapplied, header.getRevision());
    }
    const auto results = reply.getResults();
    for (Entry& entry : entries_) {
      const auto result = results[entry.index];
      if (result.isFailure()) {
        entry.answer.fulfill({.error = decode(result.getFailure())});
      } else {
        entry.answer.fulfill({.header = header,
                              .member_id = batcher_.member_id_,
                              .result = result,
                              .message = entry.batch});
      }
    }
  }

  void fail(const Error& error) {
    for (Entry& entry : entries_) entry.answer.fulfill({.error = error});
  }

  Batcher& batcher_;
  const Freshness freshness_;
  kj::List<Entry, &Entry::link> entries_;
  std::size_t operations_max_ = 1;
  Weight weight_;
  std::optional<Instant> deadline_;
  // Set when the batch is sent.
  std::optional<std::conditional_t<kWrites, service::DirectWrite, service::DirectRead>> call_;
  kj::Promise<void> end_of_turn_ = nullptr;
  std::optional<rpc::Task<void>> sending_;
};

Batcher::Batcher(Context& context, service::DirectCalls* calls,
                 schema::Coord::LoginResults::Reader login, std::string_view address)
    : context_(context),
      calls_(calls),
      member_id_(login.getHeader().getMemberId()),
      user_(view(login.getLogin().getUser())),
      address_(address) {}

// A rate quota admits a call as a whole, and refuses all calls until that debt is paid. A batch is
// therefore at most what the quotas allow in 10 ms.
std::size_t Batcher::operations_max(std::size_t most) const {
  const service::RequestLimits& allowed = context_.request_limits;
  const service::Endpoint& member = context_.endpoint;
  most = std::min(most, allowed.call_operations_max);
  for (const std::size_t rate :
       {allowed.clients.client_operations_per_second, member.own_rate("user " + user_),
        member.own_rate(address_), member.own_rate(rpc::split_port(address_).host)}) {
    if (rate != 0) most = std::min(most, rate / 100);
  }
  return std::max<std::size_t>(most, 1);
}

template <class SomeBatch>
kj::Promise<typename SomeBatch::Reply> Batcher::add(std::weak_ptr<SomeBatch>& newest,
                                                    Freshness freshness, Weight weight,
                                                    std::optional<Instant> deadline,
                                                    typename SomeBatch::Fill fill) {
  std::shared_ptr<SomeBatch> batch = newest.lock();
  const bool alone = batch == nullptr;
  if (alone || !batch->has_room(weight, deadline)) {
    if (!alone) batch->send();  // keeps the order of arrival
    newest = batch = std::make_shared<SomeBatch>(*this, freshness);
    if (!alone) batch->send_at_end_of_turn();
  }
  batch->count(weight, deadline);
  auto answer = kj::newAdaptedPromise<typename SomeBatch::Reply, typename SomeBatch::Entry>(
      batch, std::move(fill));
  if (alone) batch->send();
  return answer;
}

kj::Promise<Answer<schema::WriteResult>> Batcher::write(Weight weight,
                                                        std::optional<Instant> deadline,
                                                        FillWrite fill) {
  return add(writes_, Freshness::kLinearizable, weight, deadline, std::move(fill));
}

kj::Promise<Answer<schema::ReadResult>> Batcher::read(Freshness freshness,
                                                      std::optional<Instant> deadline,
                                                      FillRead fill) {
  const Weight weight{.request_bytes = 128};  // only sizes the message: reads have no byte limit
  auto& newest = freshness == Freshness::kSerializable ? serializable_reads_ : linearizable_reads_;
  return add(newest, freshness, weight, deadline, std::move(fill));
}

void convert(Batcher::Freshness freshness, schema::Consistency::Builder out) {
  if (freshness == Batcher::Freshness::kLinearizable) return out.setLinearizable();
  out.setLocal();
}

}  // namespace coord::frontend
