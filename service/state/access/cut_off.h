// The cut-off of a user's name, which revokes certificates. It outlives the user, in Table::kAuth:
//
//   "revoked ", name  version u8, time u64 (ms), kept u32 times reference bytes
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/digest.h"

namespace coord::service {

inline constexpr std::string_view kCutOffPrefix = "revoked ";

// Certificates are named by their references: see schema/login_certificate.h.
struct CutOff {
  // Since 1970; zero: there is none. From a command's raw stamp, because one wrong clock leaves the
  // state's time in the future for good.
  std::uint64_t time_ms = 0;
  std::vector<std::string> kept{};

  // Whether it was issued until `time_ms`, and is not kept.
  bool revokes(std::string_view certificate) const;
  // The error for such a certificate of that user.
  Error refusal(std::string_view user, std::string_view certificate) const;
  // Always later than this one, so that it also revokes a file that was stamped to pass this one.
  CutOff next(std::uint64_t now_ms) const;

  friend bool operator==(const CutOff&, const CutOff&) = default;
};

[[nodiscard]] bool decode_cut_off(std::string_view bytes, CutOff& cut_off);
CutOff load_cut_off(const Tables& tables, std::string_view name);
void save_cut_off(TableWriter& writer, std::string_view name, const CutOff& cut_off);

}  // namespace coord::service
