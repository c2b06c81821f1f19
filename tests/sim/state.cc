#include "tests/sim/state.h"

#include <algorithm>
#include <cstring>
#include <type_traits>

#include "raft/base/check.h"
#include "raft/base/hash.h"

namespace coord::sim {

namespace {
static_assert(std::is_trivially_copyable_v<Command>);
}

Bytes encode(const Command& command, std::size_t bytes) {
  const std::size_t size = (std::max(bytes, sizeof(Command)) + 7) / 8 * 8;
  return Bytes::make(size, [&](std::span<std::byte> target) {
    std::memset(target.data(), 0, target.size());
    // Field by field: padding has no defined value.
    std::uint64_t words[] = {
        command.key | std::uint64_t{command.session} << 32,
        command.sequence | static_cast<std::uint64_t>(command.request.op) << 32,
        command.request.value, command.request.expected_version, command.stamp};
    static_assert(sizeof(words) <= sizeof(Command));
    std::memcpy(target.data(), words, sizeof(words));
  });
}

Command decode_command(std::span<const std::byte> bytes) {
  std::uint64_t words[5];
  CHECK_GE(bytes.size(), sizeof(words));
  std::memcpy(words, bytes.data(), sizeof(words));
  return {.key = static_cast<std::uint32_t>(words[0]),
          .session = static_cast<std::uint32_t>(words[0] >> 32),
          .sequence = static_cast<std::uint32_t>(words[1]),
          .request = {.op = static_cast<Op>(words[1] >> 32),
                      .value = words[2],
                      .expected_version = words[3]},
          .stamp = words[4]};
}

State::Applied State::apply(const raft::Entry& entry) {
  CHECK_EQ(entry.id.index, applied_.index.next());
  applied_ = entry.id;
  mix(entry.id.term.value());
  mix(hash64(entry.payload.span()));
  if (entry.type == raft::EntryType::kConfiguration) {
    const auto before = configuration_.members();
    configuration_ = raft::decode_configuration(entry.payload.span()).value();
    for (const MemberId id : before) {
      if (!configuration_.contains(id)) removed_.push_back(id);
    }
  }
  if (entry.type != raft::EntryType::kCommand) return {};
  const Command command = decode_command(entry.payload.span());
  stamp_ = std::max(stamp_, command.stamp);
  const Applied applied = execute(command);
  mix(applied.answer.object.version ^ applied.answer.object.value << 1 ^
      static_cast<std::uint64_t>(applied.answer.done) ^
      static_cast<std::uint64_t>(applied.executed) << 63);
  mix(stamp_);
  return applied;
}

State::Applied State::execute(const Command& command) {
  if (command.request.op == Op::kNothing) return {};
  if (sessions_.size() <= command.session) sessions_.resize(command.session + 1);
  Session& session = sessions_[command.session];
  if (command.sequence <= session.sequence) {
    // Only the newest command's answer is kept; the client has given up on older ones.
    return {.answer = command.sequence == session.sequence ? session.answer : Answer{},
            .executed = false};
  }
  if (objects_.size() <= command.key) objects_.resize(command.key + 1);
  Object& object = objects_[command.key];
  const Object before = object;
  const Answer answer = perform(command.request, object);
  session = {.sequence = command.sequence, .answer = answer};
  if (object != before) {
    ++revision_;
    changes_[revision_ % kChangesKept] = {
        .revision = revision_, .key = command.key, .object = object};
  }
  return {.answer = answer, .executed = true};
}

std::optional<Change> State::change(std::uint64_t revision) const {
  const Change& change = changes_[revision % kChangesKept];
  if (revision == 0 || change.revision != revision) return std::nullopt;
  return change;
}

// Serialization of a State, for snapshots.

namespace {

class StateWriter {
 public:
  void put(std::uint64_t word) {
    for (int i = 0; i < 8; ++i) bytes_.push_back(static_cast<std::byte>(word >> (8 * i)));
  }
  void put(const Object& object) {
    put(object.version);
    put(object.value);
  }
  void put(const Bytes& bytes) {
    put(bytes.size());
    bytes_.insert(bytes_.end(), bytes.data(), bytes.data() + bytes.size());
  }
  Bytes take() const { return Bytes::copy_of(bytes_); }

 private:
  std::vector<std::byte> bytes_;
};

class StateReader {
 public:
  explicit StateReader(std::span<const std::byte> bytes) : left_(bytes) {}

  std::span<const std::byte> take(std::size_t size) {
    CHECK_LE(size, left_.size());
    const auto taken = left_.first(size);
    left_ = left_.subspan(size);
    return taken;
  }
  std::uint64_t word() {
    std::uint64_t word = 0;
    const auto bytes = take(8);
    for (int i = 0; i < 8; ++i) {
      word |= std::to_integer<std::uint64_t>(bytes[static_cast<std::size_t>(i)]) << (8 * i);
    }
    return word;
  }
  Object object() {
    const std::uint64_t version = word();
    return {.version = version, .value = word()};
  }

 private:
  std::span<const std::byte> left_;
};

}  // namespace

Bytes State::to_bytes() const {
  StateWriter out;
  for (const std::uint64_t word :
       {applied_.term.value(), applied_.index.value(), digest_, stamp_, revision_}) {
    out.put(word);
  }
  // A joining member has no configuration yet.
  out.put(configuration_ == raft::Configuration{} ? Bytes() : raft::encode(configuration_));
  out.put(removed_.size());
  for (const MemberId id : removed_) out.put(id.value());
  out.put(objects_.size());
  for (const Object& object : objects_) out.put(object);
  out.put(sessions_.size());
  for (const Session& session : sessions_) {
    out.put(session.sequence);
    out.put(session.answer.done ? 1 : 0);
    out.put(session.answer.object);
  }
  for (const Change& change : changes_) {
    out.put(change.revision);
    out.put(change.key);
    out.put(change.object);
  }
  return out.take();
}

State State::from_bytes(std::span<const std::byte> bytes) {
  StateReader in(bytes);
  const Term term(in.word());
  State state({term, Index(in.word())}, {});
  state.digest_ = in.word();
  state.stamp_ = in.word();
  state.revision_ = in.word();
  if (const auto configuration = in.take(in.word()); !configuration.empty()) {
    state.configuration_ = raft::decode_configuration(configuration).value();
  }
  for (std::uint64_t n = in.word(); n > 0; --n) state.removed_.emplace_back(in.word());
  for (std::uint64_t n = in.word(); n > 0; --n) state.objects_.push_back(in.object());
  for (std::uint64_t n = in.word(); n > 0; --n) {
    Session session;
    session.sequence = static_cast<std::uint32_t>(in.word());
    session.answer.done = in.word() != 0;
    session.answer.object = in.object();
    state.sessions_.push_back(session);
  }
  for (Change& change : state.changes_) {
    change.revision = in.word();
    change.key = static_cast<std::uint32_t>(in.word());
    change.object = in.object();
  }
  return state;
}

}  // namespace coord::sim
