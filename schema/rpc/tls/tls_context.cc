// TlsContext of tls.h: reads the files, and sets the protocol versions and ciphers.
#include <fcntl.h>
#include <fmt/format.h>
#include <kj/common.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <span>
#include <system_error>
#include <utility>

#include "schema/rpc/other_protocols.h"
#include "schema/rpc/tls/cipher_suites.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_impl.h"

namespace coord::rpc {

namespace {

using OwnBio = OpenSslOwn<BIO, BIO_free>;
using OwnKey = OpenSslOwn<EVP_PKEY, EVP_PKEY_free>;

// Several times the size of a system's whole bundle of authorities.
constexpr std::size_t kPemBytesMax = 2 << 20;
// With more authorities than this, naming them all would bloat every handshake.
constexpr std::size_t kAuthoritiesAnnouncedMax = 16;

template <class... Arguments>
Error tls_file_error(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  ERR_clear_error();
  return make_error(ErrorCode::kTls, format, std::forward<Arguments>(arguments)...);
}

// The contents of a file. They never move in memory, and are wiped at the end.
class PemFile {
 public:
  PemFile() = default;
  ~PemFile() { OPENSSL_cleanse(bytes_.get(), used_); }
  PemFile(const PemFile&) = delete;

  // `what` names the file in messages.
  Status read(const std::filesystem::path& path, const char* what) {
    const auto failure = [&](const std::string& reason) {
      return tls_file_error("cannot read the {} {}: {}", what, path.string(), reason);
    };
    const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0) return failure(std::generic_category().message(errno));
    KJ_DEFER(::close(fd));
    struct stat status {};
    world_readable_ = ::fstat(fd, &status) == 0 && (status.st_mode & S_IROTH) != 0;
    while (used_ < kPemBytesMax) {
      const ssize_t got = ::read(fd, bytes_.get() + used_, kPemBytesMax - used_);
      if (got == 0) return {};
      if (got < 0 && errno != EINTR) return failure(std::generic_category().message(errno));
      used_ += static_cast<std::size_t>(std::max<ssize_t>(got, 0));
    }
    return failure("it is too large for a PEM file");
  }

  OwnBio open() {
    // Files that were joined may have a byte order mark before any block.
    constexpr std::string_view kMark = "\xEF\xBB\xBF";
    const std::string_view text(bytes_.get(), used_);
    for (auto at = text.find(kMark); at != std::string_view::npos; at = text.find(kMark, at)) {
      std::memset(bytes_.get() + at, '\n', kMark.size());
    }
    // Text that was copied out of YAML is indented.
    std::size_t size = 0;
    for (const char c : text) {
      const bool starts_line = size == 0 || bytes_[size - 1] == '\n';
      if (!starts_line || (c != ' ' && c != '\t')) bytes_[size++] = c;
    }
    std::memset(bytes_.get() + size, '\n', used_ - size);
    // A file that lacked its last line end was joined with another.
    constexpr std::string_view kDashes = "-----", kJoint = "----------BEGIN";
    for (std::size_t at; used_ < kPemBytesMax; bytes_[at] = '\n') {
      at = std::string_view(bytes_.get(), used_).find(kJoint);
      if (at == std::string_view::npos) break;
      at += kDashes.size();
      std::memmove(bytes_.get() + at + 1, bytes_.get() + at, used_++ - at);
    }
    return OwnBio(BIO_new_mem_buf(bytes_.get(), static_cast<int>(used_)));
  }

  // For a file without the wanted block: what it seems to be, as the end of a message.
  const char* hint() const {
    const std::string_view text(bytes_.get(), used_);
    const auto has = [text](const char* part) { return text.contains(part); };
    if (text.starts_with("\x30\x81") || text.starts_with("\x30\x82") || text.contains('\0')) {
      return ": it is not UTF-8, so save it as that, or convert DER or PKCS #12 with openssl";
    }
    if (text.starts_with("LS0tLS1")) return ": it is PEM in base64, so decode it with base64 -d";
    if (has("-----BEGIN") && has("-----END") && !has("\n-----END")) {
      return ": its line breaks are missing";
    }
    if (has("CERTIFICATE REQUEST-----")) return ": it holds a request, which a CA has yet to sign";
    if (has("BEGIN PKCS7")) return ": convert it with openssl pkcs7 -print_certs";
    return "";
  }

  bool world_readable() const { return world_readable_; }

