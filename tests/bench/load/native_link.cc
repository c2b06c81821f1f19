// The messages that libcoord sends, built without Cap'n Proto's RPC system, which would cost as
// much as the server does. Source: capnp/rpc.capnp.
#include <capnp/any.h>
#include <capnp/message.h>
#include <capnp/rpc.capnp.h>
#include <capnp/serialize.h>

#include <algorithm>
#include <array>
#include <vector>

#include "schema/codec.h"
#include "schema/coord.capnp.h"
#include "tests/bench/load/link.h"

namespace coord::bench {

namespace {

class NativeLink final : public Link, private Socket {
 public:
  NativeLink(Loop& loop, const Client& client) : Socket(loop, client.route), value_(client.value) {
    post([](Outgoing message) { message.initBootstrap().setQuestionId(kBootstrap); });
    post([&](Outgoing message) {
      auto call = message.initCall();
      call.setQuestionId(kLogin);
      call.initTarget().initPromisedAnswer().setQuestionId(kBootstrap);
      call.setInterfaceId(capnp::typeId<schema::Coord>());
      auto login = call.initParams().getContent().initAs<schema::Coord::LoginParams>();
      login.initClient().setName("load-bench");
      login.getClient().setHost(client.route.source);
      if (client.user.empty()) return;
      auto account = login.initCredentials().initPassword();
      account.setUser(std::string(client.user));
      account.setPassword(to_data(client.password));
    });
  }

 private:
  using Outgoing = capnp::rpc::Message::Builder;
  using RpcCall = capnp::rpc::Call::Builder;

  // Question ids.
  static constexpr std::uint32_t kBootstrap = 0, kLogin = 1, kFirstRequest = 2;
  // Positions in schema::Services.
  static constexpr std::size_t kKv = 0, kLocks = 3;
  static constexpr std::uint32_t kDeadlineMs = 5'000;

  template <class Fill>
  void post(const Fill& fill) {
    capnp::MallocMessageBuilder message(static_cast<unsigned>(64 + value_.size() / 8));
    fill(message.initRoot<capnp::rpc::Message>());
    const auto words = capnp::messageToFlatArray(message);
    output().append(words.asChars().begin(), words.asChars().size());
  }

  void send(Request& request) override {
    auto place = std::ranges::find(questions_, nullptr);
    if (place == questions_.end()) place = questions_.emplace(place);
    *place = &request;
    post([&](Outgoing message) {
      auto call = message.initCall();
      call.setQuestionId(kFirstRequest + static_cast<std::uint32_t>(place - questions_.begin()));
      encode(request, call);
    });
  }

  template <class Interface, class Params>
  typename Params::Builder address(RpcCall call, std::size_t service, std::uint16_t method) {
    call.initTarget().setImportedCap(services_[service]);
    call.setInterfaceId(capnp::typeId<Interface>());
    call.setMethodId(method);
    return call.initParams().getContent().initAs<Params>();
  }

  schema::Write::Builder plain_write(RpcCall call) {
    auto params = address<schema::Kv, schema::Kv::WriteParams>(call, kKv, 0);
    params.setDeadlineMs(kDeadlineMs);
    return params.initWrites(1)[0];
  }

  schema::Write::Builder numbered_write(RpcCall call, Session& session) {
    auto write = plain_write(call);
    write.setSession(session.id);
    write.setSequence(++session.sequence);
    write.setFirstOutstanding(session.sequence);
    return write;
  }

  void encode(Request& request, RpcCall call) {
    Session& session = request.session;
    const auto with_lock = [&](auto params) {
      params.initLock().setName(to_data(session.lock));
      params.setLease(session.id);
      return params;
    };
    switch (request.verb) {
      case Verb::kOpen: {
        auto grant = plain_write(call).initLeaseGrant();
        grant.setTtlMs(static_cast<std::uint64_t>(session.ttl.count()) * 1000);
        grant.setName("load-bench");
        grant.setHost("localhost");
        return grant.setSession(true);
      }
      case Verb::kClose:
        return plain_write(call).setLeaseRevoke(session.id);
      case Verb::kCreate:
      case Verb::kPut: {
        auto put = numbered_write(call, session).initPut();
        put.setKey(to_data(request.key));
        return put.setValue(to_data(value_));
      }
      case Verb::kGet:
      case Verb::kGetStale: {
        auto read = address<schema::Kv, schema::Kv::ReadParams>(call, kKv, 1);
        read.setDeadlineMs(kDeadlineMs);
        auto consistency = read.initConsistency();
        if (request.verb == Verb::kGetStale) consistency.setLocal();
        return read.initReads(1)[0].initRange().setBegin(to_data(request.key));
      }
      case Verb::kLock:
        return with_lock(numbered_write(call, session).initLockAcquire()).setWait(true);
      case Verb::kAwait: {
        auto await = with_lock(address<schema::Lock, schema::Lock::AwaitParams>(call, kLocks, 0));
        await.setHeldToken(session.token);
        return await.setDeadlineMs(kAwaitMs);
      }
      case Verb::kUnlock:
        return with_lock(numbered_write(call, session).initLockRelease()).setToken(session.token);
    }
  }

