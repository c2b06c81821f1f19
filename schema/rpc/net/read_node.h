// The promise of one read from a Stream. It is a custom KJ promise node because it must know
// whether its result was consumed: unconsumed bytes go back to the stream, so a read can be raced
// against a timer without losing data.
#pragma once

#include <cstddef>
#include <memory>
#include <type_traits>

#include "schema/rpc/kj_compat.h"

namespace coord::rpc {

class Stream;

// The destination of a read, whose result is the byte count. If `buffer` is null, nothing is
// copied, and the result is whether the stream has buffered data.
struct ReadTarget {
  std::byte* buffer = nullptr;
  std::size_t bytes_min = 0;
  std::size_t bytes_max = 0;
};

class ReadNode : public internal::Node {
 public:
  ReadNode(Stream& stream, ReadTarget target) : stream_(&stream), target_(target) {}

  std::byte* free_space() const { return target_.buffer + got_; }
  std::size_t free_bytes() const { return target_.bytes_max - got_; }
  bool into_buffer() const { return target_.buffer != nullptr; }
  bool satisfied() const { return into_buffer() && got_ >= target_.bytes_min; }
  void add(std::size_t bytes) { got_ += bytes; }

  bool ready() const { return ready_; }
  // Completes with the bytes read so far; fewer than bytes_min means end of file.
  void finish(bool end_of_file) {
    end_of_file_ = end_of_file;
    arm();
  }
  void fail(kj::Exception&& exception) {
    exception_ = std::make_unique<kj::Exception>(kj::mv(exception));
    arm();
  }
  // The stream was destroyed, or another read has started.
  void detach() { stream_ = nullptr; }

 protected:
  ~ReadNode() noexcept;
  // The consumer has taken the result.
  void taken();

  std::size_t got_ = 0;
  bool end_of_file_ = false;
  std::unique_ptr<kj::Exception> exception_;

 private:
  void arm() {
    ready_ = true;
    set_ready();
  }

  Stream* stream_;
  ReadTarget target_;
  bool ready_ = false;
};

// T is size_t for tryRead(), and bool for fill().
template <class T>
class ReadNodeOf final : public ReadNode {
 public:
  using ReadNode::ReadNode;

  void get(Output& output) noexcept override {
    internal::Outcome<T> outcome;
    if (exception_ != nullptr) {
      outcome.fail(kj::mv(*exception_));
    } else if constexpr (std::is_same_v<T, bool>) {
      outcome.succeed(!end_of_file_);
    } else {
      outcome.succeed(got_);
    }
    outcome.move_to(output);
    taken();
  }
  void destroy() override { delete this; }
};

}  // namespace coord::rpc
