#include "tests/bench/tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

#include <array>
#include <cerrno>

#include "tests/bench/socket.h"

namespace coord::bench {

namespace {

void check(bool succeeded, const std::string& what) {
  if (!succeeded) fail(what + ": " + ERR_error_string(ERR_get_error(), nullptr));
}

}  // namespace

TlsContext::TlsContext(const Settings& settings)
    : context_(SSL_CTX_new(TLS_client_method()), SSL_CTX_free) {
  SSL_CTX* const context = context_.get();
  check(context != nullptr, "TLS");
  SSL_CTX_set_mode(context, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_read_ahead(context, 1);  // one recv() for a record's header and body
  check(SSL_CTX_load_verify_file(context, settings.ca_file.c_str()) == 1, settings.ca_file);
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
  if (const std::string& file = settings.cert_file; !file.empty()) {
    check(SSL_CTX_use_certificate_chain_file(context, file.c_str()) == 1, file);
    check(SSL_CTX_use_PrivateKey_file(context, settings.key_file.c_str(), SSL_FILETYPE_PEM) == 1,
          settings.key_file);
  }
  constexpr std::array<unsigned char, 3> kHttp2 = {2, 'h', '2'};
  if (settings.http2) SSL_CTX_set_alpn_protos(context, kHttp2.data(), kHttp2.size());
}

TlsStream::TlsStream(const TlsContext& context, int descriptor)
    : ssl_(SSL_new(context.context_.get())) {
  check(ssl_ != nullptr && SSL_set_fd(ssl_, descriptor) == 1, "TLS");
  SSL_set_connect_state(ssl_);
}

TlsStream::~TlsStream() {
  SSL_shutdown(ssl_);
  SSL_free(ssl_);
  ERR_clear_error();  // or the next call of any stream would report a failed shutdown
}

ssize_t TlsStream::receive(std::span<char> buffer) {
  return outcome(SSL_read(ssl_, buffer.data(), static_cast<int>(buffer.size())));
}

ssize_t TlsStream::send(std::string_view bytes) {
  return outcome(SSL_write(ssl_, bytes.data(), static_cast<int>(bytes.size())));
}

bool TlsStream::has_input() const {
  return SSL_has_pending(ssl_) == 1;
}

bool TlsStream::awaits_input() const {
  return SSL_want_read(ssl_);
}

ssize_t TlsStream::outcome(int result) const {
  if (result > 0) return result;
  const int error = SSL_get_error(ssl_, result);
  check(error != SSL_ERROR_SSL, "TLS");
  if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) errno = EAGAIN;
  return error == SSL_ERROR_ZERO_RETURN ? 0 : -1;
}

}  // namespace coord::bench
