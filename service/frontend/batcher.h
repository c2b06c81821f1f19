// Joins the writes of one login that arrive in one turn of the loop into one Kv.write call, and its
// reads of single keys into one Kv.read call. Loop thread.
//
// An operation is sent at once if the last of its kind has ended. Otherwise it joins a batch,
// which is sent when the loop has nothing else to do, or when the next operation does not fit, so
// nothing waits for a timer. Nothing joins a batch that has been sent: a read's barrier begins
// after the read arrived. Each operation keeps its own outcome. A batch has the latest deadline of
// its operations, and is cancelled when all of them are.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "schema/coord.capnp.h"
#include "service/frontend/context.h"

namespace coord::frontend {

// What the services answered to one operation.
template <class OperationResult>
struct Answer {
  // Of the operation or of its whole call. If it is set, the readers are empty.
  std::optional<Error> error = {};
  schema::Header::Reader header = {};
  std::uint64_t member_id = 0;  // this member; the header of a write is the leader's
  typename OperationResult::Reader result = {};
  std::shared_ptr<void> message = {};  // what the readers point into
};

// Upper bounds on what an operation adds to its call.
struct Weight {
  std::size_t request_bytes = 0;
  std::size_t values_returned = 0;
  bool has_range = false;  // it may take long and return much, so it gets a call of its own
};

class Batcher final {
 public:
  // An operation's `fill` may run at once. It never runs after the promise is dropped.
  using FillWrite = std::function<void(schema::Write::Builder)>;
  using FillRead = std::function<void(schema::Read::Builder)>;
  enum class Freshness { kLinearizable, kSerializable };

  // `address` is the client's HOST:PORT.
  Batcher(Context& context, service::DirectCalls* calls, schema::Coord::LoginResults::Reader login,
          std::string_view address);
  ~Batcher() noexcept {}

  std::uint64_t member_id() const { return member_id_; }
  // How many operations a call may have: `most`, or fewer by the limits and the client's rate.
  std::size_t operations_max(std::size_t most) const;

  // The promises do not reject, and must be dropped before the batcher.
  kj::Promise<Answer<schema::WriteResult>> write(Weight weight, std::optional<Instant> deadline,
                                                 FillWrite fill);
  // Fails with kOverloaded if the values of the other reads have filled the response.
  kj::Promise<Answer<schema::ReadResult>> read(Freshness freshness, std::optional<Instant> deadline,
                                               FillRead fill);

 private:
  template <class Operation, class OperationResult>
  class Batch;
  using WriteBatch = Batch<schema::Write, schema::WriteResult>;
  using ReadBatch = Batch<schema::Read, schema::ReadResult>;

  template <class SomeBatch>
  kj::Promise<typename SomeBatch::Reply> add(std::weak_ptr<SomeBatch>& newest, Freshness freshness,
                                             Weight weight, std::optional<Instant> deadline,
                                             typename SomeBatch::Fill fill);

  Context& context_;
  service::DirectCalls* const calls_;
  const std::uint64_t member_id_;
  const std::string user_;
  const std::string address_;
  // The newest batch of each kind. The promises and answers of its operations own it.
  std::weak_ptr<WriteBatch> writes_;
  std::weak_ptr<ReadBatch> linearizable_reads_;
  std::weak_ptr<ReadBatch> serializable_reads_;
};

// Sets what a first read of that freshness requires.
void convert(Batcher::Freshness freshness, schema::Consistency::Builder out);

}  // namespace coord::frontend
