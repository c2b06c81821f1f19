// The parts of Stream that run only once an I/O thread owns its socket (threads/io_threads.h). The
// thread's reports take the place of epoll's events, and orders that of the system calls.
#include <kj/debug.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <utility>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/read_node.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/threads/io_threads.h"

namespace coord::rpc {

bool Stream::hand_over(IoThread& thread) {
  if (relay_ != nullptr) return false;
  if (queued_bytes() > 0 && !waiting_writable_) flush();
  const bool is_ending = end_of_file_ || read_error_ != nullptr || cannot_write() != nullptr;
  if (is_ending || queued_bytes() > 0) return false;
  loop_.poller().remove(fd());
  relay_ = std::make_unique<Relay>(thread, fd());
  relay::Socket socket{kj::mv(socket_), tls_ != nullptr ? tls_->release() : TlsSession::Released()};
  relay_->released_tls = std::move(tls_);
  relay_->id = thread.adopt(*this, std::move(socket));
  events_ = 0;  // the thread's poller reports them again
  return true;
}

bool Stream::is_input_late() const {
  return relay_ != nullptr && relay_->thread.is_behind();
}

void Stream::abandon() {
  ::shutdown(relay_->descriptor, SHUT_RDWR);
  break_off(KJ_EXCEPTION(DISCONNECTED, "the connection's I/O thread has stalled"));
}

void Stream::order(relay::Order order) {
  relay_->thread.order(relay_->id, std::move(order));
}

void Stream::on_report(relay::Report& report) {
  if (auto* input = std::get_if<relay::Input>(&report)) {
    on_input(*input);
  } else if (const auto* sent = std::get_if<relay::Sent>(&report)) {
    on_sent(*sent);
  } else if (auto* ended = std::get_if<relay::InputEnded>(&report)) {
    relay_->end = std::move(*ended);
    note_ready(EPOLLIN);
  } else if (const auto* hangup = std::get_if<relay::HungUp>(&report)) {
    note_hangup(hangup->events);
  } else if (write_error_ == nullptr) {
    fail_write(*std::get<relay::WriteFailed>(report).error);
  }
}

// ---------------------------------------------------------------------------------------------
// Reading

void Stream::on_input(relay::Input& input) {
  if (end_of_file_ || read_error_ != nullptr) return;
  loop_.busy_poll.note_event(relay_->descriptor, loop_.now());
  relay_->bytes_since_credit += input.bytes.size();
  relay_->is_paused = input.is_paused;
  relay_->waiting_bytes = input.waiting_bytes;
  if (relay_->input.empty()) {
    relay_->input = std::move(input.bytes);
  } else {
    relay_->input.append_range(input.bytes);
  }
  note_ready(EPOLLIN);
}

// The buffer is always empty here, because readers consume buffered data first.
void Stream::receive_relayed(ReadNode& reader) {
  events_ &= ~EPOLLIN;
  received_bytes_ += relay_->input.size();
  returned_ = std::exchange(relay_->input, {});
  if (relay_->end && relay_->end->error != nullptr) {
    read_error_ = kj::cp(*relay_->end->error);
  } else if (relay_->end) {
    end_of_file_ = true;
  }
  continue_reader(reader);
}

// Only a waiting reader gives credit, so a stream that is not read holds its peer back. Large
// credit is for bytes that have arrived, or an idle connection could keep it.
void Stream::give_credit() {
  const bool is_low = relay_->is_paused || relay_->bytes_since_credit >= relay::kUnaskedBytes / 2;
  if (!is_low || (events_ & EPOLLIN) != 0) return;
  const std::size_t credit =
      std::min(read_ahead_bytes(), std::exchange(relay_->waiting_bytes, 0) + relay::kUnaskedBytes);
  order(relay::Credit{credit});
  relay_->is_paused = false;
  relay_->bytes_since_credit = 0;
  charge_credit(credit > kShortReadBytes ? credit : 0);
}

void Stream::charge_credit(std::size_t bytes) {
  if (std::exchange(relay_->charged_bytes, bytes) != bytes) update_meter();
}

// ---------------------------------------------------------------------------------------------
// Writing

// Passes on output until the thread holds `bytes_max`.
void Stream::send_relayed(std::size_t bytes_max) {
  const std::size_t bytes = std::min(out_.size(), bytes_max - std::min(bytes_max, relayed_bytes_));
  if (bytes < out_.size()) events_ &= ~EPOLLOUT;
  if (bytes == 0) return;
  relay::Buffer output;
  output.reserve(bytes);
  while (output.size() < bytes) {
    std::array<iovec, 1> block{};
    out_.front(block);
    const std::size_t taken = std::min(block[0].iov_len, bytes - output.size());
    output.append_range(std::span(static_cast<const std::byte*>(block[0].iov_base), taken));
    out_.consume(taken);
  }
  relayed_bytes_ += bytes;
  order(relay::Output{std::move(output)});
}

void Stream::on_sent(const relay::Sent& sent) {
  if (write_error_ != nullptr) return;
  relayed_bytes_ -= sent.bytes;
  sent_bytes_ += sent.bytes;
  relay_->is_blocked = sent.is_blocked;
  update_meter(sent.bytes);
  release_writers();
  if (waiting_writable_ && sent.bytes > 0) note_ready(EPOLLOUT);
}

// The kernel may take more than the thread usually holds.
void Stream::close_relay() {
  if (!relay_->is_blocked) send_relayed(kStreamWriteBufferMax);
  relay_->thread.close(relay_->id, {.is_cut_short = !out_.empty()});
}

}  // namespace coord::rpc
