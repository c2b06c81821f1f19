#include "client/lib/reads.h"

#include <algorithm>

#include "client/lib/routing/convert.h"

namespace coord::internal {
namespace {

constexpr std::size_t kCallReadsMax = 64;
constexpr std::size_t kReadCallBytesMax = 256 * 1024;

constexpr std::size_t kReadOverhead = 150;

ReadRequest& as_read(Request& request) {
  return static_cast<ReadRequest&>(request);
}

bool selects(const RangeOptions& options) {
  return options.sort_by != SortBy::kKey || options.descending ||
         options.created != RevisionBounds() || options.modified != RevisionBounds();
}

}  // namespace

void Reads::gather(Batch& batch) {
  std::size_t bytes = 0;
  while (!queue().empty() && batch.requests.size() < kCallReadsMax) {
    ReadRequest& request = as_read(*queue().first());
    bytes += request.bytes();
    if (!batch.requests.empty()) {
      if (bytes > kReadCallBytesMax) return;
      if (as_read(*batch.requests[0]).consistency() != request.consistency()) return;
    }
    take(batch);
  }
}

void Reads::send(Batch& batch) {
  std::uint64_t words = 32;
  for (const Request* request : batch.requests) words += request->bytes() / 8 + 1;
  auto call = batch.connection->kv().readRequest(capnp::MessageSize{words, 0});
  call.setDeadlineMs(deadline_ms(batch));
  encode(call.initConsistency(), as_read(*batch.requests[0]).consistency());
  auto reads = call.initReads(static_cast<unsigned>(batch.requests.size()));
  for (unsigned i = 0; i < reads.size(); ++i) as_read(*batch.requests[i]).encode(reads[i]);
  run(batch, call.send().then([this, &batch](auto&& answer) { on_answer(batch, answer); }));
}

void Reads::on_answer(Batch& batch, schema::Kv::ReadResults::Reader answer) {
  const auto results = answer.getResults();
  const auto header = answer.getHeader();
  const Consistency got = to_consistency(answer.getGot());
  note_header(batch, header);
  std::optional<Error> whole;
  if (answer.hasFailure()) {
    whole = to_error(answer.getFailure());
  } else if (results.size() != batch.requests.size()) {
    whole = make_error(ErrorCode::kInternal, "{} reads, {} results", batch.requests.size(),
                       results.size());
  }
  some_were_answered_ = false;
  for (unsigned i = 0; i < batch.requests.size(); ++i) {
    auto request = detach(batch, i);
    if (request == nullptr) continue;
    if (whole.has_value()) {
      attempt_failed(std::move(request), batch, *whole);
    } else if (results[i].isFailure()) {
      attempt_failed(std::move(request), batch, to_error(results[i].getFailure()));
    } else {
      some_were_answered_ = true;
      answered(*request);
      as_read(*request).answer(results[i].getRange(), header, got);
    }
  }
}

bool Reads::try_recover(Request&, const Error& error) {
  return error.code == ErrorCode::kOverloaded && some_were_answered_;
}

void encode(schema::Read::Builder target, const op::Get& op) {
  auto range = target.initRange();
  range.setBegin(to_data(op.key));
  range.setSingle();
  target.setRevision(op.options.revision.value());
}

void encode(schema::Read::Builder target, const op::Range& op) {
  const RangeOptions& options = op.options;
  encode(target.initRange(), op.range);
  target.setRevision(options.revision.value());
  target.setLimit(static_cast<std::uint32_t>(std::min<std::size_t>(options.limit, UINT32_MAX)));
  if (!options.cursor.empty()) target.setCursor(to_data(options.cursor));
  target.setKeysOnly(options.keys_only);
  target.setCountOnly(options.count_only);
  target.setWholeDeletes(options.whole_deletes);
  if (!selects(options)) return;
  static_assert(static_cast<int>(SortBy::kValue) ==
                static_cast<int>(schema::Selection::Attribute::VALUE));
  auto selection = target.initSelection();
  selection.setSortBy(static_cast<schema::Selection::Attribute>(options.sort_by));
  selection.setDescending(options.descending);
  selection.setMinCreateRevision(options.created.min.value());
  selection.setMaxCreateRevision(options.created.max.value());
  selection.setMinModRevision(options.modified.min.value());
  selection.setMaxModRevision(options.modified.max.value());
}

std::size_t bytes_of(const op::Get& op) {
  return kReadOverhead + op.key.size();
}
std::size_t bytes_of(const op::Range& op) {
  return kReadOverhead + op.range.begin().size() + op.range.end().size() + op.options.cursor.size();
}

GetResult decode(const Answer& answer, const op::Get&) {
  GetResult value;
  const auto items = answer.result.getItems();
  if (items.size() > 0) value.record = to_key_value(items[0]);
  value.revision = Revision(answer.result.getRevision());
  value.got = answer.got;
  value.header = to_header(answer.header);
  return value;
}

RangeResult decode(const Answer& answer, const op::Range&) {
  RangeResult value;
  const auto items = answer.result.getItems();
  value.items.reserve(items.size());
  for (const auto item : items) value.items.push_back(to_key_value(item));
  value.count = answer.result.getCount();
  value.more = answer.result.getMore();
  value.cursor = to_string(answer.result.getCursor());
  value.revision = Revision(answer.result.getRevision());
  value.got = answer.got;
  value.header = to_header(answer.header);
  return value;
}

}  // namespace coord::internal
