#include "service/auth/audit_log.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>
#include <utility>

#include "raft/base/date_time.h"
#include "raft/base/json_writer.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::service {

namespace {

constexpr std::size_t kAuditNameBytesMax = 256;
constexpr std::size_t kAuditTextBytesMax = 16 * 1024;
constexpr std::size_t kSummariesMax = 100;

std::string_view event_name(AuditRecord::Event event) {
  switch (event) {
    case AuditRecord::Event::kLogin:
      return "login";
    case AuditRecord::Event::kLogout:
      return "logout";
    case AuditRecord::Event::kRefusal:
      return "refusal";
    case AuditRecord::Event::kAdministration:
      return "admin";
  }
  return "unknown";
}

std::string truncated(std::string_view text, std::size_t bytes_max) {
  return std::string(text.substr(0, bytes_max)) + (text.size() > bytes_max ? "..." : "");
}

// Pure ASCII, so that no text can end the line or control a terminal.
JsonWriter begin_line(const AuditLog::Dependencies& deps, std::string_view event) {
  JsonWriter json({.letters = "btnfr", .ascii_only = true});
  json.object().text("time", format_time(deps.clock.wall_ms()));
  json.text("member", deps.member_name()).text("event", event);
  return json;
}

std::string to_line(JsonWriter& json) {
  return json.end_object().take() + '\n';
}

// O_NONBLOCK: a named pipe without a reader must fail rather than block the worker.
Status append_lines(const std::filesystem::path& path, std::string_view lines) {
  const auto failure = [&path](int code) {
    return make_error(ErrorCode::kIo, "cannot write the audit log {}: {}", path.string(),
                      std::generic_category().message(code));
  };
  const int file = ::open(path.c_str(), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK,
                          S_IRUSR | S_IWUSR);
  if (file < 0) return failure(errno);
  const off_t size = ::lseek(file, 0, SEEK_END);
  int code = 0;
  while (!lines.empty() && code == 0) {
    const ssize_t written = ::write(file, lines.data(), lines.size());
    if (written < 0 && errno != EINTR) code = errno;
    if (written > 0) lines.remove_prefix(static_cast<std::size_t>(written));
  }
  // Remove a partial line, which would corrupt the next one.
  if (code != 0 && size >= 0 && ::ftruncate(file, size) != 0 && errno != EINVAL) code = errno;
  if (::close(file) != 0 && code == 0) code = errno;
  if (code != 0) return failure(code);
  return Status::success();
}

}  // namespace

AuditLog::AuditLog(std::filesystem::path path, Dependencies dependencies)
    : path_(std::move(path)), deps_(std::move(dependencies)) {}

AuditLog::~AuditLog() {
  closing_ = true;
  worker_.reset();
  end_window();
  report_lost();
  if (writing_ && !writing_->attempted) queued_.lines.insert(0, writing_->lines);
  if (queued_.lines.empty()) return;
  const Status status = append_lines(path_, queued_.lines);
  if (!status.ok() && !failing_) deps_.warn(status.error().message);
}

void AuditLog::add(const AuditRecord& record, const Status& outcome) {
  if (path_.empty()) return;
  const bool refused = !outcome.ok() && record.event != AuditRecord::Event::kAdministration;
  if (refused && summarize(record)) return;
  JsonWriter json = begin_line(deps_, event_name(record.event));
  json.text("user", truncated(record.user, kAuditNameBytesMax));
  json.text("address", truncated(record.address, kAuditNameBytesMax));
  json.text("what", truncated(record.what, kAuditTextBytesMax));
  if (!record.certificate.empty()) json.text("certificate", record.certificate);
  if (outcome.ok()) {
    json.text("outcome", "ok");
  } else {
    const Error& error = outcome.error();
    json.text("outcome", error.outcome == Outcome::kUnknown ? "unknown" : to_string(error.code));
    json.text("reason", truncated(error.message, kAuditTextBytesMax));
  }
  enqueue(to_line(json));
}

bool AuditLog::summarize(const AuditRecord& record) {
  if (refusals_++ == 0) window_.emplace(end_window_later());
  if (refusals_ <= kRefusalsPerWindow) return false;
  SummaryKey key(record.event, truncated(record.user, kAuditNameBytesMax),
                 rpc::split_port(record.address).host);
  if (summaries_.size() >= kSummariesMax && !summaries_.contains(key)) {
    key = SummaryKey(record.event, "*", "*");
  }
  ++summaries_[key];
  return true;
}

rpc::Task<void> AuditLog::end_window_later() {
  co_await deps_.clock.timer.afterDelay(to_kj(kWindow));
  end_window();
}

void AuditLog::end_window() {
  refusals_ = 0;
  for (const auto& [key, count] : std::exchange(summaries_, {})) {
    const auto& [event, user, host] = key;
    JsonWriter json = begin_line(deps_, event_name(event));
    json.text("user", user);
    json.text("address", host);
    json.text("what", "further refusals, not listed one by one");
    json.text("outcome", "refused");
    json.number("count", count);
    enqueue(to_line(json));
  }
}

void AuditLog::enqueue(const std::string& line) {
  if (queued_.lines.size() + line.size() > kQueuedBytesMax) {
    ++dropped_;
    if (unreported_++ == 0) deps_.warn("the audit log's disk is too slow: records are dropped");
    return;
  }
  report_lost();
  queued_.lines += line;
  ++queued_.records;
  flush();
}

void AuditLog::report_lost() {
  if (unreported_ == 0) return;
  JsonWriter json = begin_line(deps_, "lost");
  json.number("count", unreported_);
  queued_.lines += to_line(json);
  queued_.reported += std::exchange(unreported_, 0);
}

void AuditLog::flush() {
  if (writing_ || closing_ || queued_.lines.empty()) return;
  writing_ = std::make_shared<Batch>(std::exchange(queued_, {}));
  auto job = [path = path_, batch = writing_] {
    batch->attempted = true;
    return append_lines(path, batch->lines);
  };
  if (!deps_.post) return on_written(job());
  if (!worker_) worker_.emplace(deps_.post, deps_.run);
  worker_->run(std::move(job), [this](const Status& status) { on_written(status); });
}

void AuditLog::on_written(const Status& status) {
  const auto batch = std::exchange(writing_, nullptr);
  if (status.ok()) {
    report_lost();
  } else {
    dropped_ += batch->records;
    unreported_ += batch->records + batch->reported;
    if (!failing_) deps_.warn(status.error().message + "; records are lost until it works again");
  }
  failing_ = !status.ok();
  flush();
}

}  // namespace coord::service
