#include "service/store/lmdb/fault_guard.h"

#include <atomic>
#include <csetjmp>
#include <csignal>
#include <mutex>

#include "service/store/database.h"

namespace coord::service {

namespace {

std::recursive_mutex fault_handler_mutex;
struct sigaction previous_bus_handler;
struct sigaction previous_segv_handler;
thread_local std::atomic<sigjmp_buf*> fault_target = nullptr;

void restore_fault_handlers() {
  ::sigaction(SIGBUS, &previous_bus_handler, nullptr);
  ::sigaction(SIGSEGV, &previous_segv_handler, nullptr);
}

void on_fault(int signal) {
  leave_guarded_read();
  // The fault is another thread's.
  restore_fault_handlers();
  ::raise(signal);
}

class FaultScope {
 public:
  explicit FaultScope(sigjmp_buf* target) : outer_(fault_target.exchange(target)) {
    if (outer_ != nullptr) return;
    struct sigaction action = {};
    action.sa_handler = on_fault;
    ::sigaction(SIGBUS, &action, &previous_bus_handler);
    ::sigaction(SIGSEGV, &action, &previous_segv_handler);
  }
  ~FaultScope() {
    fault_target = outer_;
    if (outer_ == nullptr) restore_fault_handlers();
  }

 private:
  const std::lock_guard<std::recursive_mutex> lock_{fault_handler_mutex};
  sigjmp_buf* const outer_;
};

}  // namespace

Status guard_faults(const std::function<void()>& read) {
  sigjmp_buf target;
  const FaultScope scope(&target);
  if (sigsetjmp(target, 1) != 0) return make_error(ErrorCode::kCorrupt, "a page is damaged");
  try {
    read();
    return {};
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

void leave_guarded_read() {
  if (sigjmp_buf* const target = fault_target) siglongjmp(*target, 1);
}

}  // namespace coord::service
