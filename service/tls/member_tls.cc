#include "service/tls/member_tls.h"

#include <fmt/format.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "raft/base/check.h"
#include "service/settings/addresses.h"
#include "service/settings/resource_limits.h"
#include "service/tls/tls_on_demand.h"

namespace coord::service {

namespace {

// At most this many different refusals are logged per window.
constexpr std::size_t kRefusalsLoggedMax = 20;
constexpr seconds kRefusalWindow{60};
constexpr std::chrono::days kExpiryNotice{30};

rpc::TlsLog tls_log() {
  return {.info = [](const std::string& line) { spdlog::info("{}", line); },
          .warn = [](const std::string& line) { spdlog::warn("{}", line); }};
}

// Certificates with short lives are renewed by machines, usually after two thirds of their time.
bool expires_soon(const rpc::Certificate& certificate, rpc::Certificate::Time now) {
  const seconds life = certificate.not_after - certificate.not_before;
  return certificate.not_after - now < std::min<seconds>(kExpiryNotice, life / 5);
}

bool has_authority(const rpc::TlsContext& context, const std::string& fingerprint) {
  return std::ranges::any_of(context.authorities(), [&](const rpc::Certificate& authority) {
    return authority.fingerprint == fingerprint;
  });
}

bool serves_plain_text_to_network(const PortTls& tls, const std::string& listen) {
  return tls.mode != TlsMode::kRequired && rpc::reach_of(listen) != rpc::Reach::kThisMachine;
}

bool has_name(const rpc::Certificate& certificate, const std::string& member) {
  return certificate.common_name == member || certificate.covers(member);
}

Status check_fits_a_member(const rpc::Certificate& certificate) {
  if (certificate.fits_a_member()) return {};
  return make_error(ErrorCode::kTls,
                    "the certificate {} is not a member's, which needs a host name or address and "
                    "the key usages serverAuth and clientAuth: {}",
                    certificate.label(),
                    !certificate.for_servers   ? "it lacks serverAuth"
                    : !certificate.for_clients ? "it lacks clientAuth"
                                               : certificate.describe_hosts());
}

// The checks below return what is wrong with the contents of `files`, or nothing.

std::string check_host(const rpc::TlsFiles& files, const rpc::TlsContents& contents,
                       const char* who, const std::string& address) {
  const rpc::Certificate& own = *contents.certificate;
  if (address.empty() || own.covers(rpc::host_of(address))) return {};
  return fmt::format(
      "{} that dial {} will refuse the certificate {} in {}: it lacks that host ({})", who, address,
      own.label(), files.certificate.string(), own.describe_hosts());
}

std::string check_authority(const rpc::TlsFiles& files, const rpc::TlsContents& contents,
                            const std::string& refusal) {
  if (refusal.empty()) return {};
  return fmt::format("the certificate {} in {} fails verification with the CA file {}: {}",
                     contents.certificate->label(), files.certificate.string(), files.ca.string(),
                     refusal);
}

std::string refused_by_members(const rpc::TlsFiles& files, const Status& status) {
  if (status.ok()) return {};
  return fmt::format("other members will refuse {}: {}", files.certificate.string(),
                     status.error().message);
}

}  // namespace

Status check_member_certificate(const rpc::Certificate& certificate, const ClaimedMember& claimed) {
  if (Status status = check_fits_a_member(certificate); !status.ok()) return status;
  const bool named = !claimed.name.empty();
  if (named && has_name(certificate, claimed.name)) return {};
  if (named && claimed.other_names.contains(certificate.common_name)) {
    return make_error(ErrorCode::kTls, "the certificate {} belongs to another member, not to {}",
                      certificate.label(), claimed.name);
  }
  if (!named && !claimed.may_be_unknown) {
    return make_error(ErrorCode::kTls, "the certificate {} was shown for a member that is unknown",
                      certificate.label());
  }
  if (certificate.covers(rpc::host_of(claimed.peer_address))) return {};
  // The address of an unknown member is the other side's text, and stays out of the log.
  if (!named) {
    return make_error(ErrorCode::kTls,
                      "the certificate {} is not for the host of the advertised peer address",
                      certificate.label());
  }
  return make_error(ErrorCode::kTls,
                    "the certificate {} is neither for the member {} nor for its host {}",
                    certificate.label(), claimed.name, rpc::host_of(claimed.peer_address));
}

// ---- Loading

MemberTls::MemberTls(const ServerConfig& config, kj::Network& network, std::function<Instant()> now)
    : config_(config), network_(network), now_(std::move(now)) {}

Result<std::unique_ptr<MemberTls>> MemberTls::load(const ServerConfig& config, kj::Network& network,
                                                   std::function<Instant()> now, kj::Timer* timer) {
  std::unique_ptr<MemberTls> tls(new MemberTls(config, network, std::move(now)));
  if (Status status = tls->load_contexts(timer); !status.ok()) return status.error();
  if (Status status = tls->load_client_network(); !status.ok()) return status.error();
  if (tls->peers_ != nullptr) tls->guard_peer_files();
  if (tls->clients_ != nullptr) tls->guard_client_files();
  return tls;
}

Status MemberTls::load_contexts(kj::Timer* timer) {
  if (config_.client_tls.mode != TlsMode::kOff) {
    auto loaded = rpc::TlsContext::load(config_.client_tls.files, tls_log(), config_.tls_ciphers);
    if (!loaded) return loaded.error();
    clients_ = std::move(*loaded);
  }
  if (config_.peer_tls.mode == TlsMode::kOff) return {};
  if (clients_ != nullptr && clients_->files() == config_.peer_tls.files) {
    peers_ = clients_;
  } else {
    auto loaded = rpc::TlsContext::load(config_.peer_tls.files, tls_log(), config_.tls_ciphers);
    if (!loaded && config_.peer_tls.mode == TlsMode::kOnDemand) {
      spdlog::warn("members that require TLS are out of reach: {}", loaded.error().message);
      return {};
    }
    if (!loaded) return loaded.error();
    peers_ = std::move(*loaded);
  }
  const bool optional = config_.peer_tls.mode == TlsMode::kOptional;
  peer_network_ = rpc::tls_network(
      network_, peers_, optional ? rpc::WithoutTls::kUsePlainText : rpc::WithoutTls::kFail);
  if (config_.peer_tls.mode == TlsMode::kOnDemand) {
    CHECK(timer != nullptr);
    peer_network_ = tls_on_demand(network_, kj::mv(peer_network_), *timer);
  }
  return {};
}

// Assumes that the other members' client ports are set up like this one. They refuse a certificate
// that their CA file does not vouch for, so it is better to present none than the wrong one.
Status MemberTls::load_client_network() {
  if (clients_ == nullptr) return {};
  const auto vouched_for = [this](const rpc::Certificate& authority) {
    return has_authority(*clients_, authority.fingerprint);
  };
  rpc::TlsFiles files = clients_->files();
  if (peers_ != nullptr && std::ranges::any_of(peers_->authorities(), vouched_for)) {
    files.certificate = peers_->files().certificate;
    files.key = peers_->files().key;
  } else if (!clients_->certificate()->for_clients) {
    files = {.ca = files.ca};
  }
  std::shared_ptr<rpc::TlsContext> context = clients_;
  if (files != clients_->files()) {
    auto loaded = rpc::TlsContext::load(std::move(files), {}, config_.tls_ciphers);
    if (!loaded) return loaded.error();
    context = std::move(*loaded);
  }
  const bool optional = config_.client_tls.mode == TlsMode::kOptional;
  client_network_ = rpc::tls_network(
      network_, context, optional ? rpc::WithoutTls::kUsePlainText : rpc::WithoutTls::kFail);
  return {};
}

// The contexts may outlive this object, but are refreshed only while it exists.
void MemberTls::guard_client_files() {
  const rpc::TlsFiles& files = clients_->files();
  clients_->keep_passing([&files](const rpc::TlsContents& contents) {
    if (contents.certificate->for_servers) return std::string();
    return fmt::format("the certificate {} in {} lacks the key usage serverAuth",
                       contents.certificate->label(), files.certificate.string());
  });
  clients_->keep_passing([&files](const rpc::TlsContents& contents) {
    return check_authority(files, contents, contents.refusal_as_server);
  });
  const bool etcd_uses_tls = config_.advertise_etcd.starts_with("https:");
  for (const std::string& address :
       {config_.advertise_client, etcd_uses_tls ? address_in_url(config_.advertise_etcd) : ""}) {
    clients_->keep_passing([&files, address](const rpc::TlsContents& contents) {
      return check_host(files, contents, "clients", address);
    });
  }
}

void MemberTls::guard_peer_files() {
  const rpc::TlsFiles& files = peers_->files();
  const std::initializer_list<rpc::TlsCheck> checks = {
      [&files](const rpc::TlsContents& contents) {
        return refused_by_members(files, check_fits_a_member(*contents.certificate));
      },
      [this, &files](const rpc::TlsContents& contents) {
        return check_host(files, contents, "members", self_.peer_address);
      },
      [this, &files](const rpc::TlsContents& contents) {
        return refused_by_members(files, check_member_certificate(*contents.certificate, self_));
      },
      [&files](const rpc::TlsContents& contents) {
        return check_authority(files, contents, contents.refusal_as_server);
      },
      [&files](const rpc::TlsContents& contents) {
        return check_authority(files, contents, contents.refusal_as_client);
      }};
  for (const rpc::TlsCheck& check : checks) {
    // A member that is alone has no peers to satisfy, and must not let its certificate run out.
    peers_->keep_passing([this, check](const rpc::TlsContents& contents) {
      return self_.other_names.empty() ? std::string() : check(contents);
    });
  }
}

void MemberTls::refresh(ClaimedMember self) {
  self_ = std::move(self);
  if (clients_ != nullptr) clients_->refresh();
  if (peers_ != nullptr && peers_ != clients_) peers_->refresh();
  std::vector<std::string> due = expiry_warnings();
  for (const std::string& warning : due) {
    if (!std::ranges::contains(expiry_logged_, warning)) spdlog::warn("{}", warning);
  }
  expiry_logged_ = std::move(due);
}

kj::Promise<void> MemberTls::close_untrusted(kj::Timer& timer) {
  kj::Promise<void> closing = kj::NEVER_DONE;
  if (clients_ != nullptr) closing = clients_->close_untrusted(timer);
  if (peers_ == nullptr || peers_ == clients_) return closing;
  return closing.exclusiveJoin(peers_->close_untrusted(timer));
}

// ---- Accepting

rpc::AcceptorTls MemberTls::for_client_port() {
  constexpr double kThreadsMax = 4;  // the loop would not keep up with more
  const double threads = std::clamp(processors_allowed(), 1.0, kThreadsMax);
  return {.context = clients_,
          .client_certificates = config_.client_certificates_required
                                     ? rpc::ClientCertificates::kRequired
                                     : rpc::ClientCertificates::kOptional,
          .handshakes = {.threads = static_cast<std::size_t>(threads)},
          .failed = std::bind_front(&MemberTls::log_refusal, this, "client")};
}

rpc::AcceptorTls MemberTls::for_peer_port() {
  return {.context = peers_,
          .client_certificates = rpc::ClientCertificates::kRequired,
          .failed = std::bind_front(&MemberTls::log_refusal, this, "peer")};
}

rpc::AcceptorTls MemberTls::for_monitoring_port() {
  return {.context = clients_, .failed = std::bind_front(&MemberTls::log_refusal, this, "metrics")};
}

bool MemberTls::admits_client(const rpc::Remote& remote) {
  if (remote.encrypted || remote.may_be_plain || config_.client_tls.mode != TlsMode::kRequired)
    return true;
  log_refusal("client", remote.address, "the client uses plain text, but --tls-mode is required");
  return false;
}

// The client port may also trust authorities that have no say over who is a member.
bool MemberTls::is_of_a_member(const rpc::Certificate& certificate) const {
  return certificate.fits_a_member() && is_listed(certificate) &&
         (peers_ == nullptr || has_authority(*peers_, certificate.authority));
}

// A removed member may have shared its host with a listed one. So where certificates are named
// after their members, one that has another short name passes only if a member is known to use it.
bool MemberTls::is_listed(const rpc::Certificate& certificate) const {
  const std::string& label = certificate.common_name;
  const bool is_named = peers_ != nullptr && peers_->certificate()->common_name == config_.name &&
                        certificate.covers(label) && !label.contains('.');
  const auto matches = [&](const auto& member) {
    const std::string host = rpc::host_of(member.second);
    const auto used = common_names_.find(member.first);
    const bool is_used = used != common_names_.end() && used->second == label;
    return has_name(certificate, member.first) ||
           (certificate.covers(host) && (!is_named || is_used || label == host));
  };
  return listed_.empty() || std::ranges::any_of(listed_, matches);
}

Status MemberTls::admit_peer(const rpc::Remote& remote,
                             const std::optional<ClaimedMember>& claimed) {
  Status status;
  if (remote.certificate) {
    status = claimed ? check_member_certificate(*remote.certificate, *claimed)
                     : check_fits_a_member(*remote.certificate);
    // Without a name, it only asks for this member's identity, or is notified of its removal.
    if (status.ok() && claimed && !claimed->name.empty()) {
      std::string& used = common_names_[claimed->name];
      if (used != claimed->name) used = remote.certificate->common_name;
      if (!is_listed(*remote.certificate)) {
        status = make_error(ErrorCode::kTls,
                            "the certificate {} is for no member that the cluster file of {} "
                            "lists, and {} has had one in its own name",
                            remote.certificate->label(), config_.name, claimed->name);
      }
    }
  } else if (config_.peer_tls.mode == TlsMode::kRequired) {
    status = make_error(ErrorCode::kTls,
                        "the peer port of {} {}, and the other side has no "
                        "certificate (--tls-cert or --peer-tls-cert)",
                        config_.name, kAcceptsOnlyTls);
  }
  if (!status.ok()) log_refusal("peer", remote.address, status.error().message);
  return status;
}

void MemberTls::log_refusal(const char* port, const std::string& address,
                            const std::string& reason) {
  if (const Instant now = now_(); now - refusals_since_ >= kRefusalWindow) {
    refusals_since_ = now;
    refusals_logged_.clear();
  }
  if (refusals_logged_.size() == kRefusalsLoggedMax) return;
  if (!refusals_logged_.insert(port + rpc::host_of(address) + reason).second) return;
  spdlog::warn("TLS with {} failed on the {} port: {}{}", address, port, reason,
               refusals_logged_.size() == kRefusalsLoggedMax
                   ? " (no more such failures are logged for up to a minute)"
                   : "");
}

// ---- Reporting

std::vector<MemberTls::InUse> MemberTls::certificates() const {
  std::vector<InUse> all;
  const auto add = [&all](const rpc::TlsContext* context, const std::string& port) {
    if (context == nullptr) return;
    const rpc::TlsContents& contents = context->contents();
    constexpr auto kEnd = &rpc::Certificate::not_after;
    all.push_back({port, *contents.certificate});
    if (!contents.issuers.empty()) {
      all.push_back({port + "-chain", std::ranges::min(contents.issuers, {}, kEnd)});
    }
    if (!contents.authorities.empty()) {
      all.push_back({port + "-ca", std::ranges::max(contents.authorities, {}, kEnd)});
    }
  };
  add(clients_.get(), "client");
  add(peers_.get(), "peer");
  return all;
}

std::vector<std::string> MemberTls::client_hosts() const {
  return clients_ == nullptr ? std::vector<std::string>() : clients_->certificate()->hosts;
}

std::optional<std::string> MemberTls::plain_text_warning() const {
  std::string address = config_.listen_client;
  bool clients = serves_plain_text_to_network(config_.client_tls, address);
  for (const std::string& plain : config_.listen_plain) {
    if (clients || !serves_plain_text_to_network({}, plain)) continue;
    clients = true;
    address = plain;
  }
  const bool peers = serves_plain_text_to_network(config_.peer_tls, config_.listen_peer);
  if (!clients && !peers) return std::nullopt;
  return fmt::format(
      "serving plain text beyond loopback, to {}{}{}: see the TLS settings in "
      "coordd --help",
      clients ? "clients on " + address : "", clients && peers ? " and to " : "",
      peers ? "members on " + config_.listen_peer : "");
}

std::vector<std::string> MemberTls::expiry_warnings() const {
  std::vector<std::string> warnings;
  std::set<std::string> seen;
  const auto now = rpc::certificate_clock();
  const auto check = [&](const rpc::Certificate& certificate, const std::string& where) {
    std::string problem = certificate.why_invalid_at(now);
    if (problem.empty() && expires_soon(certificate, now)) {
      problem = "expires on " + rpc::format_utc(certificate.not_after);
    }
    if (problem.empty() || !seen.insert(certificate.fingerprint).second) return;
    warnings.push_back(fmt::format("the certificate {}{} {}", certificate.label(), where, problem));
  };
  for (const rpc::TlsContext* context : {clients_.get(), peers_.get()}) {
    if (context == nullptr) continue;
    const rpc::TlsContents& contents = context->contents();
    const std::string in_own_file = " in " + context->files().certificate.string();
    const std::string in_ca_file = " in " + context->files().ca.string();
    check(*contents.certificate, in_own_file);
    for (const rpc::Certificate& issuer : contents.issuers) {
      check(issuer, has_authority(*context, issuer.fingerprint) ? in_ca_file : in_own_file);
    }
    if (contents.authorities.empty()) continue;
    check(*std::ranges::max_element(contents.authorities, {}, &rpc::Certificate::not_after),
          in_ca_file);
  }
  return warnings;
}

std::string MemberTls::expired(std::uint64_t wall_ms, std::string_view of) const {
  const rpc::Certificate::Time now{seconds(wall_ms / 1000)};
  for (const auto& [use, certificate] : certificates()) {
    const PortTls& port = use.starts_with("peer") ? config_.peer_tls : config_.client_tls;
    // The client port's CA file concerns only the clients that have certificates. A chain may
    // hold a cross-signed root that no verifier needs.
    if (use == "client-ca" || use.ends_with("-chain")) continue;
    if (port.mode != TlsMode::kRequired || !use.starts_with(of) || now < certificate.not_after)
      continue;
    return fmt::format("the certificate {} {}", certificate.label(),
                       certificate.why_invalid_at(now));
  }
  return {};
}

std::vector<std::string> MemberTls::rejections() const {
  std::vector<std::string> all;
  for (const auto* context : {clients_.get(), peers_ == clients_ ? nullptr : peers_.get()}) {
    if (context == nullptr || context->refresh_error().empty()) continue;
    all.push_back("the previous TLS files stay in use, because " + context->refresh_error());
  }
  return all;
}

std::vector<std::string> MemberTls::certificate_warnings() const {
  std::vector<std::string> all = rejections();
  all.insert(all.end(), expiry_logged_.begin(), expiry_logged_.end());
  return all;
}

std::vector<std::string> MemberTls::warnings(bool access_control) const {
  std::vector<std::string> warnings = expiry_warnings();
  for (std::string& rejection : rejections()) warnings.push_back(std::move(rejection));
  if (auto plain = plain_text_warning()) warnings.push_back(std::move(*plain));
  if (access_control && serves_plain_text_to_network(config_.peer_tls, config_.listen_peer)) {
    warnings.push_back(
        fmt::format("access control is on, but anyone who reaches the peer port {} can bypass it, "
                    "because that port does not require TLS",
                    config_.listen_peer));
  }
  return warnings;
}

void MemberTls::log_setup() const {
  if (const auto plain = plain_text_warning()) spdlog::warn("{}", *plain);
  const auto warn = [](const std::string& problem) {
    if (!problem.empty()) spdlog::warn("{}", problem);
  };
  const auto check = [&warn](const rpc::TlsContext& context, const char* who,
                             const std::string& address, TlsMode mode) {
    const rpc::Certificate& own = *context.certificate();
    const std::string file = context.files().certificate.string();
    spdlog::info("TLS is {} for {}, with the certificate {} in {}, valid until {}",
                 mode == TlsMode::kRequired ? "required" : "optional", who, own.label(), file,
                 rpc::format_utc(own.not_after));
    warn(check_host(context.files(), context.contents(), who, address));
  };
  if (clients_) check(*clients_, "clients", config_.advertise_client, config_.client_tls.mode);
  if (peers_ == nullptr) return;
  check(*peers_, "members", config_.advertise_peer, config_.peer_tls.mode);
  warn(refused_by_members(peers_->files(), check_fits_a_member(*peers_->certificate())));
  warn(check_authority(peers_->files(), peers_->contents(), peers_->contents().refusal_as_server));
}

}  // namespace coord::service
