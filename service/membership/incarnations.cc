#include "service/membership/incarnations.h"

#include <fmt/format.h>

#include <sstream>
#include <utility>

#include "service/directory/data_directory.h"

namespace coord::service {

namespace {

constexpr const char* kFirstLine = "coord-met 1";
constexpr std::size_t kNonMembersMax = 64;

}  // namespace

std::string to_text(const Incarnations::Known& known) {
  std::string text = fmt::format("{}\n", kFirstLine);
  for (const auto& [member, incarnation] : known) {
    text += fmt::format("{:016x} {:016x}\n", member.value(), incarnation.value());
  }
  return with_checksum(text);
}

Result<Incarnations::Known> parse_incarnations(const std::string& text) {
  const auto bare = without_checksum(text);
  if (!bare) return bare.error();
  std::istringstream in(*bare);
  std::string first;
  if (!std::getline(in, first) || first != kFirstLine) {
    return make_error(ErrorCode::kUnsupported,
                      "this version of coordd does not support its format");
  }
  Incarnations::Known known;
  std::uint64_t member = 0;
  std::uint64_t incarnation = 0;
  while (in >> std::hex >> member >> incarnation) {
    known.emplace(MemberId(member), Incarnation(incarnation));
  }
  return known;
}

Result<Incarnations::Known> Incarnations::read(const std::filesystem::path& file) {
  const auto text = read_file(file);
  if (!text) return text.error();
  if (!*text) return Known();
  auto known = parse_incarnations(**text);
  if (!known) {
    return make_error(known.error().code, "{}: {}", file.string(), known.error().message);
  }
  return known;
}

Incarnations::Incarnations(std::filesystem::path file, const Known& known, Worker& disk,
                           std::function<void(const Error&)> failed)
    : file_(std::move(file)), disk_(disk), failed_(std::move(failed)) {
  for (const auto& [member, incarnation] : known) known_.emplace(member, Record{incarnation});
}

rpc::Task<Status> Incarnations::admit(MemberId member, Incarnation incarnation) {
  std::uint64_t sequence = 0;
  if (const auto known = known_.find(member); known != known_.end()) {
    if (known->second.incarnation != incarnation) {
      co_return make_error(ErrorCode::kWrongIncarnation,
                           "member {} has a new disk but its old identity; remove it from the "
                           "cluster and add it again",
                           member);
    }
    sequence = known->second.sequence;
  } else if (configuration_.contains(member)) {
    sequence = add_record(member, incarnation);
  } else {
    // A non-member's incarnation is not binding until it becomes a member.
    const bool full = non_members_.size() >= kNonMembersMax && !non_members_.contains(member);
    if (full) non_members_.erase(non_members_.begin());
    non_members_[member] = incarnation;
  }
  if (sequence <= written_sequence_) co_return Status::success();
  co_return co_await wait_until_written(sequence);
}

void Incarnations::set_members(const raft::Configuration& configuration) {
  configuration_ = configuration;
  for (const MemberId member : configuration.members()) {
    const auto non_member = non_members_.extract(member);
    if (!non_member.empty() && !known_.contains(member)) add_record(member, non_member.mapped());
  }
  if (last_sequence_ > written_sequence_ && !writing_) write();
}

bool Incarnations::accepts_from(MemberId member) const {
  if (!configuration_.contains(member)) return true;
  const auto known = known_.find(member);
  return known != known_.end() && known->second.sequence <= written_sequence_;
}

std::uint64_t Incarnations::add_record(MemberId member, Incarnation incarnation) {
  known_.emplace(member, Record{incarnation, ++last_sequence_});
  return last_sequence_;
}

kj::Promise<Status> Incarnations::wait_until_written(std::uint64_t sequence) {
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  waiting_.emplace_back(sequence, kj::mv(waiter.fulfiller));
  if (!writing_) write();
  return kj::mv(waiter.promise);
}

// Writes all known incarnations. Those recorded during the write go into the next one.
void Incarnations::write() {
  writing_ = true;
  Known known;
  for (const auto& [member, record] : known_) known.emplace(member, record.incarnation);
  disk_.run(
      [file = file_, text = to_text(known)] { return replace_file(file, text); },
      [this, through = last_sequence_](const Status& status) { on_written(through, status); });
}

void Incarnations::on_written(std::uint64_t through, const Status& status) {
  writing_ = false;
  if (status.ok()) written_sequence_ = through;
  std::erase_if(waiting_, [&](auto& waiting) {
    if (waiting.first > through) return false;
    waiting.second->fulfill(Status(status));
    return true;
  });
  if (!status.ok()) return failed_(status.error());
  if (last_sequence_ > written_sequence_) write();
}

}  // namespace coord::service
