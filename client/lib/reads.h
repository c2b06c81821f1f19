// The read pipeline, and the encoding of reads. All reads in a batch have the same consistency and
// see the same state.
#pragma once

#include "client/lib/pipeline.h"

namespace coord::internal {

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

}  // namespace coord::internal