  std::size_t consume(std::string_view input) override {
    // Aligned, because the socket's buffers are, and every message consists of whole words.
    const auto words =
        kj::arrayPtr(reinterpret_cast<const capnp::word*>(input.data()), input.size() / 8);
    const std::size_t size = capnp::expectedSizeInWordsFromPrefix(words);
    if (size > words.size()) return 0;
    capnp::FlatArrayMessageReader reader(words);
    const auto message = reader.getRoot<capnp::rpc::Message>();
    if (message.isAbort()) fail(message.getAbort().getReason().cStr());
    if (message.isReturn()) returned(message.getReturn());
    return size * 8;
  }

  void finish(std::uint32_t id) {
    if (id >= kFirstRequest) questions_[id - kFirstRequest] = nullptr;
    post([id](Outgoing message) {
      message.initFinish().setQuestionId(id);
      message.getFinish().setReleaseResultCaps(false);
    });
  }

  void returned(capnp::rpc::Return::Reader answer) {
    if (answer.isException()) fail(answer.getException().getReason().cStr());
    const std::uint32_t id = answer.getAnswerId();
    if (id == kLogin) import_services(answer.getResults());
    if (id < kFirstRequest) return finish(id);
    Request* request = questions_.at(id - kFirstRequest);
    if (request == nullptr) fail("a response without a request");
    finish(id);
    check(*request, answer.getResults().getContent());
    request->done();
  }

  void import_services(capnp::rpc::Payload::Reader payload) {
    const auto login = payload.getContent().getAs<schema::Coord::LoginResults>();
    if (login.hasFailure()) fail(login.getFailure().getMessage().cStr());
    // The library has no accessor for a capability's index. It is the second half of its pointer,
    // and the pointers follow the data.
    const auto* pointers = capnp::AnyStruct::Reader(login.getServices()).getDataSection().end();
    for (std::size_t i = 0; i < services_.size(); ++i) {
      services_[i] = payload.getCapTable()[pointers[8 * i + 4]].getSenderHosted();
    }
    set_ready();
  }

  template <class Reader>
  static bool succeeded(Request& request, Reader result) {
    if (result.hasFailure()) request.error = result.getFailure().getMessage().cStr();
    request.expect(!result.hasFailure(), "a failure without a message");
    return request.error.empty();
  }

  template <class Reader>
  static bool one_succeeded(Request& request, Reader results) {
    return succeeded(request, results) && succeeded(request, results.getResults()[0]);
  }

  static void note_standing(Request& request, schema::LockAcquireResult::Reader standing) {
    request.expect(!standing.isAbsent(), "the session neither holds nor awaits its lock");
    request.session.token = standing.isGranted() ? standing.getGranted() : 0;
  }

  void check(Request& request, capnp::AnyPointer::Reader content) const {
    switch (request.verb) {
      case Verb::kOpen:
        return check_write(request, content, schema::WriteResult::LEASE_GRANT);
      case Verb::kClose:
        return check_write(request, content, schema::WriteResult::LEASE_REVOKE);
      case Verb::kCreate:
      case Verb::kPut:
        return check_write(request, content, schema::WriteResult::PUT);
      case Verb::kLock:
        return check_write(request, content, schema::WriteResult::LOCK_ACQUIRE);
      case Verb::kUnlock:
        return check_write(request, content, schema::WriteResult::LOCK_RELEASE);
      case Verb::kGet:
      case Verb::kGetStale: {
        const auto read = content.getAs<schema::Kv::ReadResults>();
        if (!one_succeeded(request, read)) return;
        const auto items = read.getResults()[0].getRange().getItems();
        return request.expect(items.size() == 1 && view(items[0].getKey()) == request.key &&
                                  view(items[0].getValue()) == value_,
                              "a get returned a wrong key or value");
      }
      case Verb::kAwait: {
        const auto await = content.getAs<schema::Lock::AwaitResults>();
        if (succeeded(request, await)) note_standing(request, await.getResult());
        return;
      }
    }
  }

  static void check_write(Request& request, capnp::AnyPointer::Reader content,
                          schema::WriteResult::Which kind) {
    const auto results = content.getAs<schema::Kv::WriteResults>();
    if (!one_succeeded(request, results)) return;
    const auto result = results.getResults()[0];
    request.expect(result.which() == kind, "a write returned a result of another kind");
    if (result.isPut()) request.wrote(result.getRevision());
    if (result.isLeaseGrant()) request.session.id = result.getLeaseGrant().getId();
    if (result.isLockAcquire()) note_standing(request, result.getLockAcquire());
  }

  const std::string_view value_;
  std::array<std::uint32_t, kLocks + 1> services_{};  // import ids
  std::vector<Request*> questions_;                   // null: the id is free
};

}  // namespace

std::unique_ptr<Link> dial_native(Loop& loop, const Client& client) {
  return std::make_unique<NativeLink>(loop, client);
}

}  // namespace coord::bench
