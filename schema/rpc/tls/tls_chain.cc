// Follows a certificate to its authority outside a handshake.
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_impl.h"

namespace coord::rpc {

namespace {

struct VerifiedPath {
  std::string refusal;
  std::vector<Certificate> issuers;
};

void free_stack(STACK_OF(X509) * stack) {
  sk_X509_free(stack);
}

// Without a time, dates are ignored.
VerifiedPath verify_path(const std::vector<OwnX509>& chain, X509_STORE& store, int purpose,
                         std::optional<Certificate::Time> time) {
  const OpenSslOwn<STACK_OF(X509), free_stack> presented(sk_X509_new_null());
  for (const OwnX509& each : chain) sk_X509_push(presented.get(), each.get());
  const OpenSslOwn<X509_STORE_CTX, X509_STORE_CTX_free> context(X509_STORE_CTX_new());
  CHECK(context != nullptr &&
            X509_STORE_CTX_init(context.get(), &store, chain.front().get(), presented.get()) == 1,
        "out of memory");
  X509_STORE_CTX_set_purpose(context.get(), purpose);
  X509_STORE_CTX_set_flags(context.get(),
                           X509_V_FLAG_PARTIAL_CHAIN | (time ? 0 : X509_V_FLAG_NO_CHECK_TIME));
  if (time) X509_STORE_CTX_set_time(context.get(), 0, time->time_since_epoch().count());
  VerifiedPath path;
  if (X509_verify_cert(context.get()) == 1) {
    STACK_OF(X509)* verified = X509_STORE_CTX_get0_chain(context.get());
    for (int i = 1; i < sk_X509_num(verified); ++i) {
      path.issuers.push_back(read_certificate(*sk_X509_value(verified, i)));
    }
  } else {
    path.refusal = X509_verify_cert_error_string(X509_STORE_CTX_get_error(context.get()));
  }
  ERR_clear_error();
  return path;
}

// An authority may be there twice, before and after its renewal. Then the later one counts.
VerifiedPath longest_lasting_path(const std::vector<OwnX509>& chain, X509_STORE& store) {
  const Certificate::Time now = certificate_clock();
  VerifiedPath path = verify_path(chain, store, X509_PURPOSE_ANY, now);
  if (!path.refusal.empty()) return verify_path(chain, store, X509_PURPOSE_ANY, std::nullopt);
  while (!path.issuers.empty()) {
    const auto end = std::ranges::min(path.issuers, {}, &Certificate::not_after).not_after;
    VerifiedPath later = verify_path(chain, store, X509_PURPOSE_ANY, end + std::chrono::seconds(1));
    const auto is_valid = [now](const Certificate& issuer) { return issuer.not_before <= now; };
    if (!later.refusal.empty() || !std::ranges::all_of(later.issuers, is_valid)) break;
    path = std::move(later);
  }
  return path;
}

}  // namespace

std::size_t sort_chain(std::vector<OwnX509>& chain) {
  auto next = chain.begin() + 1;
  for (; next != chain.end(); ++next) {
    X509* subject = (next - 1)->get();
    const auto issuer = std::find_if(next, chain.end(), [subject](const OwnX509& each) {
      return X509_check_issued(each.get(), subject) == X509_V_OK;
    });
    if (issuer == chain.end()) break;
    std::rotate(next, issuer, issuer + 1);
  }
  return static_cast<std::size_t>(next - chain.begin()) - 1;
}

PeerChain copy_peer_chain(const SSL& ssl) {
  const auto share = [](X509* certificate) {
    X509_up_ref(certificate);
    return OwnX509(certificate);
  };
  PeerChain peer{.is_of_client = SSL_is_server(&ssl) == 1};
  STACK_OF(X509)* verified = SSL_get0_verified_chain(&ssl);
  if (sk_X509_num(verified) < 1) return peer;
  peer.anchor = share(sk_X509_value(verified, sk_X509_num(verified) - 1));
  peer.presented.push_back(share(sk_X509_value(verified, 0)));
  STACK_OF(X509)* sent = SSL_get_peer_cert_chain(&ssl);
  for (int i = 0; i < sk_X509_num(sent); ++i) {
    peer.presented.push_back(share(sk_X509_value(sent, i)));
  }
  return peer;
}

bool vouches_for_peer(const TlsMaterial& material, const PeerChain& peer) {
  if (peer.anchor == nullptr) return true;
  const std::string anchor = read_certificate(*peer.anchor).fingerprint;
  if (std::ranges::contains(material.contents.authorities, anchor, &Certificate::fingerprint))
    return true;
  // The authority may have been renewed, cross-signed, or replaced by another of the same chain.
  const int purpose = peer.is_of_client ? X509_PURPOSE_SSL_CLIENT : X509_PURPOSE_SSL_SERVER;
  return verify_path(peer.presented, *SSL_CTX_get_cert_store(material.context.get()), purpose, {})
      .refusal.empty();
}

void verify_own_chain(std::vector<OwnX509>& chain, X509_STORE& store, TlsContents& contents) {
  if (!contents.authorities.empty()) {
    contents.refusal_as_server = verify_path(chain, store, X509_PURPOSE_SSL_SERVER, {}).refusal;
    contents.refusal_as_client = verify_path(chain, store, X509_PURPOSE_SSL_CLIENT, {}).refusal;
    if (VerifiedPath path = longest_lasting_path(chain, store); path.refusal.empty()) {
      contents.issuers = std::move(path.issuers);
      return;
    }
  }
  const std::size_t issuers = sort_chain(chain);
  for (std::size_t i = 1; i <= issuers; ++i)
    contents.issuers.push_back(read_certificate(*chain[i]));
}

}  // namespace coord::rpc
