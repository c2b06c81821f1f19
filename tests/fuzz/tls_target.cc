// The set-up of TLS. The first byte of the input selects what the rest is: the bytes that a port
// receives, the bytes that a client receives, or a certificate.
#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <array>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "raft/base/check.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/tls/tls_impl.h"
#include "schema/rpc/tls/tls_session.h"
#include "tests/fuzz/targets.h"
#include "tests/schema/rpc/test_authority.h"

namespace coord::fuzz {

namespace {

enum Part : char { kToPort, kToClient, kCertificate, kParts };

const std::shared_ptr<rpc::TlsContext>& member_context() {
  static test::TestAuthority authority;
  static const auto context = *rpc::TlsContext::load(authority.issue(
      {.hosts = "DNS:localhost,DNS:*.a.example,IP:127.0.0.1,IP:::1,URI:spiffe://a.example/b"}));
  return context;
}

void check_fits_one_line(const std::string& text) {
  CHECK(std::ranges::none_of(text, [](unsigned char c) { return c < ' '; }),
        "a control character in {}", text);
}

// A recorded handshake can never be completed again, because each side's keys are new.
std::string send_to_port(std::string_view input) {
  rpc::Loop loop;
  const rpc::AcceptorTls tls{
      .context = member_context(),
      .client_certificates = rpc::ClientCertificates::kOptional,
      .failed = [](const std::string&, const std::string& why) { check_fits_one_line(why); }};
  rpc::Acceptor acceptor(loop.timer(), {.tls = tls}, [input](rpc::Arrival arrival) {
    CHECK(!arrival.remote.encrypted && input.starts_with(arrival.start),
          "a connection arrived with the wrong protocol");
    return kj::Promise<void>(kj::READY_NOW);
  });
  auto pipe = rpc::make_pipe(loop);
  acceptor.add(kj::mv(pipe.ends[0]));
  return exchange(loop, *pipe.ends[1], input);
}

// Returns the client's first message.
std::string send_to_client(std::string_view input) {
  rpc::BlockPool pool(rpc::TlsSession::kRecordBytes, 0);
  rpc::TlsSession session(*member_context(), {.host = "localhost"}, pool);
  const auto step = [&session](std::span<const std::byte> received) {
    session.handshake_step(received)();
    session.finish_step();
  };
  step({});
  std::array<iovec, 1> first{};
  session.output().front(first);
  std::string hello(static_cast<const char*>(first[0].iov_base), first[0].iov_len);
  const auto bytes = std::as_bytes(std::span(input));
  step(bytes.first(bytes.size() / 2));
  step(bytes.subspan(bytes.size() / 2));
  CHECK(!session.established(), "a handshake succeeded without the server's key");
  KJ_IF_MAYBE (failure, session.failure()) check_fits_one_line(rpc::tls_failure(*failure).value());
  return hello;
}

void read_names(std::string_view input) {
  const auto* bytes = reinterpret_cast<const unsigned char*>(input.data());
  const rpc::OpenSslOwn<X509, X509_free> parsed(
      d2i_X509(nullptr, &bytes, static_cast<long>(input.size())));
  ERR_clear_error();
  if (parsed == nullptr) return;
  const rpc::Certificate certificate = rpc::read_certificate(*parsed);
  check_fits_one_line(certificate.label() + certificate.why_invalid_at({}) +
                      rpc::format_name(*X509_get_issuer_name(parsed.get())));
  for (const std::string& host : certificate.hosts) {
    check_fits_one_line(host);
    CHECK(host.ends_with('.') || certificate.covers(host), "{} is not covered", host);
  }
}

void run_tls(std::string_view input) {
  if (input.empty()) return;
  const int part = static_cast<unsigned char>(input.front()) % kParts;
  input.remove_prefix(1);
  if (part == kToPort) send_to_port(input);
  if (part == kToClient) send_to_client(input);
  if (part == kCertificate) read_names(input);
}

std::string certificate_as_der() {
  const rpc::OpenSslOwn<BIO, BIO_free> file(
      BIO_new_file(member_context()->files().certificate.c_str(), "r"));
  const rpc::OpenSslOwn<X509, X509_free> certificate(
      PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr));
  std::string der(static_cast<std::size_t>(i2d_X509(certificate.get(), nullptr)), '\0');
  auto* end = reinterpret_cast<unsigned char*>(der.data());
  i2d_X509(certificate.get(), &end);
  return der;
}

// Only in TLS 1.2 do certificates travel in the clear, where mutations reach their verification.
std::vector<std::string> tls12_seeds() {
  const rpc::TlsFiles& files = member_context()->files();
  const rpc::OpenSslOwn<SSL_CTX, SSL_CTX_free> context(SSL_CTX_new(TLS_client_method()));
  SSL_CTX_set_max_proto_version(context.get(), TLS1_2_VERSION);
  SSL_CTX_use_certificate_chain_file(context.get(), files.certificate.c_str());
  SSL_CTX_use_PrivateKey_file(context.get(), files.key.c_str(), SSL_FILETYPE_PEM);
  const rpc::OpenSslOwn<SSL, SSL_free> client(SSL_new(context.get()));
  SSL_set_bio(client.get(), BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  const auto sent_so_far = [&client] {
    SSL_connect(client.get());
    char* data = nullptr;
    const long size = BIO_get_mem_data(SSL_get_wbio(client.get()), &data);
    return std::string(data, static_cast<std::size_t>(size));
  };
  const std::string answer = send_to_port(sent_so_far());
  BIO_write(SSL_get_rbio(client.get()), answer.data(), static_cast<int>(answer.size()));
  return {char{kToPort} + sent_so_far(), char{kToClient} + answer};
}

std::vector<std::string> tls_seeds() {
  const std::string hello = send_to_client({});
  std::vector<std::string> seeds = tls12_seeds();
  seeds.insert(seeds.end(),
               {char{kToPort} + hello, char{kToPort} + std::string("GET /"),
                char{kToClient} + send_to_port(hello), char{kCertificate} + certificate_as_der()});
  return seeds;
}

}  // namespace

const Target tls_target{run_tls, tls_seeds};

}  // namespace coord::fuzz
