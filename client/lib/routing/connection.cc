#include "client/lib/routing/connection.h"

#include <fmt/format.h>
#include <kj/debug.h>

#include <algorithm>
#include <ranges>

#include "client/lib/routing/convert.h"
#include "schema/limits.h"
#include "schema/rpc/net/text_network.h"
#include "schema/rpc/tls/tls.h"

namespace coord::internal {

namespace {

// How long a lookup may take before the previous result is used.
constexpr Duration kLookupWait = milliseconds(100);
// Far more than a Directory has endpoints. Reached only if the members' names keep changing.
constexpr std::size_t kResolvedMax = 4096;

// Response size depends on the member's limits, which the client does not know. The largest
// response is an event with both its current and its previous value.
rpc::ConnectionOptions connection_options() {
  rpc::ConnectionOptions options;
  options.messages.message_bytes_max = 3 * limits::kConfigurableRequestBytesMax;
  return options;
}

void encode_credentials(schema::Credentials::Builder target, const Connection::Credentials& from) {
  if (!from.token.empty()) {
    auto token = target.initToken(static_cast<unsigned>(from.token.size()));
    std::copy(from.token.begin(), from.token.end(), token.begin());
  } else if (!from.password.empty()) {
    auto account = target.initPassword();
    account.setUser(to_text(from.user));
    account.setPassword(to_data(from.password));
    target.setLimited(from.limited_token);
  }
}

// Resolves every name to one address. Beneath TLS, the certificate is still checked for the name.
class PinnedNetwork final : public rpc::TextNetwork {
 public:
  PinnedNetwork(kj::Network& network, std::string address)
      : network_(network), address_(std::move(address)) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr, kj::uint) override {
    return network_.parseAddress(address_.c_str());
  }

 private:
  kj::Network& network_;
  const std::string address_;
};

}  // namespace

Connection::Connection(std::string address, kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer)
    : address_(std::move(address)),
      rpc_(std::make_unique<rpc::Connection>(kj::mv(stream), timer,
                                             capnp::rpc::twoparty::Side::CLIENT, nullptr,
                                             connection_options())) {}

Connection::~Connection() {
  close();
}

void Connection::close() {
  last_renewal = nullptr;
  kv_.reset();
  watch_.reset();
  lease_.reset();
  lock_.reset();
  group_.reset();
  cluster_.reset();
  maintenance_.reset();
  membership_.reset();
  auth_.reset();
  rpc_.reset();
  if (bypass != nullptr) std::exchange(bypass, nullptr)->close();
}

void Connection::require_open() const {
  if (closed()) kj::throwFatalException(KJ_EXCEPTION(DISCONNECTED, "the connection was closed"));
}

kj::Promise<void> Connection::ping() {
  require_open();
  return rpc_->bootstrap().whenResolved();
}

capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults> Connection::login_request(
    Environment& environment, const std::string& client_name) {
  require_open();
  auto request = rpc_->bootstrap().castAs<schema::Coord>().loginRequest();
  auto client = request.initClient();
  client.setName(to_text(client_name));
  client.setHost(to_text(environment.host));
  client.setPid(environment.pid);
  client.setAdministrative(environment.administrative);
  client.setRenewing(renewing);
  return request;
}

rpc::Task<Status> Connection::greet(Environment& environment, const std::string& client_name) {
  auto login = login_request(environment, client_name).send();
  auto answer = co_await kj::Promise<capnp::Response<schema::Coord::LoginResults>>(kj::mv(login));
  login_info_.header = to_header(answer.getHeader());
  co_return answer.hasFailure() ? Status(to_error(answer.getFailure())) : Status();
}

rpc::Task<Connection::LoginReply> Connection::log_in(Environment& environment,
                                                     const std::string& client_name,
                                                     const Credentials& credentials) {
  auto request = login_request(environment, client_name);
  encode_credentials(request.initCredentials(), credentials);
  auto login = request.send();
  // Pipelined with the login, in the same round trip.
  auto members = login.getServices().getCluster().membersRequest().send();

  auto answer = co_await kj::Promise<capnp::Response<schema::Coord::LoginResults>>(kj::mv(login));
  LoginReply reply{.cluster = ClusterId(answer.getHeader().getClusterId())};
  if (answer.hasFailure()) {
    reply.status = to_error(answer.getFailure());
    co_return reply;
  }
  token_number = 0;
  const auto identity = answer.getLogin();
  reply.user = to_string(identity.getUser());
  reply.token = std::string_view(identity.getToken().cStr(), identity.getToken().size());
  reply.ttl = token_ttl(identity);

  auto known =
      co_await kj::Promise<capnp::Response<schema::Cluster::MembersResults>>(kj::mv(members));
  require_open();
  LoginInfo info;
  info.header = to_header(answer.getHeader());
  info.user = reply.user;
  info.locked_out = identity.getEnabled() && reply.user.empty();
  if (known.hasFailure()) {
    // Without the right to list members, the connection still serves the calls that are open to
    // all, and refuses the others at once.
    Error error = to_error(known.getFailure());
    if (error.code != ErrorCode::kUnauthenticated && error.code != ErrorCode::kPermissionDenied) {
      reply.status = std::move(error);
      co_return reply;
    }
  } else {
    for (const auto member : known.getMembers()) info.members.push_back(to_member_info(member));
    info.members_version = Index(known.getHeader().getMembers());
    info.leader = MemberId(known.getLeader());
  }
  draining = answer.getHeader().getDraining();
  named_leader = info.leader;
  adopt(answer.getServices());
  login_info_ = std::move(info);
  ++logins_;
  co_return reply;
}