 private:
  std::unique_ptr<char[]> bytes_{new char[kPemBytesMax]};
  std::size_t used_ = 0;
  bool world_readable_ = false;
};

// Without this callback, OpenSSL would prompt on the terminal.
int refuse_passphrase(char*, int, int, void* asked) {
  if (asked != nullptr) *static_cast<bool*>(asked) = true;
  return -1;
}

Result<std::vector<OwnX509>> read_certificates(const std::filesystem::path& path,
                                               const char* what) {
  PemFile file;
  if (Status status = file.read(path, what); !status.ok()) return status.error();
  const OwnBio input = file.open();
  std::vector<OwnX509> found;
  // This variant also reads a TRUSTED CERTIFICATE.
  while (X509* next = PEM_read_bio_X509_AUX(input.get(), nullptr, refuse_passphrase, nullptr)) {
    found.emplace_back(next);
  }
  if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) {
    return tls_file_error("certificate {} in the {} {} is damaged or incomplete ({}){}",
                          found.size() + 1, what, path.string(), take_openssl_reason(),
                          file.hint());
  }
  ERR_clear_error();
  if (!found.empty()) return found;
  return tls_file_error("the {} {} contains no certificate in PEM format (BEGIN CERTIFICATE){}",
                        what, path.string(), file.hint());
}

Result<OwnKey> read_private_key(const std::filesystem::path& path, TlsMaterial& material) {
  PemFile file;
  if (Status status = file.read(path, "key file"); !status.ok()) return status.error();
  material.key_is_world_readable = file.world_readable();
  bool encrypted = false;
  OwnKey key(PEM_read_bio_PrivateKey(file.open().get(), nullptr, refuse_passphrase, &encrypted));
  if (key != nullptr) return key;
  if (encrypted) {
    return tls_file_error(
        "the key file {} is encrypted with a passphrase: decrypt it with openssl pkey",
        path.string());
  }
  return tls_file_error("the key file {} contains no complete private key in PEM format{}",
                        path.string(), file.hint());
}

Status use_certificate(const TlsFiles& files, TlsMaterial& material) {
  auto chain = read_certificates(files.certificate, "certificate file");
  if (!chain) return chain.error();
  const auto key = read_private_key(files.key, material);
  if (!key) return key.error();
  const auto of_key = std::ranges::find_if(*chain, [&key](const OwnX509& each) {
    return X509_check_private_key(each.get(), key->get()) == 1;
  });
  if (of_key == chain->end()) {
    return tls_file_error("the key {} does not belong to the certificate {} in {}{}",
                          files.key.string(), read_certificate(*chain->front()).label(),
                          files.certificate.string(),
                          chain->size() > 1 ? ", nor to another one there" : "");
  }
  ERR_clear_error();
  std::rotate(chain->begin(), of_key, of_key + 1);
  sort_chain(*chain);
  X509* own = chain->front().get();
  material.contents.certificate = read_certificate(*own);
  SSL_CTX* context = material.context.get();
  verify_own_chain(*chain, *SSL_CTX_get_cert_store(context), material.contents);
  bool used = SSL_CTX_use_certificate(context, own) == 1 &&
              SSL_CTX_use_PrivateKey(context, key->get()) == 1;
  for (std::size_t i = 1; used && i < chain->size(); ++i) {
    used = SSL_CTX_add1_chain_cert(context, (*chain)[i].get()) == 1;
  }
  if (used) return {};
  return tls_file_error("the certificate {} in {} cannot be used: {}",
                        material.contents.certificate->label(), files.certificate.string(),
                        take_openssl_reason());
}

Status use_authorities(const TlsFiles& files, TlsMaterial& material) {
  const std::filesystem::path& path = files.ca;
  auto authorities = read_certificates(path, "CA file");
  if (!authorities) return authorities.error();
  // In one file with its CA, the own certificate must not vouch for itself, or a wrong CA would
  // pass.
  const auto is_leaf = [](const OwnX509& each) {
    return X509_check_ca(each.get()) == 0 && X509_self_signed(each.get(), 0) != 1;
  };
  if (path == files.certificate && !std::ranges::all_of(*authorities, is_leaf)) {
    std::erase_if(*authorities, is_leaf);
  }
  SSL_CTX* context = material.context.get();
  for (const OwnX509& authority : *authorities) {
    if (X509_STORE_add_cert(SSL_CTX_get_cert_store(context), authority.get()) != 1) {
      return tls_file_error("the CA file {} cannot be used: {}", path.string(),
                            take_openssl_reason());
    }
    // Browsers then offer the user only certificates that can succeed.
    if (authorities->size() <= kAuthoritiesAnnouncedMax) {
      SSL_CTX_add_client_CA(context, authority.get());
    }
    material.contents.authorities.push_back(read_certificate(*authority));
  }
  // The file may hold an intermediate authority without its root.
  X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
  return {};
}

