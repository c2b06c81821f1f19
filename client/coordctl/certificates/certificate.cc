#include "client/coordctl/certificates/certificate.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <ctime>
#include <string_view>

#include "raft/base/date_time.h"
#include "raft/storage/files.h"
#include "schema/login_certificate.h"

namespace coord::ctl {

namespace {

using Bio = std::unique_ptr<BIO, decltype(&BIO_free)>;

Error openssl_error(std::string_view what) {
  const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
  ERR_clear_error();
  return make_error(ErrorCode::kInternal, "cannot {}: {}", what, reason ? reason : "unknown error");
}

// Positive, and within the 20 bytes of RFC 5280 §4.1.2.2.
bool set_serial(X509* certificate, std::uint64_t after_ms) {
  std::string random(kSerialRandomBytes, '\0');
  if (RAND_bytes(reinterpret_cast<unsigned char*>(random.data()), kSerialRandomBytes) != 1)
    return false;
  const std::string serial = marked_serial(std::max(unix_time_ms(), after_ms + 1), random);
  return ASN1_STRING_set(X509_get_serialNumber(certificate), serial.data(),
                         static_cast<int>(serial.size())) == 1;
}

bool set_validity(X509* certificate, milliseconds lifetime, const CertifiedKey* issuer) {
  // A machine whose clock is behind must accept a certificate that was just issued.
  constexpr std::time_t kBackdateSeconds = 3600;
  const std::time_t now = std::time(nullptr);
  std::time_t end = now + std::chrono::ceil<std::chrono::seconds>(lifetime).count();
  if (issuer != nullptr) {
    end = std::min(end, static_cast<std::time_t>(expiry_of(issuer->certificate) / 1000));
  }
  return ASN1_TIME_set(X509_getm_notBefore(certificate), now - kBackdateSeconds) != nullptr &&
         ASN1_TIME_set(X509_getm_notAfter(certificate), end) != nullptr;
}

bool set_names(X509* certificate, const std::string& name, const X509* issuer) {
  return X509_NAME_add_entry_by_NID(X509_get_subject_name(certificate), NID_commonName,
                                    MBSTRING_UTF8,
                                    reinterpret_cast<const unsigned char*>(name.data()),
                                    static_cast<int>(name.size()), -1, 0) == 1 &&
         X509_set_issuer_name(certificate, X509_get_subject_name(issuer)) == 1;
}

// Strict verifiers (Python 3.13, Go, browsers) require the constraints, the key usage and both key
// identifiers.
bool add_extensions(X509* certificate, CertificateSubject::Kind kind, X509* issuer) {
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  const auto add = [&](int id, const char* value) {
    X509_EXTENSION* const extension = X509V3_EXT_conf_nid(nullptr, &context, id, value);
    const bool added = extension != nullptr && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return added;
  };
  if (!add(NID_subject_key_identifier, "hash")) return false;
  if (kind == CertificateSubject::Kind::kAuthority) {
    return add(NID_authority_key_identifier, "keyid:always") &&
           add(NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
           add(NID_key_usage, "critical,keyCertSign,cRLSign");
  }
  return add(NID_authority_key_identifier, "keyid,issuer") &&
         add(NID_basic_constraints, "critical,CA:FALSE") &&
         add(NID_key_usage, "critical,digitalSignature") &&
         add(NID_ext_key_usage,
             kind == CertificateSubject::Kind::kMember ? "serverAuth,clientAuth" : "clientAuth");
}

using AlternativeNames = std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)>;

bool add_hosts(X509* certificate, const std::vector<std::string>& hosts) {
  if (hosts.empty()) return true;
  const AlternativeNames names(GENERAL_NAMES_new(), GENERAL_NAMES_free);
  for (const std::string& host : hosts) {
    GENERAL_NAME* const name = a2i_GENERAL_NAME(
        nullptr, nullptr, nullptr, is_ip_address(host) ? GEN_IPADD : GEN_DNS, host.c_str(), 0);
    if (name == nullptr || sk_GENERAL_NAME_push(names.get(), name) <= 0) {
      GENERAL_NAME_free(name);
      return false;
    }
  }
  return X509_add1_ext_i2d(certificate, NID_subject_alt_name, names.get(), 0, 0) == 1;
}

std::string bytes_of(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<std::size_t>(ASN1_STRING_length(text))};
}

std::vector<std::string> hosts_of(const X509* certificate) {
  const AlternativeNames names(static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(
                                   certificate, NID_subject_alt_name, nullptr, nullptr)),
                               GENERAL_NAMES_free);
  std::vector<std::string> hosts;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type == GEN_DNS) hosts.push_back(bytes_of(name->d.dNSName));
    if (name->type != GEN_IPADD) continue;
    const std::string address = bytes_of(name->d.iPAddress);
    if (address.size() != sizeof(in_addr) && address.size() != sizeof(in6_addr)) continue;
    std::array<char, INET6_ADDRSTRLEN> text{};
    ::inet_ntop(address.size() == sizeof(in_addr) ? AF_INET : AF_INET6, address.data(), text.data(),
                text.size());
    hosts.emplace_back(text.data());
  }
  return hosts;
}

// Without stdio, whose buffer would keep a copy of a key.
Result<Bio> open_pem(const std::filesystem::path& path) {
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return file_error("open", path);
  return Bio(BIO_new_fd(file, BIO_CLOSE), BIO_free);
}

// Keeps OpenSSL from prompting for the passphrase of an encrypted key.
int no_passphrase(char*, int, int, void*) {
  return -1;
}

