#include "service/http/routes/watch_encoder.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "schema/codec.h"
#include "service/http/response.h"
#include "service/http/routes/translate.h"
#include "service/http/wire/websocket.h"

namespace coord::service::http {

namespace {

std::string json_of_event(schema::WatchEvent::Reader event, bool with_previous) {
  JsonWriter json;
  json.object().text("type", event.getDeleted() ? "delete" : "put");
  write_fields(json, event.getCurrent());
  if (with_previous) write_item(json, "previous", event.getPrevious());
  return json.end_object().take();
}

}  // namespace

WatchEncoder::WatchEncoder(Options options, frontend::EventCache& events)
    : options_(options), events_(events), through_(options.after) {
  if (options_.format == WatchFormat::kLongPoll) json_.object().array("events");
  // The client can resume from this id even if no event follows. A list gets its id when it is
  // complete, so that an interrupted one is repeated.
  if (!options_.list) add_progress(through_);
}

void WatchEncoder::add(schema::WatchBatch::Reader batch) {
  switch (batch.which()) {
    case schema::WatchBatch::LISTED:
      return add_listed(batch.getListed());
    case schema::WatchBatch::LIST_END:
      return add_progress(batch.getListEnd());
    case schema::WatchBatch::EVENTS:
      return add_events(batch.getEvents(), batch.getPartial());
    case schema::WatchBatch::PROGRESS:
      return add_progress(batch.getProgress());
    case schema::WatchBatch::FAILURE:
      return fail(decode(batch.getFailure()));
  }
}

void WatchEncoder::fail(Error error) {
  if (failure_) return;
  failure_ = std::move(error);
  if (options_.format == WatchFormat::kLongPoll) return;
  if (!within_revision()) {
    begin_message("error");
    write_problem(json_.object("error"), *failure_);
    json_.end_object();
    end_message(std::nullopt);
  }
  if (options_.format == WatchFormat::kWebSocket) append_close_frame(out_, CloseCode::kFailed);
}

void WatchEncoder::finish() {
  out_ += json_.end_array().number("revision", through_).end_object().take();
  out_ += '\n';
}

std::string WatchEncoder::take() {
  return std::exchange(out_, {});
}

void WatchEncoder::add_events(capnp::List<schema::WatchEvent>::Reader events, bool partial) {
  for (const auto event : events) {
    const std::uint64_t revision = event.getCurrent().getModRevision();
    if (revision != open_revision_) {
      end_revision();
      open_revision_ = revision;
      if (options_.format != WatchFormat::kLongPoll) {
        begin_message("change");
        json_.number("revision", revision).array("events");
      }
    }
    json_.literal(JsonWriter::kItem, *events_.get(event, options_.previous, json_of_event));
    has_events_ = true;
  }
  if (!partial) end_revision();
  if (within_revision()) flush(false);
}

void WatchEncoder::add_listed(capnp::List<schema::KeyValue>::Reader items) {
  begin_message("list");
  json_.number("revision", options_.after).array("events");
  for (const auto item : items) {
    write_fields(json_.object().text("type", "put"), item);
    json_.boolean("listed", true).end_object();
  }
  json_.end_array();
  end_message(std::nullopt);
}

void WatchEncoder::add_progress(std::uint64_t revision) {
  // The rest of a revision may have had no matching change.
  if (revision >= open_revision_) end_revision();
  if (within_revision()) return;
  through_ = std::max(through_, revision);
  if (options_.format == WatchFormat::kLongPoll) return;
  begin_message("progress");
  json_.number("revision", through_).array("events").end_array();
  end_message(through_);
}

void WatchEncoder::end_revision() {
  if (!within_revision()) return;
  through_ = std::exchange(open_revision_, 0);
  if (options_.format == WatchFormat::kLongPoll) return;
  json_.end_array();
  end_message(through_);
}

void WatchEncoder::begin_message(std::string_view type) {
  if (options_.format == WatchFormat::kEventStream) {
    // Changes have no name, so that they are what EventSource passes to onmessage.
    if (type != "change") out_.append("event: ").append(type).append("\n");
    out_ += "data: ";
  }
  json_.object().text("type", type);
}

void WatchEncoder::end_message(std::optional<std::uint64_t> id) {
  json_.end_object();
  flush(true);
  if (options_.format != WatchFormat::kEventStream) return;
  // The id comes last: a client that reads line by line must not note it before it has the data.
  out_ += id ? fmt::format("\nid: {}\n\n", *id) : "\n\n";
}

void WatchEncoder::flush(bool last) {
  if (options_.format == WatchFormat::kWebSocket) {
    append_text_frame(out_, json_.take(), {.first = !flushed_, .last = last});
  } else {
    out_ += json_.take();
  }
  flushed_ = !last;
}

}  // namespace coord::service::http
