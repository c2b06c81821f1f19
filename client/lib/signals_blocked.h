// Blocks all signals while a thread of the library is created, so that only the user's threads
// receive them.
#pragma once

#include <pthread.h>
#include <signal.h>

namespace coord::internal {

class SignalsBlocked final {
 public:
  SignalsBlocked() {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before_);
  }
  ~SignalsBlocked() { pthread_sigmask(SIG_SETMASK, &before_, nullptr); }

 private:
  sigset_t before_;
};

}  // namespace coord::internal
