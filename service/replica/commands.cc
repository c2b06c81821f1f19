#include "service/replica/commands.h"

#include <capnp/serialize.h>

#include <bit>
#include <cstring>

namespace coord::service {

Bytes to_flat_bytes(capnp::MessageBuilder& message) {
  const auto segments = message.getSegmentsForOutput();
  // Segment table: the segment count minus one, then each size in words, padded to a word.
  const std::size_t table_words = segments.size() / 2 + 1;
  std::size_t words = table_words;
  for (const auto segment : segments) words += segment.size();
  return Bytes::make(words * sizeof(capnp::word), [&](std::span<std::byte> out) {
    std::memset(out.data(), 0, table_words * sizeof(capnp::word));
    const auto set_entry = [out](std::size_t index, std::size_t value) {
      static_assert(std::endian::native == std::endian::little, "the table is little-endian");
      const auto entry = static_cast<std::uint32_t>(value);
      std::memcpy(out.data() + index * sizeof(entry), &entry, sizeof(entry));
    };
    set_entry(0, segments.size() - 1);
    std::size_t offset = table_words * sizeof(capnp::word);
    for (std::size_t i = 0; i < segments.size(); ++i) {
      set_entry(i + 1, segments[i].size());
      const auto bytes = segments[i].asBytes();
      std::memcpy(out.data() + offset, bytes.begin(), bytes.size());
      offset += bytes.size();
    }
  });
}

schema::Command::Builder begin_command(capnp::MessageBuilder& message, const Stamp& stamp) {
  auto command = message.initRoot<schema::Command>();
  command.setVersion(stamp.level);
  command.setStampMs(stamp.wall_ms);
  command.setClockMs(stamp.clock_ms);
  command.setDeleteBytesMax(stamp.delete_bytes_max);
  command.setTag(stamp.tag);
  if (stamp.origin.hasAuthor()) command.setAuthor(stamp.origin.getAuthor());
  if (stamp.origin.hasUser()) {
    command.setUser(stamp.origin.getUser());
    if (stamp.origin.hasTokenHash()) command.setTokenHash(stamp.origin.getTokenHash());
    if (stamp.origin.hasCertificate()) command.setCertificate(stamp.origin.getCertificate());
  }
  if (stamp.origin.hasIds()) command.setIds(stamp.origin.getIds());
  return command;
}

Bytes encode_writes(std::span<const schema::Write::Reader> writes, const Stamp& stamp,
                    std::size_t bytes_hint, const std::function<std::uint64_t()>& lease_id) {
  // One segment, if the hint is right: fewer allocations, and near pointers throughout.
  capnp::MallocMessageBuilder message(static_cast<unsigned>(bytes_hint / sizeof(capnp::word) + 64));
  auto list = begin_command(message, stamp).initWrites(static_cast<unsigned>(writes.size()));
  for (unsigned i = 0; i < writes.size(); ++i) {
    list.setWithCaveats(i, writes[i]);
    if (list[i].isLeaseGrant() && list[i].getLeaseGrant().getId() == 0) {
      list[i].getLeaseGrant().setId(lease_id());
    }
  }
  return to_flat_bytes(message);
}

Bytes encode_renew(std::span<const LeaseId> leases, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  auto renew = begin_command(message, stamp).initRenew(static_cast<unsigned>(leases.size()));
  for (unsigned i = 0; i < renew.size(); ++i) renew.set(i, leases[i].value());
  return to_flat_bytes(message);
}

Bytes encode_expire(std::span<const LeaseExpiry> leases, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  auto expire = begin_command(message, stamp).initExpire(static_cast<unsigned>(leases.size()));
  for (unsigned i = 0; i < expire.size(); ++i) {
    expire[i].setLease(leases[i].lease.value());
    expire[i].setRenewedAt(leases[i].renewed_at.value());
  }
  return to_flat_bytes(message);
}

Bytes encode_advance_locks(const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setAdvanceLocks();
  return to_flat_bytes(message);
}

Bytes encode_sweep_nodes(const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setSweepNodes();
  return to_flat_bytes(message);
}

Bytes encode_continue_delete(const Unfinished& removal, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setGoOn(removal.number);
  return to_flat_bytes(message);
}

Bytes encode_compact(Revision compact_to, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setCompact(compact_to.value());
  return to_flat_bytes(message);
}

Bytes encode_member(schema::MemberInfo::Reader member, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setPublishMember(member);
  return to_flat_bytes(message);
}

Bytes encode_auth(schema::AuthCommand::Reader command, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setAuth(command);
  return to_flat_bytes(message);
}

Bytes encode_alarms(capnp::List<schema::Alarm>::Reader raise,
                    capnp::List<schema::Alarm>::Reader clear, const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  auto change = begin_command(message, stamp).initAlarms();
  // Field by field, so that nothing else that a client put in the message reaches the log.
  const auto copy = [](auto from, auto to) {
    for (unsigned i = 0; i < from.size(); ++i) {
      to[i].setMember(from[i].getMember());
      to[i].setKind(from[i].getKind());
    }
  };
  copy(raise, change.initRaise(raise.size()));
  copy(clear, change.initClear(clear.size()));
  return to_flat_bytes(message);
}

Bytes encode_record_backup(const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  begin_command(message, stamp).setRecordBackup();
  return to_flat_bytes(message);
}

Bytes encode_setting(const std::string& name, const std::optional<std::string>& value,
                     const Stamp& stamp) {
  capnp::MallocMessageBuilder message;
  auto change = begin_command(message, stamp).initSetting();
  change.setName(to_text(name));
  change.setUnset(!value);
  if (value) change.setValue(to_text(*value));
  return to_flat_bytes(message);
}

Bytes encode_raise_level(std::uint16_t level, const Stamp& stamp, FirstRevision first) {
  capnp::MallocMessageBuilder message;
  auto command = begin_command(message, stamp);
  command.setVersion(level);
  command.setRaiseLevel(level);
  command.setStartsFromClock(first == FirstRevision::kFromClock);
  return to_flat_bytes(message);
}

}  // namespace coord::service
