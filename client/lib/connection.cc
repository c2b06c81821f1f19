#include "client/lib/connection.h"

#include <fmt/format.h>
#include <kj/debug.h>

#include "client/lib/convert.h"
#include "raft/base/limits.h"

namespace coord::internal {

namespace {

// Response size depends on the member's limits, which the client does not know. The largest
// response is an event with both its current and its previous value.
rpc::ConnectionOptions connection_options() {
  rpc::ConnectionOptions options;
  options.messages.message_bytes_max = 3 * limits::kConfigurableRequestBytesMax;
  return options;
}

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
  kv_.reset();
  watch_.reset();
  lease_.reset();
  lock_.reset();
  cluster_.reset();
  maintenance_.reset();
  membership_.reset();
  auth_.reset();
  rpc_.reset();
}

rpc::Task<Status> Connection::log_in(Environment& environment, std::string client_name) {
  auto request = rpc_->bootstrap().castAs<schema::Coord>().loginRequest();
  auto info = request.initClient();
  info.setName(to_text(client_name));
  info.setHost(to_text(environment.host));
  info.setPid(environment.pid);
  auto login = request.send();
  // Pipelined with the login, in the same round trip.
  auto members = login.getServices().getCluster().membersRequest().send();

  auto answer = co_await kj::Promise<capnp::Response<schema::Coord::LoginResults>>(kj::mv(login));
  if (answer.hasFailure()) co_return to_error(answer.getFailure());
  auto services = answer.getServices();
  kv_ = services.getKv();
  watch_ = services.getWatch();
  lease_ = services.getLease();
  lock_ = services.getLock();
  cluster_ = services.getCluster();
  maintenance_ = services.getMaintenance();
  membership_ = services.getMembership();
  auth_ = services.hasAuth() ? services.getAuth()
                             : schema::Auth::Client(KJ_EXCEPTION(UNIMPLEMENTED, "no logins"));
  login_info_.header = to_header(answer.getHeader());
  login_info_.watches_are_shared = services.getWatchesAreShared();

  auto known =
      co_await kj::Promise<capnp::Response<schema::Cluster::MembersResults>>(kj::mv(members));
  if (known.hasFailure()) co_return to_error(known.getFailure());
  for (const auto member : known.getMembers()) {
    login_info_.members.push_back(to_member_info(member));
  }
  login_info_.members_version = Index(known.getHeader().getMembers());
  login_info_.leader = MemberId(known.getLeader());
  co_return Status();
}

rpc::Task<Result<std::shared_ptr<Connection>>> connect(Environment& environment,
                                                       std::string address, std::string client_name,
                                                       std::string& pending_step) {
  ErrorCode code = ErrorCode::kUnreachable;
  std::string reason;
  try {
    pending_step = fmt::format("{} cannot be reached: its name is still being looked up", address);
    auto resolved = co_await environment.network.parseAddress(address.c_str());
    pending_step = fmt::format("{} does not answer", address);
    auto stream = co_await resolved->connect();
    auto connection = std::make_shared<Connection>(address, kj::mv(stream), environment.timer);
    Status status = co_await connection->log_in(environment, client_name);
    if (!status.ok()) co_return status.error();
    co_return connection;
  } catch (const kj::Exception& exception) {
    if (exception.getType() == kj::Exception::Type::UNIMPLEMENTED) {
      code = ErrorCode::kUnsupported;
      reason = "the server there does not serve clients (is it a peer port?)";
    } else {
      reason = exception.getDescription().cStr();
    }
  }
  co_return make_error(code, "{} cannot be reached: {}", address, reason);
}

}  // namespace coord::internal
