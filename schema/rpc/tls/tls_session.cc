#include "schema/rpc/tls/tls_session.h"

#include <fmt/format.h>
#include <kj/debug.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/rpc/other_protocols.h"
#include "schema/rpc/tls/tls_impl.h"

namespace coord::rpc {

namespace {

constexpr std::string_view kTlsFailurePrefix = "TLS: ";
constexpr std::byte kTlsAlertByte{0x15};

// Key updates and alerts cost far more than their size, and no other limit sees them. Each must be
// paid for with a record's worth of data, beyond an initial allowance.
constexpr std::int64_t kControlMessageCost = TlsSession::kRecordBytes;
constexpr std::int64_t kControlCreditMax = 64 * kControlMessageCost;

}  // namespace

struct TlsSession::Impl {
  Impl(TlsRole role, const TlsFiles& files)
      : role(std::move(role)),
        ca_file(files.ca.string()),
        certificate_file(files.certificate.string()) {}

  static const BIO_METHOD* buffers();
  static int read(BIO* bio, char* buffer, int size);
  static int write(BIO* bio, const char* data, int size);
  static int verified(int ok, X509_STORE_CTX* store);
  static void count_message(int, int, int type, const void*, std::size_t, SSL* ssl, void*);

  bool set_up_connecting();
  void set_up_accepting();
  const char* other_side() const { return role.host ? "server" : "client"; }
  std::string explain_refusal(X509_STORE_CTX& store) const;
  std::string explain_alert(int alert) const;
  std::string explain_failure() const;
  bool peer_speaks_tls() const {
    return first_byte == kTlsHandshakeByte || first_byte == kTlsAlertByte;
  }
  kj::Maybe<kj::Exception> failure_of(int result) const;
  void run_step();

  const TlsRole role;
  const std::string ca_file;
  const std::string certificate_file;
  OpenSslOwn<SSL, SSL_free> ssl;
  std::span<const std::byte> input;  // during a call: what OpenSSL has not taken yet
  std::optional<std::byte> first_byte;
  std::string refusal;  // why this side refused the other side's certificate
  std::int64_t control_credit = kControlCreditMax;

  // A step of the handshake, which must not touch the session or its loop's buffers.
  struct Step {
    std::vector<std::byte> input = {};
    std::size_t used = 0;
    std::string output = {};
    bool is_last = false;
    kj::Maybe<kj::Exception> failure = nullptr;
  };
  std::unique_ptr<Step> step;    // until finish_step()
  WriteQueue* output = nullptr;  // the session's, for use while there is no step
};

// ---------------------------------------------------------------------------------------------
// OpenSSL's callbacks

const BIO_METHOD* TlsSession::Impl::buffers() {
  static const BIO_METHOD* const method = [] {
    BIO_METHOD* made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "coord");
    BIO_meth_set_read(made, read);
    BIO_meth_set_write(made, write);
    BIO_meth_set_ctrl(made, [](BIO*, int command, long, void*) -> long {
      return command == BIO_CTRL_FLUSH ? 1 : 0;
    });
    return made;
  }();
  return method;
}

int TlsSession::Impl::read(BIO* bio, char* buffer, int size) {
  Impl& self = *static_cast<Impl*>(BIO_get_data(bio));
  BIO_clear_retry_flags(bio);
  if (self.control_credit < 0) return -1;
  if (self.input.empty()) {
    BIO_set_retry_read(bio);
    return -1;
  }
  const std::size_t bytes = std::min(self.input.size(), static_cast<std::size_t>(size));
  std::memcpy(buffer, self.input.data(), bytes);
  self.input = self.input.subspan(bytes);
  return static_cast<int>(bytes);
}

int TlsSession::Impl::write(BIO* bio, const char* data, int size) {
  Impl& self = *static_cast<Impl*>(BIO_get_data(bio));
  if (self.step != nullptr) {
    self.step->output.append(data, static_cast<std::size_t>(size));
  } else {
    self.output->append(data, static_cast<std::size_t>(size));
  }
  return size;
}

