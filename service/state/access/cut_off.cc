#include "service/state/access/cut_off.h"

#include <algorithm>

#include "raft/base/date_time.h"
#include "raft/base/printable.h"
#include "schema/login_certificate.h"
#include "service/state/encoding.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kCutOffVersion = 1;

std::string cut_off_key(std::string_view name) {
  return std::string(kCutOffPrefix).append(name);
}

}  // namespace

bool CutOff::revokes(std::string_view certificate) const {
  return time_ms != 0 && decode_issue_time(certificate) <= time_ms &&
         !std::ranges::contains(kept, certificate);
}

Error CutOff::refusal(std::string_view user, std::string_view certificate) const {
  return make_error(ErrorCode::kUnauthenticated,
                    "the client certificate is revoked: it was issued at {}, and the logins of {} "
                    "were revoked at {}",
                    format_time(decode_issue_time(certificate)), printable(user),
                    format_time(time_ms))
      .because(ErrorCause::kCertificateRevoked);
}

CutOff CutOff::next(std::uint64_t now_ms) const {
  return {.time_ms = std::max(now_ms, time_ms + 1)};
}

bool decode_cut_off(std::string_view bytes, CutOff& cut_off) {
  Decoder in(bytes);
  if (in.u8() != kCutOffVersion) return false;
  cut_off.time_ms = in.u64();
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    cut_off.kept.emplace_back(in.bytes());
  }
  return in.complete();
}

CutOff load_cut_off(const Tables& tables, std::string_view name) {
  const std::string key = cut_off_key(name);
  CutOff cut_off;
  const auto bytes = tables.get(Table::kAuth, key);
  if (bytes && !decode_cut_off(*bytes, cut_off)) unreadable_record(Table::kAuth, key);
  return cut_off;
}

void save_cut_off(TableWriter& writer, std::string_view name, const CutOff& cut_off) {
  if (cut_off.time_ms == 0) return writer.erase(Table::kAuth, cut_off_key(name));
  std::string record;
  Encoder out(record);
  out.u8(kCutOffVersion).u64(cut_off.time_ms).u32(static_cast<std::uint32_t>(cut_off.kept.size()));
  for (const std::string& certificate : cut_off.kept) out.bytes(certificate);
  writer.put(Table::kAuth, cut_off_key(name), record);
}

}  // namespace coord::service
