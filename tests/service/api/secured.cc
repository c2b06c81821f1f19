#include "tests/service/api/secured.h"

#include <gtest/gtest.h>

#include <utility>

namespace coord::service {

namespace {

class WatchedSink final : public schema::WatchSink::Server {
 public:
  explicit WatchedSink(std::weak_ptr<Watched> watched) : watched_(std::move(watched)) {}
  kj::Promise<void> deliver(DeliverContext call) override {
    const auto watched = watched_.lock();
    const auto batch = call.getParams().getBatch();
    if (watched && batch.isFailure()) watched->verdict = verdict_of(batch.getFailure());
    if (!watched || !batch.isEvents()) return kj::READY_NOW;
    for (const auto event : batch.getEvents()) {
      watched->keys.emplace_back(view(event.getCurrent().getKey()));
    }
    return kj::READY_NOW;
  }
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }

 private:
  const std::weak_ptr<Watched> watched_;
};

template <class Response>
std::vector<Ruling> verdicts_of(const Response& response, std::size_t parts) {
  if (response.hasFailure()) return std::vector<Ruling>(parts, verdict_of(response.getFailure()));
  std::vector<Ruling> verdicts;
  for (const auto result : response.getResults()) {
    verdicts.push_back(result.isFailure() ? verdict_of(result.getFailure()) : "ok");
  }
  return verdicts;
}

void fill_account(schema::AuthChange::Account::Builder account, const std::string& user,
                  const std::optional<std::string>& text) {
  account.setUser(user);
  account.setPassword(bytes(text.value_or("secret of " + user)));
}

void fill_role(schema::AuthChange::Grant::Builder grant, const std::string& user,
               const std::string& role) {
  grant.setUser(user);
  grant.setRole(role);
}

}  // namespace

Ruling verdict_of(schema::Failure::Reader failure) {
  return Ruling(to_string(decode(failure).code));
}

schema::WatchSink::Client sink_for(const std::shared_ptr<Watched>& watched) {
  return kj::heap<WatchedSink>(watched);
}

TestClient::TestClient(TestCluster& cluster, TestMember& member, ClientPeer peer)
    : bootstrap(member.api().client_capability(std::move(peer))), cluster_(cluster) {}

TestClient::CredentialsFill TestClient::password(const std::string& user,
                                                 std::optional<std::string> text) {
  return [user, text](auto credentials) { fill_account(credentials.initPassword(), user, text); };
}

TestClient::CredentialsFill TestClient::token(const std::string& text) {
  return [text](auto credentials) { credentials.setToken(text); };
}

Ruling TestClient::log_in(const CredentialsFill& credentials) {
  auto request = bootstrap.loginRequest();
  credentials(request.initCredentials());
  auto response = cluster_.wait(request.send());
  if (response.hasFailure()) {
    error = decode(response.getFailure());
    return verdict_of(response.getFailure());
  }
  accepted_.emplace(kj::mv(response));
  return "ok";
}

Ruling TestClient::change(const std::function<void(schema::AuthChange::Builder)>& fill) {
  auto request = services().getAuth().changeRequest();
  fill(request.initChange());
  const auto response = cluster_.wait(request.send());
  if (response.hasFailure()) error = decode(response.getFailure());
  unconfirmed.clear();
  for (const auto name : response.getUnconfirmed()) unconfirmed.emplace_back(view(name));
  return verdict_of_call(response);
}

Ruling TestClient::add_user(const std::string& user) {
  return change([&](auto out) { fill_account(out.initAddUser(), user, {}); });
}
Ruling TestClient::grant(const std::string& user, const std::string& role) {
  return change([&](auto out) { fill_role(out.initGrantRole(), user, role); });
}
Ruling TestClient::revoke(const std::string& user, const std::string& role) {
  return change([&](auto out) { fill_role(out.initRevokeRole(), user, role); });
}
Ruling TestClient::set_password(const std::string& user, const std::string& text) {
  return change([&](auto out) { fill_account(out.initSetPassword(), user, text); });
}
Ruling TestClient::enable() {
  return change([](auto out) { out.setEnable(); });
}

std::vector<Ruling> TestClient::write_all(const std::vector<commands::WriteFill>& writes) {
  return verdicts_of(cluster_.wait(send_writes(services().getKv(), writes)), writes.size());
}

std::vector<Ruling> TestClient::read_all(const std::vector<commands::RangeFill>& ranges,
                                         bool local) {
  auto request = services().getKv().readRequest();
  request.setDeadlineMs(300);
  if (local) request.initConsistency().setLocal();
  auto list = request.initReads(list_size(ranges.size()));
  for (unsigned i = 0; i < list.size(); ++i) ranges[i](list[i].initRange());
  return verdicts_of(cluster_.wait(request.send()), ranges.size());
}

std::vector<Ruling> TestClient::renew_all(const std::vector<std::uint64_t>& leases) {
  auto request = services().getLease().renewRequest();
  auto list = request.initIds(list_size(leases.size()));
  for (unsigned i = 0; i < list.size(); ++i) list.set(i, leases[i]);
  return verdicts_of(cluster_.wait(request.send()), leases.size());
}

std::shared_ptr<Watched> TestClient::watch(const std::string& prefix) {
  auto watched = std::make_shared<Watched>();
  auto request = services().getWatch().watchRequest();
  commands::prefix(prefix)(request.initRequest().initRanges(1)[0]);
  request.setSink(sink_for(watched));
  const auto response = cluster_.wait(request.send());
  watched->verdict = verdict_of_call(response);
  if (response.hasHandle()) watched->handle = response.getHandle();
  return watched;
}

SecuredCluster::SecuredCluster(std::size_t members, std::function<void(ApiOptions&)> configure)
    : cluster(members, {}, {}, std::move(configure)),
      leader(cluster.leader()),
      root(connect(leader, "")) {
  for (const char* user : {"root", "worker", "guest"}) EXPECT_EQ(root.add_user(user), "ok");
  EXPECT_EQ(root.change([](auto out) { out.setAddRole("app"); }), "ok");
  const Ruling rules_set = root.change([](schema::AuthChange::Builder out) {
    out.initSetRules().setName("app");
    auto rules = out.getSetRules().initRules(3);
    unsigned next = 0;
    for (const auto right : {schema::Right::READ, schema::Right::WRITE, schema::Right::LOCK}) {
      rules[next].setRight(right);
      commands::prefix("app/")(rules[next++].initRange());
    }
  });
  EXPECT_EQ(rules_set, "ok");
  EXPECT_EQ(root.grant("root", "admin"), "ok");
  EXPECT_EQ(root.grant("worker", "app"), "ok");
  EXPECT_EQ(root.log_in(TestClient::password("root")), "ok");
}

TestClient SecuredCluster::connect(TestMember& member, const std::string& user) {
  TestClient client(cluster, member);
  EXPECT_EQ(user.empty() ? client.log_in() : client.log_in(TestClient::password(user)), "ok");
  return client;
}

void SecuredCluster::enable() {
  ASSERT_EQ(root.enable(), "ok") << root.error.message;
}

}  // namespace coord::service