int TlsSession::Impl::verified(int ok, X509_STORE_CTX* store) {
  if (ok == 1) return ok;
  const auto* ssl =
      static_cast<SSL*>(X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  Impl& self = *static_cast<Impl*>(SSL_get_app_data(ssl));
  self.refusal = self.explain_refusal(*store);
  return ok;
}

void TlsSession::Impl::count_message(int, int, int type, const void*, std::size_t, SSL* ssl,
                                     void*) {
  if (type != SSL3_RT_HANDSHAKE && type != SSL3_RT_ALERT) return;
  static_cast<Impl*>(SSL_get_app_data(ssl))->control_credit -= kControlMessageCost;
}

// ---------------------------------------------------------------------------------------------
// Messages

std::string TlsSession::Impl::explain_refusal(X509_STORE_CTX& store) const {
  X509& presented = *X509_STORE_CTX_get0_cert(&store);
  X509* current = X509_STORE_CTX_get_current_cert(&store);
  X509& faulty = current != nullptr ? *current : presented;
  const Certificate certificate = read_certificate(faulty);
  std::string which =
      fmt::format("the {}'s certificate {}", other_side(), read_certificate(presented).label());
  if (X509_STORE_CTX_get_error_depth(&store) > 0) {
    which += fmt::format(" depends on the authority {}, which", certificate.label());
  }
  switch (const int error = X509_STORE_CTX_get_error(&store)) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return fmt::format("{} expired on {}", which, format_utc(certificate.not_after));
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return fmt::format("{} is not valid before {}", which, format_utc(certificate.not_before));
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return fmt::format("{} is not valid for the host {}: {}", which, role.host.value_or(""),
                         certificate.describe_hosts());
    case X509_V_ERR_INVALID_PURPOSE:
      return fmt::format("{} is not meant for a {} (it lacks the key usage {}Auth)", which,
                         other_side(), other_side());
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
      return fmt::format(
          "{} was issued by an unknown authority ({}), not by a CA {}", which,
          format_name(*X509_get_issuer_name(&faulty)),
          ca_file.empty() ? "of this system; a private CA needs --tls-ca" : "in " + ca_file);
    default:
      return fmt::format("{} is invalid: {}", which, X509_verify_cert_error_string(error));
  }
}

// An alert is only a number, so the details come from this side's own certificate.
std::string TlsSession::Impl::explain_alert(int alert) const {
  X509* own = SSL_get_certificate(ssl.get());
  const auto refused = [&](const char* likely_reason) {
    const Certificate certificate = read_certificate(*own);
    const std::string invalid = certificate.why_invalid_at(certificate_clock());
    return fmt::format("the {} refused the certificate {} in {}: {}", other_side(),
                       certificate.label(), certificate_file,
                       invalid.empty() ? likely_reason : "it " + invalid);
  };
  if (own == nullptr || alert == SSL_AD_CERTIFICATE_REQUIRED) {
    if (alert == SSL_AD_CERTIFICATE_REQUIRED || alert == SSL_AD_BAD_CERTIFICATE) {
      return "the server requires a client certificate (--tls-cert and --tls-key)";
    }
  } else if (alert == SSL_AD_UNKNOWN_CA || alert == SSL_AD_DECRYPT_ERROR) {
    return refused("it was issued by an authority that is unknown there");
  } else if (alert == SSL_AD_CERTIFICATE_EXPIRED) {
    return refused("it or its authority has expired, by the clock there");
  } else if (alert == SSL_AD_UNSUPPORTED_CERTIFICATE) {
    return refused("its key usage does not allow this use");
  } else if (alert == SSL_AD_BAD_CERTIFICATE || alert == SSL_AD_CERTIFICATE_UNKNOWN) {
    return refused(role.host ? "the server's log has the reason"
                             : "it may lack the host name that was dialled, or not be trusted");
  }
  return fmt::format("the {} ended the connection: {}", other_side(),
                     SSL_alert_desc_string_long(alert));
}

std::string TlsSession::Impl::explain_failure() const {
  const unsigned long error = ERR_peek_error();
  const int reason = ERR_GET_LIB(error) == ERR_LIB_SSL ? ERR_GET_REASON(error) : 0;
  const std::string text = take_openssl_reason();
  if (!refusal.empty()) return refusal;
  if (control_credit < 0) return fmt::format("the {} sent too many control messages", other_side());
  if (!peer_speaks_tls() && first_byte) {
    return fmt::format("the {} does not use TLS on this port", other_side());
  }
  if (reason >= SSL_AD_REASON_OFFSET) return explain_alert(reason - SSL_AD_REASON_OFFSET);
  switch (reason) {
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
      return "the client presented no certificate, and one is required";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_VERSION_TOO_LOW:
      return fmt::format("the {} supports only versions before TLS 1.2", other_side());
    case SSL_R_NO_SHARED_CIPHER:
      return "the client offers no acceptable cipher (ECDHE with AES-GCM or ChaCha20)";
    case SSL_R_NO_APPLICATION_PROTOCOL:
      return kNoProtocolAccepted;
    default:
      return fmt::format("the exchange with the {} failed: {}", other_side(), text);
  }
}

