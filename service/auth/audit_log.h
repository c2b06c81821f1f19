// The audit log: one JSON object per line, for logins, refusals and administration.
//
// The file is created at the first record, with mode 0600. It is opened by name for each batch of
// lines, so another program may rename, remove or truncate it at any time. If it cannot be written,
// the member warns and keeps serving; the number of lost records is logged once that works again.
//
// Loop thread. The file is written on a worker thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "raft/base/result.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/store/worker.h"

namespace coord::service {

// Must not contain values, passwords or tokens. Long text is truncated.
struct AuditRecord {
  enum class Event : std::uint8_t { kLogin, kLogout, kRefusal, kAdministration };
  Event event;
  std::string_view user;
  std::string_view address;
  std::string_view what;
  std::string_view certificate = {};  // of a login by a certificate: its fingerprint
};

class AuditLog final {
 public:
  // Anyone can cause refusals and failed logins. Beyond this many in a window they are only
  // counted, by user and host, and the counts are written when the window ends.
  static constexpr std::size_t kRefusalsPerWindow = 100;
  static constexpr seconds kWindow{10};
  static constexpr std::size_t kQueuedBytesMax = std::size_t{4} << 20;

  struct Dependencies {
    Clock clock;
    std::function<std::string()> member_name;
    std::function<void(const std::string&)> warn;
    // As for Worker. If `post` is null, writing blocks the loop.
    Worker::Post post = {};
    Worker::Run run = {};
  };
  // An empty path turns the log off.
  AuditLog(std::filesystem::path path, Dependencies dependencies);
  // Writes what is still queued.
  ~AuditLog();
  AuditLog(const AuditLog&) = delete;
  AuditLog& operator=(const AuditLog&) = delete;

  void add(const AuditRecord& record, const Status& outcome);

  // Records lost to a full queue or a failed write.
  std::uint64_t dropped() const { return dropped_; }

 private:
  struct Batch {
    std::string lines = {};
    std::uint64_t records = 0;
    std::uint64_t reported = 0;  // lost records that its lines report
    bool attempted = false;      // set by the worker
  };
  using SummaryKey = std::tuple<AuditRecord::Event, std::string, std::string>;  // user, host

  // Returns true if the record was only counted.
  bool summarize(const AuditRecord& record);
  rpc::Task<void> end_window_later();
  void end_window();
  void enqueue(const std::string& line);
  void report_lost();
  void flush();
  void on_written(const Status& status);

  const std::filesystem::path path_;
  const Dependencies deps_;
  Batch queued_;
  std::shared_ptr<Batch> writing_;  // null while the worker is idle
  std::uint64_t dropped_ = 0;
  std::uint64_t unreported_ = 0;  // of dropped_
  bool failing_ = false;
  bool closing_ = false;
  std::size_t refusals_ = 0;  // in this window; zero if none is open
  std::map<SummaryKey, std::uint64_t> summaries_;
  std::optional<rpc::Task<void>> window_;
  std::optional<Worker> worker_;
};

}  // namespace coord::service
