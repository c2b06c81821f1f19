// Applies a log of commands to an empty state, and prints a line for each: index, revision, digest,
// a hash of the results, and their outcomes. `build` also compiles this file in the tree of a
// release, so it uses only what 0.2 has.
//
//   replay-log <LOG               prints those lines
//   replay-log record LOG <TEXT   the same for one command per line in Cap'n Proto's text format,
//                                 and writes LOG
//   replay-log unused <LOG        prints the fields and enumerants of schema::Command that no
//                                 successful command or write uses
#include <capnp/dynamic.h>
#include <capnp/message.h>
#include <capnp/serialize-text.h>
#include <capnp/serialize.h>
#include <fmt/format.h>

#include <cstdint>
#include <fstream>
#include <iostream>
#include <set>
#include <sstream>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/hash.h"
#include "service/state/command_reader.h"
#include "service/state/encoding.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

constexpr std::uint64_t kRestartInterval = 100;  // entries

std::string outcome(const WriteResult& result) {
  const auto describe = [](const auto& value) -> std::string {
    if constexpr (requires { value.code; }) {
      return fmt::format("error={}", static_cast<int>(value.code));
    } else if constexpr (requires { value.error; }) {
      const int error = static_cast<int>(value.error);
      return error == 0 ? "ok" : fmt::format("error=node{}", error);
    } else if constexpr (requires { value.standing; }) {
      const auto* granted = std::get_if<Granted>(&value.standing);
      return granted == nullptr ? "ok" : fmt::format("token={}", granted->token);
    } else if constexpr (requires { value.first_sequence; }) {
      return fmt::format("sequence={}", value.first_sequence);
    } else {
      return "ok";
    }
  };
  return std::visit(describe, result.value);
}

// Leaves out the sessions' replies, which contain messages.
std::uint64_t checksum(const MapTables& tables) {
  std::uint64_t sum = 0;
  for (std::size_t table = 0; table < kTableCount; ++table) {
    if (table == static_cast<std::size_t>(Table::kSessions)) continue;
    for (const auto& [key, value] : tables.contents()[table]) {
      sum = hash64(value, hash64(key, sum + table));
    }
  }
  return sum;
}

CommandResults apply_payload(Machine& machine, const Bytes& payload) {
  CommandResults results;
  machine.state().apply(machine.next_entry(payload), &results);
  machine.observer().take();
  return results;
}

void apply_and_print(Machine& machine, const Bytes& payload) {
  CommandResults results = apply_payload(machine, payload);
  if (results.failure) results.writes.push_back({Revision(), *results.failure});
  results.failure.reset();
  std::string notes;
  for (WriteResult& result : results.writes) {
    // Messages may be reworded in any version.
    if (auto* error = std::get_if<Error>(&result.value)) error->message.clear();
    notes += " " + outcome(result);
  }
  for (const auto& one : machine.state().removals()) {
    notes += fmt::format(" unfinished={}", one.removal.number);
  }
  const StatePosition position = machine.state().position();
  if (position.applied.index.value() % kRestartInterval == 0) {
    machine.restart();
    notes += fmt::format(" tables={:016x}", checksum(machine.tables()));
  }
  const std::string all = fmt::format("{} {} {}", show(results), results.alarms_before.size(),
                                      results.alarms_after.size());
  // Short hashes keep the pinned files small. A wrong digest stays wrong in all later lines.
  std::cout << fmt::format("{} {} {:04x} {:04x}{}\n", position.applied.index,
                           machine.state().revision(), position.digest >> 48, hash64(all) >> 48,
                           notes)
            << std::flush;
}

std::vector<Bytes> read_log() {
  std::ostringstream input;
  input << std::cin.rdbuf();
  const std::string bytes = input.str();
  std::vector<Bytes> log;
  for (Decoder in(bytes); !in.complete();) {
    log.push_back(Bytes::copy_of(in.bytes()));
    CHECK(in.ok(), "the log is truncated");
  }
  return log;
}