kj::Exception tls_exception(const std::string& message) {
  return kj::Exception(kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
                       kj::str(kTlsFailurePrefix.data(), message.c_str()));
}

// By its text, which is all that Cap'n Proto keeps of the exception that broke a connection.
std::optional<std::string> tls_failure(const kj::Exception& exception) {
  const std::string_view description = exception.getDescription().cStr();
  if (!description.starts_with(kTlsFailurePrefix)) return std::nullopt;
  return std::string(description.substr(kTlsFailurePrefix.size()));
}

// ---------------------------------------------------------------------------------------------
// The session

bool TlsSession::Impl::set_up_connecting() {
  SSL_set_connect_state(ssl.get());
  SSL_set_verify(ssl.get(), SSL_VERIFY_PEER, verified);
  if (SSL_set_alpn_protos(ssl.get(), as_unsigned(kProtocolsOffered), kProtocolsOffered.size())) {
    return false;
  }
  X509_VERIFY_PARAM* wanted = SSL_get0_param(ssl.get());
  if (const auto address = canonical_ip(*role.host)) {
    return X509_VERIFY_PARAM_set1_ip_asc(wanted, address->c_str()) == 1;
  }
  std::string name = *role.host;
  if (name.ends_with('.')) name.pop_back();
  // OpenSSL would skip the check for an empty name, and take ".a.b" for any name below a.b.
  if (name.empty() || name.starts_with('.')) return false;
  // Never the common name: it may be a user's.
  X509_VERIFY_PARAM_set_hostflags(
      wanted, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
  return X509_VERIFY_PARAM_set1_host(wanted, name.data(), name.size()) == 1 &&
         SSL_set_tlsext_host_name(ssl.get(), name.c_str()) == 1;
}

void TlsSession::Impl::set_up_accepting() {
  SSL_set_accept_state(ssl.get());
  if (role.client_certificates == ClientCertificates::kIgnored) return;
  const bool required = role.client_certificates == ClientCertificates::kRequired;
  if (!required && ca_file.empty()) return;
  SSL_set_verify(ssl.get(), SSL_VERIFY_PEER | (required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0),
                 verified);
  // Without a CA file, the context may hold the system's authorities, which vouch for no client.
  if (ca_file.empty()) SSL_set0_verify_cert_store(ssl.get(), X509_STORE_new());
}

TlsSession::TlsSession(TlsContext& context, const TlsRole& role, BlockPool& pool,
                       std::function<void()> close)
    : output_(pool), impl_(std::make_shared<Impl>(role, context.files())) {
  impl_->output = &output_;
  context.refresh();
  TlsMaterial& material = context.impl_->material;
  // Only now, because reading them takes long and the accepting side has no use for them.
  if (role.host && context.files().ca.empty() && !std::exchange(material.has_system_roots, true)) {
    SSL_CTX_set_default_verify_paths(material.context.get());
  }
  impl_->ssl.reset(SSL_new(material.context.get()));
  SSL* ssl = impl_->ssl.get();
  BIO* bio = ssl == nullptr ? nullptr : BIO_new(Impl::buffers());
  KJ_REQUIRE(bio != nullptr, "cannot set up TLS", take_openssl_reason().c_str());
  BIO_set_data(bio, impl_.get());
  BIO_set_init(bio, 1);
  SSL_set_bio(ssl, bio, bio);
  SSL_set_app_data(ssl, impl_.get());
  if (const auto sessions = context.impl_->sessions; sessions != nullptr && close) {
    const std::uint64_t id = ++context.impl_->last_session;
    const auto entry = sessions->emplace(id, WatchedSession{std::move(close), context.reloads()});
    watched_.reset(&entry.first->second, [sessions, id](WatchedSession*) { sessions->erase(id); });
  }
  if (!role.host) {
    impl_->set_up_accepting();
  } else if (!impl_->set_up_connecting()) {
    failure_ = tls_exception(fmt::format("no certificate can be for the host '{}'", *role.host));
  }
}

TlsSession::TlsSession(Released released, BlockPool& pool)
    : output_(pool), established_(true), impl_(std::move(released)) {
  impl_->output = &output_;
}

TlsSession::~TlsSession() = default;

// SSL_get_error() is reliable only if the error queue was empty before the call that it judges.
kj::Maybe<kj::Exception> TlsSession::Impl::failure_of(int result) const {
  const int error = SSL_get_error(ssl.get(), result);
  if (error == SSL_ERROR_NONE || error == SSL_ERROR_WANT_READ) return nullptr;
  if (error == SSL_ERROR_ZERO_RETURN && step == nullptr) return nullptr;
  // Not a TLS failure: no certificate or flag would help.
  if (ERR_GET_REASON(ERR_peek_error()) == SSL_AD_REASON_OFFSET + SSL_AD_NO_APPLICATION_PROTOCOL) {
    ERR_clear_error();
    return foreign_protocol("it refuses Coord's protocol in the TLS handshake");
  }
  return tls_exception(explain_failure());
}

void TlsSession::Impl::run_step() {
  input = step->input;
  ERR_clear_error();
  const int result = SSL_do_handshake(ssl.get());
  step->failure = failure_of(result);
  step->is_last = result == 1;
  step->used = step->input.size() - std::exchange(input, {}).size();
}

std::function<void()> TlsSession::handshake_step(std::span<const std::byte> input) {
  if (failure_ != nullptr || established_) return [] {};
  if (!impl_->first_byte && !input.empty()) impl_->first_byte = input.front();
  impl_->step = std::make_unique<Impl::Step>();
  impl_->step->input.assign(input.begin(), input.end());
  return [impl = impl_] { impl->run_step(); };
}

std::size_t TlsSession::finish_step() {
  const auto step = std::move(impl_->step);
  if (step == nullptr) return 0;
  output_.append(step->output.data(), step->output.size());
  failure_ = kj::mv(step->failure);
  established_ = step->is_last;
  if (established_) {
    SSL_set_msg_callback(impl_->ssl.get(), Impl::count_message);
    if (watched_ != nullptr) watched_->chain = copy_peer_chain(*impl_->ssl);
  }
  return step->used;
}

std::optional<Certificate> TlsSession::peer_certificate() const {
  if (!established_) return {};
  const SSL* ssl = impl_->ssl.get();
  STACK_OF(X509)* chain = SSL_get0_verified_chain(ssl);
  if (sk_X509_num(chain) < 1 || SSL_get_verify_result(ssl) != X509_V_OK) return {};
  Certificate certificate = read_certificate(*sk_X509_value(chain, 0));
  certificate.authority =
      read_certificate(*sk_X509_value(chain, sk_X509_num(chain) - 1)).fingerprint;
  return certificate;
}

bool TlsSession::peer_speaks_tls() const {
  return impl_->peer_speaks_tls();
}

std::size_t TlsSession::decrypt(std::span<const std::byte> input, std::span<std::byte> plain) {
  if (failure_ != nullptr) return 0;
  SSL* ssl = impl_->ssl.get();
  impl_->input = input;
  if (ERR_peek_error() != 0) ERR_clear_error();  // which visits every slot of the queue
  std::size_t total = 0;
  // Each call returns one whole record, and takes no input beyond it.
  while (!impl_->input.empty()) {
    std::size_t got = 0;
    if (SSL_read_ex(ssl, plain.data() + total, plain.size() - total, &got) != 1) {
      failure_ = impl_->failure_of(0);
      break;
    }
    total += got;
    impl_->control_credit =
        std::min(kControlCreditMax, impl_->control_credit + static_cast<std::int64_t>(got));
  }
  impl_->input = {};
  return total;
}

bool TlsSession::peer_closed() const {
  return established_ && failure_ == nullptr &&
         (SSL_get_shutdown(impl_->ssl.get()) & SSL_RECEIVED_SHUTDOWN) != 0;
}

void TlsSession::encrypt(WriteQueue& plain, std::size_t bytes) {
  if (!established_) return;
  while (failure_ == nullptr && !plain.empty() && output_.size() < bytes) {
    // A block of the queue has the size of a record.
    std::array<iovec, 1> block{};
    plain.front(block);
    std::size_t written = 0;
    if (SSL_write_ex(impl_->ssl.get(), block[0].iov_base, block[0].iov_len, &written) != 1) {
      failure_ = tls_exception(impl_->explain_failure());
    }
    plain.consume(written);
  }
}

void TlsSession::close() {
  SSL* ssl = impl_->ssl.get();
  if (!established_ || failure_ != nullptr || (SSL_get_shutdown(ssl) & SSL_SENT_SHUTDOWN)) return;
  SSL_shutdown(ssl);
  ERR_clear_error();
}

}  // namespace coord::rpc
