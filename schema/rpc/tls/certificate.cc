// Certificate of tls.h: reads one from X.509, and matches host names against it.
#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <netinet/in.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <ctime>
#include <memory>
#include <span>
#include <string>

#include "raft/base/ascii.h"
#include "schema/identity.h"
#include "schema/login_certificate.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_impl.h"

namespace coord::rpc {

namespace {

constexpr std::size_t kCertificateNameBytesMax = 255;

// A NUL could cut a name short, and a line break could forge a line of the log.
bool is_usable_name(std::string_view name) {
  return !name.empty() && name.size() <= kCertificateNameBytesMax &&
         std::ranges::none_of(name, [](unsigned char c) { return c < ' ' || c == 0x7f; });
}

std::string_view bytes_of(const ASN1_STRING& text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(&text)),
          static_cast<std::size_t>(ASN1_STRING_length(&text))};
}

std::string format_ip(int family, const void* address) {
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(family, address, text.data(), text.size());
  return text.data();
}

// Characters beyond ASCII stay UTF-8, as Java prints them. Control characters are escaped.
std::string subject_of(X509& certificate) {
  const std::unique_ptr<BIO, int (*)(BIO*)> out(BIO_new(BIO_s_mem()), BIO_free);
  constexpr unsigned long kFormat = XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB;
  if (out == nullptr ||
      X509_NAME_print_ex(out.get(), X509_get_subject_name(&certificate), 0, kFormat) <= 0) {
    return {};
  }
  std::string subject(BIO_ctrl_pending(out.get()), '\0');
  BIO_read(out.get(), subject.data(), static_cast<int>(subject.size()));
  return subject;
}

std::string common_name_of(X509& certificate) {
  const X509_NAME* subject = X509_get_subject_name(&certificate);
  const int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
  if (index < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, index) >= 0) return {};
  unsigned char* utf8 = nullptr;
  const int size =
      ASN1_STRING_to_UTF8(&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)));
  std::string name;
  if (size > 0) name.assign(reinterpret_cast<const char*>(utf8), static_cast<std::size_t>(size));
  OPENSSL_free(utf8);
  return is_usable_name(name) ? name : std::string();
}

void read_alternative_names(X509& certificate, Certificate& read) {
  const OpenSslOwn<GENERAL_NAMES, GENERAL_NAMES_free> names(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(&certificate, NID_subject_alt_name, nullptr, nullptr)));
  std::vector<std::string>& hosts = read.hosts;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME& name = *sk_GENERAL_NAME_value(names.get(), i);
    if (name.type == GEN_DNS) {
      const std::string_view host = bytes_of(*name.d.dNSName);
      const bool ascii = std::ranges::all_of(host, [](unsigned char c) { return c < 0x80; });
      if (!ascii || !is_usable_name(host)) continue;
      // An address counts only in an entry of its own type, as in OpenSSL's verification.
      (canonical_ip(host) ? read.misplaced_addresses : hosts).push_back(lower_case(host));
    } else if (name.type == GEN_URI && read.uris.size() < 2) {
      read.uris.emplace_back(
          bytes_of(*name.d.uniformResourceIdentifier).substr(0, kIdentityBytesMax + 1));
    } else if (name.type == GEN_IPADD) {
      const std::string_view address = bytes_of(*name.d.iPAddress);
      if (address.size() == sizeof(in_addr)) hosts.push_back(format_ip(AF_INET, address.data()));
      if (address.size() == sizeof(in6_addr)) hosts.push_back(format_ip(AF_INET6, address.data()));
    }
  }
}

Certificate::Time time_of(const ASN1_TIME* time) {
  std::tm parts{};
  if (time == nullptr || ASN1_TIME_to_tm(time, &parts) != 1) return {};
  return Certificate::Time(std::chrono::seconds(::timegm(&parts)));
}

std::uint64_t since_1970_ms(Certificate::Time time) {
  return static_cast<std::uint64_t>(std::max<std::int64_t>(time.time_since_epoch().count(), 0)) *
         1000;
}

std::string fingerprint_of(X509& certificate) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned size = 0;
  if (X509_digest(&certificate, EVP_sha256(), digest.data(), &size) != 1) return {};
  return {reinterpret_cast<const char*>(digest.data()), size};
}

}  // namespace

