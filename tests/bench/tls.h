// The client's side of TLS for the load generators: OpenSSL directly on their sockets.
#pragma once

#include <openssl/types.h>
#include <sys/types.h>

#include <memory>
#include <span>
#include <string>
#include <string_view>

namespace coord::bench {

// One user's settings, shared by that user's connections. No session is resumed.
class TlsContext final {
 public:
  struct Settings {
    std::string ca_file;
    std::string cert_file;  // empty: the client has no certificate
    std::string key_file;
    bool http2 = false;  // offer "h2" by ALPN
  };

  explicit TlsContext(const Settings& settings);

 private:
  friend class TlsStream;

  std::unique_ptr<SSL_CTX, void (*)(SSL_CTX*)> context_;
};

// Both calls advance the handshake, and report like recv() and send() on a non-blocking socket. An
// error of TLS itself exits the process.
class TlsStream final {
 public:
  // The descriptor must outlive the stream.
  TlsStream(const TlsContext& context, int descriptor);
  ~TlsStream();
  TlsStream(const TlsStream&) = delete;
  TlsStream& operator=(const TlsStream&) = delete;

  // Returns at most one record.
  ssize_t receive(std::span<char> buffer);
  // After EAGAIN, the next call must begin with the same bytes.
  ssize_t send(std::string_view bytes);
  // Input is buffered here, where epoll does not see it.
  bool has_input() const;
  // The last call waits for input, and not for room to send.
  bool awaits_input() const;

 private:
  ssize_t outcome(int result) const;

  SSL* const ssl_;
};

}  // namespace coord::bench
