#include "service/server/event_recorder.h"

#include <capnp/message.h>
#include <capnp/serialize.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

#include "service/membership/peer_health.h"
#include "service/settings/config.h"

namespace coord::service {

namespace {

// Members that start together do not report each other as lost.
constexpr seconds kStartGrace{5};
// More than a full log takes.
constexpr std::uintmax_t kEventFileBytesMax = 2 * limits::kMiB;

std::string explain_outage(const std::string& error) {
  if (error.contains("Connection refused")) {
    return fmt::format("its process is not running ({})", error);
  }
  if (error.contains("timed out")) {
    return fmt::format("it does not respond ({})", error);
  }
  return error;
}

Status write_events(const std::filesystem::path& file, const Identity& identity,
                    const std::deque<ClusterEvent>& events) {
  capnp::MallocMessageBuilder message;
  auto root = message.initRoot<schema::EventFile>();
  root.setOrigin(identity.cluster.value());
  root.setIncarnation(identity.incarnation.value());
  auto list = root.initEvents(static_cast<unsigned>(events.size()));
  for (unsigned i = 0; i < list.size(); ++i) encode(events[i], list[i]);
  const auto words = capnp::messageToFlatArray(message);
  return replace_file(file, with_checksum({words.asChars().begin(), words.asChars().size()}));
}

}  // namespace

EventRecorder::EventRecorder(Dependencies dependencies, std::filesystem::path file)
    : deps_(std::move(dependencies)),
      file_(std::move(file)),
      started_(deps_.clock.now()),
      log_(deps_.api.events) {
  if (const Status loaded = load(); !loaded.ok()) {
    spdlog::warn("discarding the earlier events in {}: {}", file_.string(), loaded.error().message);
  }
  const std::string& name = deps_.identity.name;
  const ClusterEvent* last = latest(name, {event_kind::kStarted, event_kind::kStopped});
  const bool crashed = last != nullptr && last->kind == event_kind::kStarted;
  log_.add({.kind = event_kind::kStarted,
            .member = name,
            .text = fmt::format("{} started with version {}{}", name, version_text(),
                                crashed ? "; its last run recorded no shutdown" : ""),
            .warning = crashed});
  poll_membership();
}

Status EventRecorder::load() {
  std::error_code error;
  if (!std::filesystem::exists(file_, error)) return {};
  if (std::filesystem::file_size(file_, error) > kEventFileBytesMax) {  // also on an error
    return make_error(ErrorCode::kCorrupt, "it is too large, or not a regular file");
  }
  const auto text = read_file(file_);
  if (!text) return text.error();
  const auto bytes = without_checksum(text->value_or(""));
  if (!bytes) return bytes.error();
  try {
    kj::ArrayInputStream stream(kj::arrayPtr(bytes->data(), bytes->size()).asBytes());
    capnp::InputStreamMessageReader message(stream);
    const auto root = message.getRoot<schema::EventFile>();
    // An older version leaves the file behind when it erases the directory.
    if (root.getOrigin() != deps_.identity.cluster.value() ||
        root.getIncarnation() != deps_.identity.incarnation.value()) {
      return {};
    }
    for (const auto event : root.getEvents()) log_.add(decode_event(event));
  } catch (const kj::Exception& exception) {
    return make_error(ErrorCode::kCorrupt, "{}", exception.getDescription().cStr());
  }
  return {};
}

bool EventRecorder::save() {
  if (saving_ || file_.empty() || saved_version_ == log_.version()) return saving_;
  // A member that leaves creates no file: see DataDirectory::forget_removal_if_emptied().
  raft::CoreStatus core = deps_.node.status();
  core.configuration.outgoing.clear();
  if (!core.configuration.contains(core.self)) return false;
  saving_ = true;
  saved_version_ = log_.version();
  deps_.disk.run([file = file_, identity = deps_.identity,
                  events = log_.events()] { return write_events(file, identity, events); },
                 [this](const Status& written) {
                   saving_ = false;
                   if (std::exchange(save_failed_, !written.ok()) || written.ok()) return;
                   spdlog::warn("new events will not survive a restart: {}",
                                written.error().message);
                 });
  return true;
}

const ClusterEvent* EventRecorder::latest(const std::string& member,
                                          const std::set<std::string>& kinds) const {
  const auto& events = log_.events();
  const auto found = std::find_if(events.rbegin(), events.rend(), [&](const ClusterEvent& event) {
    return event.member == member && kinds.contains(event.kind);
  });
  return found == events.rend() ? nullptr : &*found;
}

const ClusterEvent* EventRecorder::departure(const std::string& member) const {
  const ClusterEvent* last =
      latest(member, {event_kind::kStopped, event_kind::kLost, event_kind::kFound});
  return last != nullptr && last->kind != event_kind::kFound ? last : nullptr;
}

void EventRecorder::reached(MemberId peer) {
  if (!deps_.node.status().configuration.contains(peer)) return;
  errors_[peer].clear();
  const std::string name = deps_.api.name_of(peer);
  if (departure(name) == nullptr) return;
  log_.add({.kind = event_kind::kFound, .member = name, .text = name + " is in reach again"});
}

void EventRecorder::failed_to_reach(MemberId peer, const std::string& error) {
  if (!deps_.node.status().configuration.contains(peer)) return;
  const std::string name = deps_.api.name_of(peer);
  const bool is_known = departure(name) != nullptr;
  if (!is_known && !errors_.contains(peer) && deps_.clock.now() - started_ < kStartGrace) return;
  errors_[peer] = sanitize(error);
  if (is_known) return;
  log_.add({.kind = event_kind::kLost,
            .member = name,
            .text = fmt::format("{} is out of reach: {}", name, explain_outage(errors_[peer])),
            .warning = true});
}

std::optional<Outage> EventRecorder::outage_of(MemberId peer) const {
  const auto error = errors_.find(peer);
  if (error == errors_.end() || error->second.empty()) return std::nullopt;
  const ClusterEvent* began = departure(deps_.api.name_of(peer));
  if (began == nullptr) return std::nullopt;
  return Outage{.since_ms = began->time_ms,
                .reason = began->kind == event_kind::kStopped
                              ? fmt::format("it was shut down ({})", error->second)
                              : explain_outage(error->second)};
}

void EventRecorder::stopping() {
  if (std::exchange(stopped_, true)) return;
  const std::string& name = deps_.identity.name;
  log_.announce({.kind = event_kind::kStopped, .member = name, .text = name + " was shut down"});
  save();
}

void EventRecorder::poll() {
  poll_membership();
  const std::string& name = deps_.identity.name;
  // Announced, because a full disk may have no room for the event.
  if (std::exchange(disk_level_, deps_.space.level()) != deps_.space.level()) {
    const bool is_low = disk_level_ != DiskLevel::kEnough;
    log_.announce({.kind = event_kind::kDisk,
                   .member = name,
                   .text = is_low ? deps_.space.space_status().reason
                                  : fmt::format("the disk of {} has enough space again", name),
                   .warning = is_low});
  }
  const auto before = std::exchange(certificate_warnings_, deps_.tls.certificate_warnings());
  for (const std::string& warning : certificate_warnings_) {
    if (std::ranges::contains(before, warning)) continue;
    log_.announce({.kind = event_kind::kCertificate,
                   .member = name,
                   .text = fmt::format("on {}, {}", name, warning),
                   .warning = true});
  }
  save();
}

// Every member compares configurations itself, so a change is recorded whatever becomes of the
// leader that made it. One poll may span several changes; member ids are never reused.
void EventRecorder::poll_membership() {
  const raft::CoreStatus core = deps_.node.status();
  const raft::Configuration& configuration = core.configuration;
  if (configuration.is_joint() || deps_.node.applied() < core.configuration_index) return;
  const auto before = std::exchange(seats_, {});
  for (const MemberId id : configuration.members()) {
    const auto address = configuration.addresses.find(id);
    seats_[id] = {.name = deps_.api.name_of(id),
                  .address = address == configuration.addresses.end() ? "" : address->second,
                  .votes = configuration.is_voter(id)};
  }
  if (!before.contains(core.self)) return;  // a new member replays changes from before its time
  const auto record = [&](MemberId id, const Seat& seat, const std::string& change,
                          const std::string& event_id) {
    const auto listed = deps_.api.deps.peers.listed_members();
    log_.add({.kind = event_kind::kMembership,
              .member = seat.name,
              .text = fmt::format("{} {}{}", seat.name, change,
                                  listed && !listed->empty() ? ", following the cluster file" : ""),
              .id = fmt::format("{} {}", id, event_id)});
  };
  for (const auto& [id, seat] : before) {
    if (seats_.contains(id)) continue;
    record(id, seat, "was removed from the cluster", "removed");
    errors_.erase(id);
  }
  for (const auto& [id, seat] : seats_) {
    const auto old = before.find(id);
    if (old == before.end()) {
      record(id, seat, "was added as a learner at " + seat.address, "added");
    } else if (old->second.address != seat.address) {
      record(id, seat, "has moved to " + seat.address, fmt::to_string(core.configuration_index));
    }
    if (seat.votes && (old == before.end() || !old->second.votes)) {
      // The first promotion has the id that version 0.5 gives it.
      const auto is_demotion = [prefix = fmt::format("{} demoted", id)](const ClusterEvent& event) {
        return event.id.starts_with(prefix);
      };
      const bool is_repeated = std::ranges::any_of(log_.events(), is_demotion);
      record(id, seat, "was promoted to voter",
             is_repeated ? fmt::format("promoted {}", core.configuration_index) : "promoted");
    } else if (!seat.votes && old != before.end() && old->second.votes) {
      record(id, seat, "was demoted to learner",
             fmt::format("demoted {}", core.configuration_index));
    }
  }
}

}  // namespace coord::service