// The selected ones of `offered`, as OpenSSL takes them.
std::string cipher_list(std::span<const std::string_view> offered,
                        const std::vector<std::string>& selected) {
  std::string list;
  for (const std::string_view suite : offered) {
    if (!selected.empty() && !std::ranges::contains(selected, suite)) continue;
    list.append(list.empty() ? "" : ":").append(OPENSSL_cipher_name(std::string(suite).c_str()));
  }
  return list;
}

int select_protocol(SSL*, const unsigned char** chosen, unsigned char* chosen_size,
                    const unsigned char* offered, unsigned offered_size, void*) {
  const int result = SSL_select_next_proto(const_cast<unsigned char**>(chosen), chosen_size,
                                           as_unsigned(kProtocolsAccepted),
                                           kProtocolsAccepted.size(), offered, offered_size);
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

// Explicit, so that a lenient openssl.cnf cannot weaken it.
bool set_policy(SSL_CTX* context, const std::vector<std::string>& suites) {
  constexpr int kSecurityLevelMin = 2;  // RSA of 2048 bits, no SHA-1
  SSL_CTX_set_security_level(context,
                             std::max(kSecurityLevelMin, SSL_CTX_get_security_level(context)));
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_NO_TICKET |
                                   SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  // An idle connection holds no buffers, and no handshake spends time on building its own chain.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
#if OPENSSL_VERSION_NUMBER < 0x30500000
  // These versions also offer finite-field groups, where one handshake can cost 100 ms.
  if (SSL_CTX_set1_groups_list(context, "X25519:P-256:P-384:P-521") != 1) return false;
#endif
  const std::string tls12 = cipher_list(kTls12Suites, suites);
  const std::string tls13 = cipher_list(kTls13Suites, suites);
  return SSL_CTX_set_min_proto_version(context, tls12.empty() ? TLS1_3_VERSION : TLS1_2_VERSION) ==
             1 &&
         (!tls13.empty() || SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION) == 1) &&
         SSL_CTX_set_num_tickets(context, 0) == 1 &&
         (tls12.empty() || SSL_CTX_set_cipher_list(context, tls12.c_str()) == 1) &&
         SSL_CTX_set_ciphersuites(context, tls13.c_str()) == 1;
}

Result<TlsMaterial> read_material(const TlsFiles& files, const std::vector<std::string>& suites) {
  ERR_clear_error();
  TlsMaterial material;
  material.context.reset(SSL_CTX_new(TLS_method()));
  if (material.context == nullptr || !set_policy(material.context.get(), suites)) {
    return tls_file_error("cannot set up OpenSSL: {}", take_openssl_reason());
  }
  SSL_CTX_set_alpn_select_cb(material.context.get(), select_protocol, nullptr);
  if (!files.ca.empty()) {
    if (Status status = use_authorities(files, material); !status.ok()) return status.error();
  }
  if (files.certificate.empty()) return material;
  if (Status status = use_certificate(files, material); !status.ok()) return status.error();
  return material;
}

// stat() follows symbolic links, so it also sees a link that was pointed elsewhere. A pipe can be
// read only once, so it never counts as changed.
auto stamps_of(const TlsFiles& files) {
  const auto stamp = [](const std::filesystem::path& path) -> std::array<std::int64_t, 5> {
    struct stat status {};
    if (path.empty() || ::stat(path.c_str(), &status) != 0 || !S_ISREG(status.st_mode)) return {};
    const auto nanoseconds_of = [](const timespec& time) {
      return static_cast<std::int64_t>(static_cast<std::uint64_t>(time.tv_sec) * 1'000'000'000 +
                                       static_cast<std::uint64_t>(time.tv_nsec));
    };
    return {static_cast<std::int64_t>(status.st_dev), static_cast<std::int64_t>(status.st_ino),
            status.st_size, nanoseconds_of(status.st_mtim), nanoseconds_of(status.st_ctim)};
  };
  return std::array{stamp(files.ca), stamp(files.certificate), stamp(files.key)};
}

