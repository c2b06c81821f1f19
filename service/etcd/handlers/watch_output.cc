#include "service/etcd/handlers/watch_output.h"

#include <fmt/format.h>

#include <algorithm>

#include "service/etcd/convert.h"

namespace coord::service::etcd {

namespace {

// Well below the 4 MiB that gRPC clients accept by default.
constexpr std::size_t kFragmentBytes = 3 * limits::kMiB / 2;

}  // namespace

void convert_events(schema::WatchBatch::Reader batch, std::int64_t start, pb::WatchResponse& out) {
  for (const auto event : batch.getEvents()) {
    if (static_cast<std::int64_t>(event.getCurrent().getModRevision()) < start) continue;
    pb::Event& converted = *out.add_events();
    if (event.getDeleted()) converted.set_type(pb::Event::DELETE);
    convert(event.getCurrent(), *converted.mutable_kv());
    if (event.hasPrevious()) convert(event.getPrevious(), *converted.mutable_prev_kv());
  }
}

WatchOutput::WatchOutput(Call& call) : call_(call) {
  header_.set_revision(1);
}

void WatchOutput::advance(std::int64_t revision) {
  header_.set_revision(std::max(header_.revision(), revision));
}

void WatchOutput::set_member(schema::Header::Reader header) {
  const std::int64_t stated = revision();
  convert(header, header_);
  header_.set_revision(stated);
}

void WatchOutput::send_created(std::int64_t id) {
  pb::WatchResponse response;
  response.set_created(true);
  send(id, response);
}

void WatchOutput::send_refused(const std::string& reason) {
  pb::WatchResponse response;
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(reason);
  send(kNoWatchId, response);
}

void WatchOutput::send_canceled(std::int64_t id, const std::string& reason) {
  forget(id);
  pb::WatchResponse response;
  response.set_canceled(true);
  response.set_cancel_reason(reason);
  send(id, response);
}

void WatchOutput::send_compacted(std::int64_t id, std::int64_t oldest, const std::string& reason) {
  forget(id);
  pb::WatchResponse response;
  // As in etcd, this header has no revision: there is none to resume from.
  *response.mutable_header() = header_;
  response.mutable_header()->clear_revision();
  response.set_watch_id(id);
  response.set_canceled(true);
  response.set_compact_revision(oldest);
  response.set_cancel_reason(reason);
  call_.send(response);
}

void WatchOutput::send_progress(std::int64_t id, std::int64_t revision) {
  if (revision < header_.revision() || fragmenting() || (joined_ && joined_->id == id)) return;
  advance(revision);
  pb::WatchResponse response;
  send(id, response);
}

bool WatchOutput::send_events(pb::WatchResponse& response, EventOptions options) {
  if (response.events().empty()) return true;
  if (!joined_ && !options.partial) {
    send(options.id, response);
    return true;
  }
  if (!joined_) joined_ = Joined{.id = options.id};
  pb::WatchResponse& joined = joined_->response;
  for (const pb::Event& event : response.events()) {
    const std::size_t bytes = event.ByteSizeLong();
    if (options.may_fragment && joined_->bytes > 0 && joined_->bytes + bytes > kFragmentBytes) {
      joined.set_fragment(true);
      send(options.id, joined);
      joined.Clear();
      joined_->bytes = 0;
      joined_->fragment_sent = true;
    }
    joined_->bytes += bytes;
    if (joined_->bytes > joined_bytes_max()) return false;
    *joined.add_events() = event;
  }
  if (!options.partial) {
    send(options.id, joined);
    joined_.reset();
  }
  return true;
}

// The JSON gateway holds a response several times over.
std::size_t WatchOutput::joined_bytes_max() const {
  return std::min(kWatchResponseBytesMax, call_.shared.memory.bytes_max() / 4);
}

std::string WatchOutput::too_large(std::int64_t revision) const {
  const std::size_t bytes_max = joined_bytes_max();
  return fmt::format("revision {} has more than {} MiB of events{}: watch with fragment", revision,
                     bytes_max / limits::kMiB,
                     bytes_max < kWatchResponseBytesMax ? ", a quarter of client-memory" : "");
}

std::optional<std::int64_t> WatchOutput::fragmenting() const {
  return joined_ && joined_->fragment_sent ? std::optional(joined_->id) : std::nullopt;
}

void WatchOutput::send(std::int64_t id, pb::WatchResponse& response) {
  if (!response.events().empty()) advance(response.events().rbegin()->kv().mod_revision());
  *response.mutable_header() = header_;
  response.set_watch_id(id);
  call_.send(response);
}

void WatchOutput::forget(std::int64_t id) {
  if (joined_ && joined_->id == id) joined_.reset();
}

}  // namespace coord::service::etcd
