#include "service/server/log_files.h"

#include <thread>

namespace coord::service {

LogFiles::LogFiles(rpc::Loop& loop)
    : background_(raft::BackgroundWrite::open()), file_system_(background_.get()) {
  if (!background_) return;
  finished_.emplace(loop.io(), background_->descriptor());
  listen();
}

LogFiles::~LogFiles() {
  if (finished_) finished_->release();
}

bool LogFiles::wait_for_space() const {
  constexpr milliseconds kPause{50};
  if (!stopping_) std::this_thread::sleep_for(kPause);
  return !stopping_;
}

void LogFiles::listen() {
  finished_->async_wait(asio::posix::stream_descriptor::wait_read,
                        [this](const asio::error_code& error) {
                          if (error) return;  // `this` was destroyed
                          background_->report();
                          listen();
                        });
}

}  // namespace coord::service
