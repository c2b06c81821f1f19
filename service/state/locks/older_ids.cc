#include "service/state/locks/older_ids.h"

#include <utility>
#include <vector>

#include "raft/base/hash.h"
#include "service/state/encoding.h"
#include "service/state/limits.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kOlderIdsVersion = 1;

std::string older_id_key(const IdGeneration& generation, std::string_view id) {
  std::string key(1, kOlderIdSpace);
  KeyEncoder(key).u64(generation.number).u64(hash64(id, 1)).u64(hash64(id, 2));
  return key;
}

}  // namespace

OlderIds::OlderIds(TableWriter& writer) : writer_(writer) {
  const auto at = writer_.tables().seek(Table::kLocks, std::string_view(&kDroppedIdsSpace, 1));
  for (; at->valid() && at->key().front() == kDroppedIdsSpace; at->next()) {
    Decoder in(at->value());
    if (in.u8() != kOlderIdsVersion) unreadable_record(Table::kLocks, at->key());
    const std::uint64_t number = number_of_key(at->key().substr(1));
    numbers_.insert(number);
    dropped_.emplace(number, in.rest());
  }
}

void OlderIds::load(const JobRecord& job) {
  for (const IdGeneration& generation : job.generations) {
    if (generation.number != 0) numbers_.insert(generation.number);
  }
}

std::optional<RunRecord> OlderIds::find(const JobRecord& job, std::string_view id) const {
  for (const IdGeneration& generation : job.generations) {
    if (generation.ids == 0) continue;
    const std::string key = older_id_key(generation, id);
    const auto bytes = writer_.tables().get(Table::kLocks, key);
    if (!bytes) continue;
    Decoder in(*bytes);
    const std::uint8_t version = in.u8();
    RunRecord run;
    run.id = id;
    run.key = in.bytes();
    run.outcome = static_cast<JobRun::Outcome>(in.u8());
    run.attempts = in.u32();
    run.no_retry = in.u8() == 1;
    run.started_ms = in.u64();
    run.ended_ms = in.u64();
    if (version != kOlderIdsVersion || !in.complete()) unreadable_record(Table::kLocks, key);
    return run;
  }
  return std::nullopt;
}

void OlderIds::keep(JobRecord& job, const RunRecord& run, std::uint64_t clock_ms) {
  IdGeneration& newer = job.generations.front();
  const auto has_run = [&] {
    return writer_.tables().get(Table::kLocks, older_id_key(newer, run.id)).has_value();
  };
  if (newer.number == 0) {
    newer.number = numbers_.empty() ? 1 : *numbers_.rbegin() + 1;
    numbers_.insert(newer.number);
    if (job.generations.back().number == 0) job.generation_began_ms = clock_ms;
  } else if (has_run()) {
    return;
  }
  erase(job, run.id);
  std::string record;
  Encoder out(record);
  out.u8(kOlderIdsVersion).bytes(run.key).u8(static_cast<std::uint8_t>(run.outcome));
  out.u32(run.attempts).u8(run.no_retry ? 1 : 0).u64(run.started_ms).u64(run.ended_ms);
  writer_.put(Table::kLocks, older_id_key(newer, run.id), record);
  ++newer.ids;
}

bool OlderIds::erase(JobRecord& job, std::string_view id) {
  for (IdGeneration& generation : job.generations) {
    const std::string key = older_id_key(generation, id);
    if (generation.ids == 0 || !writer_.tables().get(Table::kLocks, key)) continue;
    writer_.erase(Table::kLocks, key);
    --generation.ids;
    return true;
  }
  return false;
}

void OlderIds::age(JobRecord& job, std::uint64_t clock_ms) {
  if (!job.has_generations() || clock_ms - job.generation_began_ms < limits::kOlderIdsMs) return;
  drop(job.generations.back());
  std::swap(job.generations.front(), job.generations.back());
  job.generation_began_ms = job.has_generations() ? clock_ms : 0;
}

void OlderIds::drop(IdGeneration& generation) {
  if (generation.number != 0)
    save_dropped(generation.number, kOlderIdSpace + number_key(generation.number));
  generation = {};
}

void OlderIds::sweep() {
  if (dropped_.empty()) return;
  const std::uint64_t number = dropped_.begin()->first;
  const std::string prefix = kOlderIdSpace + number_key(number);
  std::vector<std::string> keys;
  // Not from the prefix, because a seek walks over the records that were just erased.
  for (const auto at = writer_.tables().seek(Table::kLocks, dropped_.begin()->second);
       at->valid() && at->key().starts_with(prefix) && keys.size() < limits::kSweptIdsMax;
       at->next()) {
    keys.emplace_back(at->key());
  }
  for (const std::string& key : keys) writer_.erase(Table::kLocks, key);
  if (keys.size() == limits::kSweptIdsMax) return save_dropped(number, std::move(keys.back()));
  writer_.erase(Table::kLocks, kDroppedIdsSpace + number_key(number));
  dropped_.erase(number);
  numbers_.erase(number);
}

void OlderIds::save_dropped(std::uint64_t generation, std::string next) {
  std::string record;
  Encoder(record).u8(kOlderIdsVersion).rest(next);
  writer_.put(Table::kLocks, kDroppedIdsSpace + number_key(generation), record);
  dropped_[generation] = std::move(next);
}

}  // namespace coord::service
