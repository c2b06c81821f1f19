#include "service/state/locks/job_records.h"

#include <algorithm>

#include "service/state/encoding.h"
#include "service/state/records.h"

namespace coord::service {

constexpr std::uint8_t kJobRecordsVersion = 1;
constexpr std::uint8_t kJobWithGenerationsVersion = 2;
constexpr std::uint8_t kWindowRunVersion = 2;

std::uint64_t ms_since(JobTime then, JobTime now) {
  return std::max(now.wall_ms - std::min(now.wall_ms, then.wall_ms),
                  now.clock_ms - std::min(now.clock_ms, then.clock_ms));
}

std::string job_table_key(std::string_view name) {
  return std::string(1, kJobSpace).append(name);
}

std::string run_table_key(std::string_view name, std::string_view id) {
  std::string key(1, kRunSpace);
  KeyEncoder(key).bytes(name).rest(id);
  return key;
}

void encode(const JobRecord& record, std::string& out) {
  out.clear();
  Encoder to(out);
  to.u8(record.has_generations() ? kJobWithGenerationsVersion : kJobRecordsVersion);
  to.bytes(record.newest).bytes(record.oldest).u32(record.runs);
  to.u64(record.salt).u64(record.expect_every_ms).u64(record.done_ms);
  to.u64(record.expected_since.wall_ms).u64(record.expected_since.clock_ms);
  to.u64(record.token.value()).u8(record.running ? 1 : 0).u32(record.failures);
  if (!record.has_generations()) return;
  to.u64(record.generation_began_ms);
  for (const IdGeneration& generation : record.generations)
    to.u64(generation.number).u64(generation.ids);
}

bool decode(std::string_view bytes, JobRecord& record) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kJobRecordsVersion && version != kJobWithGenerationsVersion) return false;
  record.newest = in.bytes();
  record.oldest = in.bytes();
  record.runs = in.u32();
  record.salt = in.u64();
  record.expect_every_ms = in.u64();
  record.done_ms = in.u64();
  record.expected_since = {.wall_ms = in.u64(), .clock_ms = in.u64()};
  record.token = LockToken(in.u64());
  record.running = in.u8() == 1;
  record.failures = in.u32();
  if (version == kJobWithGenerationsVersion) {
    record.generation_began_ms = in.u64();
    for (IdGeneration& generation : record.generations) generation = {in.u64(), in.u64()};
  }
  return in.complete();
}

void encode(const RunRecord& record, std::string& out) {
  out.clear();
  Encoder to(out);
  to.u8(record.is_window ? kWindowRunVersion : kJobRecordsVersion);
  to.bytes(record.id).bytes(record.key);
  to.u8(static_cast<std::uint8_t>(record.outcome)).u32(record.attempts).u8(record.no_retry ? 1 : 0);
  to.u64(record.started_ms).u64(record.ended_ms).bytes(record.host).u32(record.pid);
  to.bytes(record.reason).u64(record.started_clock_ms).u64(record.token.value());
  to.bytes(record.older).bytes(record.newer);
}

bool decode(std::string_view bytes, RunRecord& record) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kJobRecordsVersion && version != kWindowRunVersion) return false;
  record.is_window = version == kWindowRunVersion;
  record.id = in.bytes();
  record.key = in.bytes();
  record.outcome = static_cast<JobRun::Outcome>(in.u8());
  record.attempts = in.u32();
  record.no_retry = in.u8() == 1;
  record.started_ms = in.u64();
  record.ended_ms = in.u64();
  record.host = in.bytes();
  record.pid = in.u32();
  record.reason = in.bytes();
  record.started_clock_ms = in.u64();
  record.token = LockToken(in.u64());
  record.older = in.bytes();
  record.newer = in.bytes();
  return in.complete() && record.outcome <= JobRun::Outcome::kLost;
}

}  // namespace coord::service