void Connection::adopt(schema::Services::Reader services) {
  kv_ = services.getKv();
  watch_ = services.getWatch();
  lease_ = services.getLease();
  lock_ = services.getLock();
  cluster_ = services.getCluster();
  maintenance_ = services.getMaintenance();
  membership_ = services.getMembership();
  auth_ = services.getAuth();
  group_ = services.getGroup();
}

rpc::Task<Result<std::shared_ptr<Connection>>> Dialer::dial(std::string address,
                                                            std::string& pending_step) {
  if (tls_.enabled() && tls_network_.get() == nullptr) {
    const rpc::TlsFiles files{
        .ca = tls_.ca_file, .certificate = tls_.cert_file, .key = tls_.key_file};
    auto context = rpc::TlsContext::load(files);
    if (!context.ok()) co_return context.error();
    tls_context_ = std::move(context).value();
    tls_network_ = rpc::tls_network(environment_.network, tls_context_);
  }
  pending_step = fmt::format("{} cannot be reached: its name is still being looked up", address);
  auto lookup = look_up(address);
  if (const auto found = resolved_.find(address); found != resolved_.end()) {
    const Resolved last = found->second;
    lookup = environment_.timer.timeoutAfter(to_kj(kLookupWait), kj::mv(lookup))
                 .catch_([last](kj::Exception&&) { return last; });
  }
  const Resolved resolved = co_await kj::mv(lookup);
  pending_step = fmt::format("{} does not answer", address);
  auto stream = co_await (*resolved)->connect();
  co_return std::make_shared<Connection>(address, kj::mv(stream), environment_.timer);
}

rpc::Task<std::shared_ptr<Connection>> Dialer::dial_at(std::string address, std::string numeric) {
  kj::Own<kj::Network> pinned = kj::heap<PinnedNetwork>(environment_.network, std::move(numeric));
  kj::Own<kj::Network> secured;
  if (tls_.enabled()) secured = rpc::tls_network(*pinned, tls_context_);
  auto target = co_await (tls_.enabled() ? secured : pinned)->parseAddress(address.c_str());
  auto stream = co_await target->connect();
  co_return std::make_shared<Connection>(address, kj::mv(stream), environment_.timer);
}

std::uint64_t Dialer::tls_version() {
  if (tls_context_ == nullptr) return 0;
  tls_context_->refresh();
  return tls_context_->reloads();
}

kj::Promise<Dialer::Resolved> Dialer::look_up(const std::string& address) {
  kj::Network& network = tls_.enabled() ? *tls_network_ : environment_.network;
  auto remember = [this, address](kj::Own<kj::NetworkAddress> found) {
    const std::string list = found->toString().cStr();
    on_lookup_(address,
               list | std::views::split(',') | std::ranges::to<std::vector<std::string>>());
    if (resolved_.size() >= kResolvedMax) resolved_.clear();
    return resolved_[address] = std::make_shared<kj::Own<kj::NetworkAddress>>(kj::mv(found));
  };
  auto lookup = kj::evalNow([&] { return network.parseAddress(address.c_str()); })
                    .then(kj::mv(remember))
                    .fork();
  lookups_.add(lookup.addBranch().ignoreResult());
  return lookup.addBranch();
}

Error connect_failure(const std::string& address, const kj::Exception& exception) {
  if (const auto reason = rpc::tls_failure(exception)) {
    return make_error(ErrorCode::kTls, "{}: {}", address, *reason);
  }
  if (exception.getType() == kj::Exception::Type::UNIMPLEMENTED) {
    return make_error(
        ErrorCode::kUnsupported,
        "{} cannot be reached: the server there does not serve clients (is it a peer port?)",
        address);
  }
  return make_error(ErrorCode::kUnreachable, "{} cannot be reached: {}", address,
                    exception.getDescription().cStr());
}

}  // namespace coord::internal