void record(Machine& machine, const std::string& path) {
  std::string log;
  for (std::string line; std::getline(std::cin, line);) {
    capnp::MallocMessageBuilder message;
    capnp::TextCodec().decode(line.c_str(), capnp::toDynamic(message.initRoot<schema::Command>()));
    capnp::MallocMessageBuilder compact;  // parsing leaves gaps
    compact.setRoot(message.getRoot<schema::Command>().asReader());
    const auto words = capnp::messageToFlatArray(compact);
    const std::string_view payload(words.asChars().begin(), words.asChars().size());
    Encoder(log).bytes(payload);
    apply_and_print(machine, Bytes::copy_of(payload));
  }
  std::ofstream(path, std::ios::binary) << log;
}

template <class Part>
std::string name_of(capnp::Schema parent, Part part) {
  return std::string(parent.getProto().getDisplayName().cStr()) + "." +
         part.getProto().getName().cStr();
}

void add_declared(capnp::Type type, std::set<std::string>& names) {
  if (type.isList()) {
    add_declared(type.asList().getElementType(), names);
  } else if (type.isEnum()) {
    for (const auto one : type.asEnum().getEnumerants()) names.insert(name_of(type.asEnum(), one));
  } else if (type.isStruct()) {
    for (const auto field : type.asStruct().getFields()) {
      if (names.insert(name_of(type.asStruct(), field)).second)
        add_declared(field.getType(), names);
    }
  }
}

// Does not descend into a command's writes, which succeed or fail one by one.
void erase_used(const capnp::DynamicValue::Reader& value, std::set<std::string>& names) {
  if (value.getType() == capnp::DynamicValue::LIST) {
    for (const auto& item : value.as<capnp::DynamicList>()) erase_used(item, names);
  } else if (value.getType() == capnp::DynamicValue::ENUM) {
    const auto one = value.as<capnp::DynamicEnum>();
    names.erase(name_of(one.getSchema(), one.getSchema().getEnumerants()[one.getRaw()]));
  } else if (value.getType() == capnp::DynamicValue::STRUCT) {
    const auto parent = value.as<capnp::DynamicStruct>();
    for (const auto field : parent.getSchema().getFields()) {
      const bool is_choice = field.getType().isEnum() || field.getProto().getDiscriminantValue() !=
                                                             capnp::schema::Field::NO_DISCRIMINANT;
      const auto mode = is_choice ? capnp::HasMode::NON_NULL : capnp::HasMode::NON_DEFAULT;
      if (!parent.has(field, mode)) continue;
      names.erase(name_of(parent.getSchema(), field));
      if (field.getProto().getName() != "writes") erase_used(parent.get(field), names);
    }
  }
}

void print_unused(Machine& machine) {
  std::set<std::string> names;
  add_declared(capnp::Schema::from<schema::Command>(), names);
  for (const Bytes& payload : read_log()) {
    const CommandResults results = apply_payload(machine, payload);
    if (results.failure) continue;
    CommandReader reader(payload);
    const auto command = reader.get();
    erase_used(capnp::toDynamic(command), names);
    for (unsigned i = 0; command.isWrites() && i < results.writes.size(); ++i) {
      if (outcome(results.writes[i]).starts_with("error")) continue;
      erase_used(capnp::toDynamic(command.getWrites()[i]), names);
    }
  }
  for (const std::string& name : names) std::cout << name << '\n';
}

int run(const std::vector<std::string>& words) {
  Machine machine;
  if (words.empty()) {
    for (const Bytes& payload : read_log()) apply_and_print(machine, payload);
  } else if (words.size() == 2 && words[0] == "record") {
    record(machine, words[1]);
  } else if (words.size() == 1 && words[0] == "unused") {
    print_unused(machine);
  } else {
    std::cerr << "usage: replay-log [record LOG | unused]\n";
    return 2;
  }
  return 0;
}

}  // namespace
}  // namespace coord::service

int main(int argc, char** argv) {
  std::ios::sync_with_stdio(false);
  return coord::service::run({argv + 1, argv + argc});
}