Certificate read_certificate(X509& certificate) {
  // Errors about a malformed field must not be mistaken for the result of a handshake.
  ERR_set_mark();
  // All bits are set if the certificate does not restrict its use.
  const std::uint32_t usage = X509_get_extended_key_usage(&certificate);
  Certificate read{.common_name = common_name_of(certificate),
                   .subject = subject_of(certificate),
                   .issuer = format_name(*X509_get_issuer_name(&certificate)),
                   .not_before = time_of(X509_get0_notBefore(&certificate)),
                   .not_after = time_of(X509_get0_notAfter(&certificate)),
                   .for_servers = (usage & XKU_SSL_SERVER) != 0,
                   .for_clients = (usage & XKU_SSL_CLIENT) != 0,
                   .fingerprint = fingerprint_of(certificate)};
  read.issued_ms = time_in_serial(bytes_of(*X509_get0_serialNumber(&certificate)))
                       .value_or(since_1970_ms(read.not_before));
  read_alternative_names(certificate, read);
  ERR_pop_to_mark();
  return read;
}

std::string format_name(const X509_NAME& name) {
  std::array<char, kCertificateNameBytesMax> text{};
  if (X509_NAME_oneline(&name, text.data(), text.size()) == nullptr) return "?";
  return text.data() + (text[0] == '/' ? 1 : 0);
}

std::optional<std::string> canonical_ip(std::string_view host) {
  // A zone, as in fe80::1%eth0, is local to this machine and in no certificate.
  const std::string text(host.substr(0, host.find('%')));
  in6_addr address{};
  for (const int family : {AF_INET, AF_INET6}) {
    if (::inet_pton(family, text.c_str(), &address) == 1) return format_ip(family, &address);
  }
  return std::nullopt;
}

bool Certificate::covers(std::string_view host) const {
  const auto has = [this](const std::string& name) { return std::ranges::contains(hosts, name); };
  if (const auto address = canonical_ip(host)) return has(*address);
  if (host.ends_with('.')) host.remove_suffix(1);
  const std::string name = lower_case(host);
  if (has(name)) return true;
  // A wildcard stands for exactly one label, and needs two more after it (RFC 6125, 6.4.3).
  const std::size_t dot = name.find('.');
  if (dot == 0 || dot == std::string::npos || dot == name.rfind('.')) return false;
  return has("*" + name.substr(dot));
}

std::string Certificate::label() const {
  if (!common_name.empty()) return fmt::format("'{}'", common_name);
  if (hosts.empty() && !uris.empty()) return printable(uris.front());
  return hosts.empty() ? "without a name" : fmt::format("'{}'", hosts.front());
}

std::string Certificate::describe_hosts() const {
  constexpr std::size_t kListedMax = 8;
  const std::string listed = fmt::format(
      "it is for {}{}", fmt::join(std::span(hosts).first(std::min(hosts.size(), kListedMax)), ", "),
      hosts.size() > kListedMax ? ", ..." : "");
  if (misplaced_addresses.empty()) {
    return hosts.empty() ? "it has no subject alternative names" : listed;
  }
  return fmt::format("{0}it has DNS:{1}, but an address counts only as IP:{1}",
                     hosts.empty() ? "" : listed + "; ", misplaced_addresses.front());
}

std::string Certificate::why_invalid_at(Time now) const {
  if (now >= not_after) return "expired on " + format_utc(not_after);
  if (now < not_before) return "is not valid before " + format_utc(not_before);
  return {};
}

LoginCertificate Certificate::as_login() const {
  LoginCertificate login{
      .issued_ms = issued_ms, .expires_ms = since_1970_ms(not_after), .issuer = issuer};
  for (const unsigned char byte : fingerprint.substr(0, kFingerprintDigits / 2)) {
    login.fingerprint += fmt::format("{:02x}", byte);
  }
  return login;
}

Certificate::Time certificate_clock() {
  return std::chrono::floor<std::chrono::seconds>(std::chrono::system_clock::now());
}

std::string format_utc(Certificate::Time time) {
  const std::time_t since_1970 = time.time_since_epoch().count();
  std::tm parts{};
  ::gmtime_r(&since_1970, &parts);
  std::array<char, 40> text{};
  std::strftime(text.data(), text.size(), "%Y-%m-%d %H:%M:%S UTC", &parts);
  return text.data();
}

}  // namespace coord::rpc