std::string check_dates(const TlsFiles& files, const TlsContents& contents) {
  if (!contents.certificate) return {};
  const Certificate::Time now = certificate_clock();
  const auto describe = [&](const std::string& problem) {
    return fmt::format("the certificate {} in {} {}", contents.certificate->label(),
                       files.certificate.string(), problem);
  };
  if (const std::string why = contents.certificate->why_invalid_at(now); !why.empty()) {
    return describe(why);
  }
  for (const Certificate& issuer : contents.issuers) {
    if (const std::string why = issuer.why_invalid_at(now); !why.empty()) {
      return describe(fmt::format("depends on the authority {}, which {}", issuer.label(), why));
    }
  }
  return {};
}

// Files that work are not given up for files that do not.
std::string why_worse(const TlsFiles& files, const std::vector<TlsCheck>& checks,
                      const TlsContents& current, const TlsContents& next) {
  if (!check_dates(files, current).empty()) return {};
  if (std::string problem = check_dates(files, next); !problem.empty()) return problem;
  for (const TlsCheck& check : checks) {
    if (std::string problem = check(next); !problem.empty() && check(current).empty())
      return problem;
  }
  return {};
}

void warn_of_readable_key(const TlsFiles& files, const TlsLog& log) {
  log.warn(fmt::format("every user of this machine can read the key file {0}: chmod 600 {0}",
                       files.key.string()));
}

}  // namespace

std::string take_openssl_reason() {
  const char* reason = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return reason == nullptr ? "unknown error" : reason;
}

Result<std::shared_ptr<TlsContext>> TlsContext::load(TlsFiles files, TlsLog log,
                                                     std::vector<std::string> suites) {
  if (files.key.empty() && !files.certificate.empty()) {
    return tls_file_error("the certificate {} was given without its key",
                          files.certificate.string());
  }
  if (files.certificate.empty() && !files.key.empty()) {
    return tls_file_error("the key {} was given without its certificate", files.key.string());
  }
  auto impl = std::make_unique<Impl>();
  // Before reading, so that a change in between is noticed later.
  impl->stamps = stamps_of(files);
  auto material = read_material(files, suites);
  if (!material) return material.error();
  if (material->key_is_world_readable) warn_of_readable_key(files, log);
  impl->files = std::move(files);
  impl->log = std::move(log);
  impl->suites = std::move(suites);
  impl->material = std::move(*material);
  return std::shared_ptr<TlsContext>(new TlsContext(std::move(impl)));
}

TlsContext::TlsContext(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
TlsContext::~TlsContext() = default;

void TlsContext::refresh() {
  Impl& self = *impl_;
  std::string error;
  if (const Impl::Stamps stamps = stamps_of(self.files); stamps != self.stamps) {
    self.stamps = stamps;
    self.candidate.reset();
    auto read = read_material(self.files, self.suites);
    if (read) {
      self.candidate = std::move(*read);
    } else {
      error = read.error().message;
    }
  } else if (!self.candidate) {
    return;
  }
  auto& next = self.candidate;
  if (next) error = why_worse(self.files, self.checks, self.material.contents, next->contents);
  const bool repeated = error == std::exchange(self.refresh_error, error);
  if (!error.empty()) {
    if (!repeated) self.log.warn("the previous TLS files stay in use, because " + error);
    return;
  }
  if (next->key_is_world_readable && !self.material.key_is_world_readable) {
    warn_of_readable_key(self.files, self.log);
  }
  self.material = std::move(*next);
  next.reset();
  ++self.reloads;
  const auto& current = self.material.contents.certificate;
  self.log.info(current ? fmt::format("read the TLS files again: the certificate {} in {} is valid "
                                      "until {}",
                                      current->label(), self.files.certificate.string(),
                                      format_utc(current->not_after))
                        : fmt::format("read the CA file {} again", self.files.ca.string()));
}

void TlsContext::keep_passing(TlsCheck check) {
  impl_->checks.push_back(std::move(check));
}

const TlsContents& TlsContext::contents() const {
  return impl_->material.contents;
}
std::uint64_t TlsContext::reloads() const {
  return impl_->reloads;
}
const TlsFiles& TlsContext::files() const {
  return impl_->files;
}
const std::optional<Certificate>& TlsContext::certificate() const {
  return impl_->material.contents.certificate;
}
const std::vector<Certificate>& TlsContext::authorities() const {
  return impl_->material.contents.authorities;
}
const std::string& TlsContext::refresh_error() const {
  return impl_->refresh_error;
}

}  // namespace coord::rpc