Status append_memory(PartialFile& file, const Bio& memory) {
  BUF_MEM* buffer = nullptr;
  BIO_ctrl(memory.get(), BIO_C_GET_BUF_MEM_PTR, 0, static_cast<void*>(&buffer));
  return file.append({buffer->data, buffer->length});
}

}  // namespace

Result<PrivateKey> generate_key() {
  PrivateKey key(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free);
  if (!key) return openssl_error("generate a key");
  return key;
}

Result<Certificate> sign_certificate(const CertificateSubject& subject, const PrivateKey& key,
                                     milliseconds lifetime, const CertifiedKey* issuer) {
  Certificate result(X509_new(), X509_free);
  X509* const made = result.get();
  X509* const signer = issuer != nullptr ? issuer->certificate.get() : made;
  const bool done =
      made != nullptr && X509_set_version(made, X509_VERSION_3) == 1 &&
      set_serial(made, subject.after_ms) && set_validity(made, lifetime, issuer) &&
      set_names(made, subject.name, signer) && X509_set_pubkey(made, key.get()) == 1 &&
      add_extensions(made, subject.kind, signer) && add_hosts(made, subject.hosts) &&
      X509_sign(made, (issuer != nullptr ? issuer->key : key).get(), EVP_sha256()) > 0;
  if (!done) return openssl_error("create the certificate of " + subject.name);
  return result;
}

CertificateSubject subject_of(const Certificate& certificate) {
  X509* const raw = certificate.get();
  CertificateSubject subject{.hosts = hosts_of(raw)};
  if (X509_check_ca(raw) != 0) {
    subject.kind = CertificateSubject::Kind::kAuthority;
  } else if ((X509_get_extended_key_usage(raw) & XKU_SSL_SERVER) != 0 && !subject.hosts.empty()) {
    subject.kind = CertificateSubject::Kind::kMember;  // Helm gives that usage to users too
  }
  const X509_NAME* const name = X509_get_subject_name(raw);
  if (const int index = X509_NAME_get_index_by_NID(name, NID_commonName, -1); index >= 0) {
    subject.name = bytes_of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)));
  }
  return subject;
}

std::uint64_t expiry_of(const Certificate& certificate) {
  std::tm parts{};
  if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate.get()), &parts) != 1) return 0;
  return static_cast<std::uint64_t>(std::max<std::time_t>(::timegm(&parts), 0)) * 1000;
}

bool is_key_of(const PrivateKey& key, const Certificate& certificate) {
  return X509_check_private_key(certificate.get(), key.get()) == 1;
}

bool have_one_in_common(const std::vector<Certificate>& some,
                        const std::vector<Certificate>& others) {
  const auto same = [](const auto& a, const auto& b) { return X509_cmp(a.get(), b.get()) == 0; };
  return std::ranges::find_first_of(some, others, same) != some.end();
}

bool is_signed_by(const Certificate& certificate, const std::vector<Certificate>& authorities) {
  const bool found = std::ranges::any_of(authorities, [&](const Certificate& authority) {
    return X509_verify(certificate.get(), X509_get0_pubkey(authority.get())) == 1;
  });
  ERR_clear_error();
  return found;
}

bool is_ip_address(const std::string& host) {
  in6_addr address{};
  return ::inet_pton(AF_INET, host.c_str(), &address) == 1 ||
         ::inet_pton(AF_INET6, host.c_str(), &address) == 1;
}

Result<PrivateKey> read_key(const std::filesystem::path& path) {
  const Result<Bio> file = open_pem(path);
  if (!file) return file.error();
  PrivateKey key(PEM_read_bio_PrivateKey(file->get(), nullptr, no_passphrase, nullptr),
                 EVP_PKEY_free);
  if (key) return key;
  return make_error(ErrorCode::kInvalidArgument, "{} is not an unencrypted private key in PEM",
                    path.string());
}

Result<std::vector<Certificate>> read_certificates(const std::filesystem::path& path) {
  const Result<Bio> file = open_pem(path);
  if (!file) return file.error();
  std::vector<Certificate> all;
  while (X509* const next = PEM_read_bio_X509(file->get(), nullptr, no_passphrase, nullptr)) {
    all.emplace_back(next, X509_free);
  }
  const bool is_complete = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  ERR_clear_error();
  std::stable_partition(all.begin(), all.end(),
                        [](const auto& each) { return X509_check_ca(each.get()) == 0; });
  if (is_complete && !all.empty()) return all;
  return make_error(ErrorCode::kInvalidArgument, "{} is not a certificate in PEM", path.string());
}

Status write_pem(PartialFile& file, const PrivateKey& key) {
  const Bio memory(BIO_new(BIO_s_secmem()), BIO_free);  // wiped when freed
  if (!memory || PEM_write_bio_PrivateKey(memory.get(), key.get(), nullptr, nullptr, 0, nullptr,
                                          nullptr) != 1) {
    return openssl_error("encode a key");
  }
  return append_memory(file, memory);
}

Status write_pem(PartialFile& file, const Certificate& certificate) {
  const Bio memory(BIO_new(BIO_s_mem()), BIO_free);
  if (!memory || PEM_write_bio_X509(memory.get(), certificate.get()) != 1) {
    return openssl_error("encode a certificate");
  }
  return append_memory(file, memory);
}

Status write_pem(PartialFile& file, const LoginFile& login) {
  Status done = file.append(login.endpoints.empty() ? "" : "endpoints = " + login.endpoints + '\n');
  if (done) done = write_pem(file, login.own.key);
  if (done) done = write_pem(file, login.own.certificate);
  for (const Certificate& authority : login.authorities) {
    if (done) done = write_pem(file, authority);
  }
  return done;
}

}  // namespace coord::ctl
