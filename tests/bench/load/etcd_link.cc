// etcd's gRPC calls. Field numbers are from its rpc.proto and v3lock.proto.
#include <deque>
#include <vector>

#include "tests/bench/etcd/connection.h"
#include "tests/bench/etcd/message.h"
#include "tests/bench/load/link.h"

namespace coord::bench {

namespace {

class EtcdLink final : public Link {
 public:
  EtcdLink(Loop& loop, const Client& client)
      : value_(client.value), connection_(loop, client.route) {
    if (client.user.empty()) {
      set_ready();
    } else {
      connection_.begin("/etcdserverpb.Auth/Authenticate",
                        Message().add(1, client.user).add(2, client.password).bytes(), login_);
    }
  }

 private:
  struct LoginCall final : Call {
    explicit LoginCall(EtcdLink& owner) : link(owner) {}
    void answered(bool succeeded, std::string_view response) override {
      if (!succeeded) fail(failure());
      link.connection_.set_token(require(response, 2).bytes);
      link.set_ready();
    }
    EtcdLink& link;
  };

  struct PooledCall final : Call {
    explicit PooledCall(EtcdLink& owner) : link(owner) {}
    void answered(bool succeeded, std::string_view response) override {
      if (succeeded) {
        link.check(*request, response);
      } else {
        request->error = failure();
      }
      link.idle_.push_back(this);
      request->done();
    }
    EtcdLink& link;
    Request* request = nullptr;
  };

  void send(Request& request) override {
    if (idle_.empty()) idle_.push_back(&calls_.emplace_back(*this));
    PooledCall& call = *idle_.back();
    idle_.pop_back();
    call.request = &request;
    const auto begin = [&](std::string_view method, const Message& message) {
      connection_.begin(method, message.bytes(), call);
    };
    const Session& session = request.session;
    switch (request.verb) {
      case Verb::kOpen:
        return begin("/etcdserverpb.Lease/LeaseGrant",
                     Message().add(1, static_cast<std::uint64_t>(session.ttl.count())));
      case Verb::kClose:
        return begin("/etcdserverpb.Lease/LeaseRevoke", Message().add(1, session.id));
      case Verb::kCreate:
      case Verb::kPut:
        return begin("/etcdserverpb.KV/Put", Message().add(1, request.key).add(2, value_));
      case Verb::kGet:
        return begin("/etcdserverpb.KV/Range", Message().add(1, request.key));
      case Verb::kGetStale:
        return begin("/etcdserverpb.KV/Range", Message().add(1, request.key).add(7, 1));
      case Verb::kLock:
        return begin("/v3lockpb.Lock/Lock", Message().add(1, session.lock).add(2, session.id));
      case Verb::kUnlock:
        return begin("/v3lockpb.Lock/Unlock", Message().add(1, session.claim));
      case Verb::kAwait:
        fail("this load is not for etcd's protocol");
    }
  }

  void check(Request& request, std::string_view response) const {
    const auto field = [](std::string_view message, unsigned number) {
      return Message::find(message, number).value_or(Message::Field());
    };
    if (request.verb == Verb::kOpen) {
      request.session.id = require(response, 2).number;
    } else if (request.verb == Verb::kPut) {
      request.wrote(field(field(response, 1).bytes, 3).number);
    } else if (request.verb == Verb::kLock) {
      request.session.claim = require(response, 2).bytes;
      request.session.token = 1;  // the call returns only with the lock
    } else if (request.verb == Verb::kGet || request.verb == Verb::kGetStale) {
      const std::string_view found = field(response, 2).bytes;
      request.expect(field(found, 1).bytes == request.key && field(found, 5).bytes == value_,
                     "a get returned a wrong key or value");
    }
  }

  const std::string_view value_;
  LoginCall login_{*this};
  std::deque<PooledCall> calls_;
  std::vector<PooledCall*> idle_;
  Connection connection_;
};

}  // namespace

std::unique_ptr<Link> dial_etcd(Loop& loop, const Client& client) {
  return std::make_unique<EtcdLink>(loop, client);
}

}  // namespace coord::bench
