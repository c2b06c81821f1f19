// The TLS state of one connection. It never touches a socket: received bytes are passed in, and
// bytes to send collect in output(). Owned by a Stream. That stream's thread only, except for
// the steps of the handshake.
#pragma once

#include <kj/exception.h>

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "schema/rpc/net/buffers.h"
#include "schema/rpc/tls/tls.h"

namespace coord::rpc {

// The first byte of every TLS connection, in both directions.
inline constexpr std::byte kTlsHandshakeByte{0x16};

// A certificate that is presented must be valid, even if it is optional.
enum class ClientCertificates { kIgnored, kOptional, kRequired };

struct TlsRole {
  // For the connecting side, the name or IP address that the certificate must have. Unset for the
  // accepting side.
  std::optional<std::string> host = {};
  ClientCertificates client_certificates = ClientCertificates::kIgnored;
};

struct WatchedSession;

class TlsSession {
  struct Impl;  // OpenSSL's objects and callbacks

 public:
  using Released = std::shared_ptr<Impl>;

  // The most plain text in one record.
  static constexpr std::size_t kRecordBytes = 16 * 1024;

  // Need not be outlived by `context`. `close` is for TlsContext::close_untrusted().
  TlsSession(TlsContext& context, const TlsRole& role, BlockPool& pool,
             std::function<void()> close = {});
  // Continues a released session, on any thread.
  TlsSession(Released released, BlockPool& pool);
  ~TlsSession();
  TlsSession(const TlsSession&) = delete;

  // Returns the work that continues the handshake with a copy of `input`. It may run on any thread,
  // even after this object is destroyed, and has no visible effect before finish_step().
  std::function<void()> handshake_step(std::span<const std::byte> input);
  // Returns how much input the step has used: all of it, unless the handshake is complete or has
  // failed. The step must have run.
  std::size_t finish_step();
  bool established() const { return established_; }
  // The other side's verified certificate, if it presented one.
  std::optional<Certificate> peer_certificate() const;
  // Whether the other side has sent anything that looks like TLS.
  bool peer_speaks_tls() const;

  // Gives up an established session that has no output. This object then only keeps `close` in
  // force.
  Released release() { return std::move(impl_); }

  // Uses all of `input`, and returns the size of the plain text. `plain` needs room for two records
  // more than `input`, because an incomplete record is kept for the next call.
  std::size_t decrypt(std::span<const std::byte> input, std::span<std::byte> plain);
  // The other side has announced the end of its data.
  bool peer_closed() const;

  // Moves the front of `plain` into output(), until that holds `bytes` or more.
  void encrypt(WriteQueue& plain, std::size_t bytes);
  // Announces the end of this side's data, once.
  void close();

  WriteQueue& output() { return output_; }
  const WriteQueue& output() const { return output_; }
  // Set by the first failure, after which all calls do nothing. output() may then hold an alert.
  const kj::Maybe<kj::Exception>& failure() const { return failure_; }

 private:
  WriteQueue output_;
  bool established_ = false;
  kj::Maybe<kj::Exception> failure_;
  std::shared_ptr<Impl> impl_;  // shared with a step
  // Its entry in the context's WatchedSessions, which may be removed once it has its chain.
  std::shared_ptr<WatchedSession> watched_;
};

// An exception that tls_failure() recognises.
kj::Exception tls_exception(const std::string& message);

}  // namespace coord::rpc
