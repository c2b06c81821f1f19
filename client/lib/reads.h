// The read pipeline, and the encoding of reads. All reads in a batch have the same consistency and
// see the same state.
#pragma once

#include "client/lib/pipeline.h"
#include "coord/operations.h"
#include "schema/coord.capnp.h"

namespace coord::internal {

class ReadRequest : public Request {
 public:
  virtual void encode(schema::Read::Builder target) const = 0;
  virtual void answer(schema::RangeResult::Reader result, schema::Header::Reader header,
                      const Consistency& got) = 0;
  virtual const Consistency& consistency() const = 0;
};

class Reads final : public Pipeline {
 public:
  using Pipeline::Pipeline;

 private:
  void gather(Batch& batch) override;
  void send(Batch& batch) override;
  bool repeatable(const Request&) const override { return true; }
  Outcome outcome_in_doubt() const override { return Outcome::kNotApplied; }

  // If earlier reads filled the response, retry this one immediately, nearer the front of a batch.
  bool try_recover(Request& request, const Error& error) override;

  void on_answer(Batch& batch, schema::Kv::ReadResults::Reader answer);

  bool some_were_answered_ = false;  // in the response being processed
};

// Wire encoding of reads, with the same contract as in write_codec.h.
void encode(schema::Read::Builder target, const op::Get& op);
void encode(schema::Read::Builder target, const op::Range& op);

std::size_t bytes_of(const op::Get& op);
std::size_t bytes_of(const op::Range& op);

struct Answer {
  schema::RangeResult::Reader result;
  schema::Header::Reader header;
  const Consistency& got;
};
GetResult decode(const Answer& answer, const op::Get&);
RangeResult decode(const Answer& answer, const op::Range&);

}  // namespace coord::internal
