#include "service/etcd/handlers/watch_output.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "service/etcd/convert.h"
#include "service/etcd/handlers/item_parts.h"

namespace coord::service::etcd {

namespace {

// Well below the 4 MiB that gRPC clients accept by default.
constexpr std::size_t kFragmentBytes = 3 * limits::kMiB / 2;

}  // namespace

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

std::vector<WatchOutput::Event> WatchOutput::serialize(schema::WatchBatch::Reader batch) {
  const auto events = batch.getEvents();
  std::vector<Event> serialized;
  serialized.reserve(events.size());
  for (const auto event : events) {
    serialized.push_back(
        {.revision = static_cast<std::int64_t>(event.getCurrent().getModRevision()),
         .bytes = call_.shared.events.get(event, event.hasPrevious(), serialize_event)});
  }
  return serialized;
}

bool WatchOutput::send_events(std::span<const Event> events, EventOptions options) {
  while (!events.empty() && events.front().revision < options.start) events = events.subspan(1);
  if (events.empty()) return true;
  pb::WatchResponse response;
  if (!joined_ && !options.partial) {
    std::size_t bytes = 0;
    for (const Event& event : events) bytes += event.bytes->size();
    std::vector<std::string> parts(1);
    parts[0].reserve(bytes);
    for (const Event& event : events) parts[0] += *event.bytes;
    advance(events.back().revision);
    send(options.id, response, std::move(parts));
    return true;
  }
  if (!joined_) joined_ = Joined{.id = options.id};
  for (const Event& event : events) {
    const std::size_t bytes = event.bytes->size();
    if (options.may_fragment && joined_->bytes > 0 && joined_->bytes + bytes > kFragmentBytes) {
      pb::WatchResponse fragment;
      fragment.set_fragment(true);
      send_joined(fragment);
      joined_->fragment_sent = true;
    }
    joined_->bytes += bytes;
    if (joined_->bytes > joined_bytes_max()) return false;
    joined_->parts.push_back(*event.bytes);
    joined_->revision = event.revision;
  }
  if (!options.partial) {
    send_joined(response);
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

void WatchOutput::send(std::int64_t id, pb::WatchResponse& response,
                       std::vector<std::string> events) {
  *response.mutable_header() = header_;
  response.set_watch_id(id);
  call_.send_joined(std::move(events), response);
}

void WatchOutput::send_joined(pb::WatchResponse& response) {
  advance(joined_->revision);
  joined_->bytes = 0;
  send(joined_->id, response, std::exchange(joined_->parts, {}));
}

void WatchOutput::forget(std::int64_t id) {
  if (joined_ && joined_->id == id) joined_.reset();
}

}  // namespace coord::service::etcd
