// ZooKeeper's packets, on one of its sessions, which all Sessions of the link share.
//
// A put sets the data of an existing node: a create is not repeatable and also modifies the parent.
// A get pipelines a sync and a read, since a read alone returns the server's local state. A lock is
// ZooKeeper's recipe: create an ephemeral sequential node, watch its predecessor until it is the
// lowest, and delete it to release.
#include <fmt/format.h>

#include <deque>
#include <map>

#include "tests/bench/load/link.h"

namespace coord::bench {

namespace {

// ZooKeeper's encoding: big-endian numbers, and strings after their length.
struct JuteWriter {
  JuteWriter& number(std::int64_t value, int size = 4) {
    while (size-- > 0) bytes += static_cast<char>(value >> 8 * size);
    return *this;
  }
  JuteWriter& text(std::string_view value) {
    number(std::ssize(value)).bytes += value;
    return *this;
  }
  JuteWriter& path(std::string_view name) {
    number(std::ssize(name) + 1).number('/', 1).bytes += name;
    return *this;
  }
  std::string bytes;
};

struct JuteReader {
  std::string_view take(std::size_t size) {
    if (size > rest.size()) fail("a reply is too short");
    return std::exchange(rest, rest.substr(size)).substr(0, size);
  }
  std::uint64_t number(std::size_t size = 4) {
    std::uint64_t value = 0;
    for (const char byte : take(size)) value = value << 8 | static_cast<std::uint8_t>(byte);
    return value;
  }
  std::int32_t integer() { return static_cast<std::int32_t>(number()); }
  std::string_view text() { return take(number()); }
  std::string_view path() { return text().substr(1); }
  std::string_view rest;
};

class ZooKeeperLink final : public Link, private Socket {
 public:
  ZooKeeperLink(Loop& loop, const Client& client)
      : Socket(loop, client.route), value_(client.value) {
    if (!client.user.empty()) credentials_ = fmt::format("{}:{}", client.user, client.password);
    JuteWriter hello;  // version, last zxid, timeout, session, password, read-only
    hello.number(0).number(0, 8).number(kTimeoutMs).number(0, 8);
    hello.text(std::string(16, '\0')).number(0, 1);
    output() += JuteWriter().text(hello.bytes).bytes;
  }

 private:
  enum Op { kCreate = 1, kDelete = 2, kGetData = 4, kSetData = 5, kChildren = 8, kSync = 9 };
  static constexpr int kCloseSession = -11, kAuth = 100;
  static constexpr int kNoNode = -101, kNodeExists = -110;
  static constexpr int kPersistent = 0, kEphemeralSequential = 3;
  static constexpr int kEventXid = -1, kPingXid = -2, kAuthXid = -4, kAnyVersion = -1,
                       kAllRights = 31;
  // The servers' default maximum. A busy client sends no pings.
  static constexpr int kTimeoutMs = 40'000;

  struct Sent {
    Request* request;
    int op;
  };

  void send(Request& request) override {
    const Session& session = request.session;
    switch (request.verb) {
      case Verb::kOpen:
        ++open_sessions_;
        if (session.lock.empty()) return create(request, "bench", kPersistent);
        create(request, "bench-lock", kPersistent);
        return create(request, session.lock, kPersistent);
      case Verb::kClose:
        if (--open_sessions_ > 0) return request.done();
        // The server closes the connection, sometimes without a reply.
        on_lost([this, &request] {
          if (!sent_.empty()) request.done();
        });
        return post(request, kCloseSession, JuteWriter());
      case Verb::kCreate:
        create(request, request.key, kPersistent);
        [[fallthrough]];
      case Verb::kPut:
        return post(request, kSetData,
                    JuteWriter().path(request.key).text(value_).number(kAnyVersion));
      case Verb::kGet:
        post(request, kSync, JuteWriter().path(request.key));
        [[fallthrough]];
      case Verb::kGetStale:
        return post(request, kGetData, JuteWriter().path(request.key).number(0, 1));
      case Verb::kLock:
        create(request, session.lock + "/n", kEphemeralSequential);
        return list_queue(request);
      case Verb::kAwait:
        // getData instead of exists: it leaves no watch behind if the node has just been deleted.
        return post(request, kGetData, JuteWriter().path(request.key).number(1, 1));
      case Verb::kUnlock:
        return post(request, kDelete, JuteWriter().path(session.claim).number(kAnyVersion));
    }
  }

  void create(Request& request, std::string_view name, int mode) {
    JuteWriter body;
    body.path(name).text("").number(1).number(kAllRights).text("world").text("anyone");
    post(request, kCreate, body.number(mode));
  }

  void list_queue(Request& request) {
    post(request, kChildren, JuteWriter().path(request.session.lock).number(0, 1));
  }

  void post(Request& request, int op, const JuteWriter& body) {
    sent_.push_back({&request, op});
    JuteWriter header;
    header.number(8 + std::ssize(body.bytes)).number(answered_xid_ + std::ssize(sent_)).number(op);
    output().append(header.bytes).append(body.bytes);
  }

  std::size_t consume(std::string_view input) override {
    if (input.size() < 4 || input.size() < 4 + JuteReader{input}.number()) return 0;
    const std::string_view packet = JuteReader{input}.text();
    JuteReader in{packet};
    if (std::exchange(connected_, true)) {
      dispatch(in);
    } else {
      in.take(4);  // the version; the timeout follows
      if (in.integer() <= 0) fail("the server refused a session");
      log_in();
    }
    return 4 + packet.size();
  }

  void log_in() {
    if (credentials_.empty()) return set_ready();
    JuteWriter packet;
    packet.number(kAuthXid).number(kAuth).number(0).text("digest").text(credentials_);
    output() += JuteWriter().text(packet.bytes).bytes;
  }

  void dispatch(JuteReader in) {
    const int xid = in.integer();
    in.take(8);  // the zxid
    const int code = in.integer();
    if (xid == kAuthXid) {
      if (code != 0) fail(fmt::format("the login failed: ZooKeeper error {}", code));
      return set_ready();
    }
    if (xid == kPingXid) return;  // sent unasked while a request waits
    if (xid == kEventXid) {
      in.take(8);  // type and state
      const auto waiter = waiters_.extract(std::string(in.path()));
      if (waiter.empty()) fail("an event without a watch");
      return list_queue(*waiter.mapped());
    }
    if (sent_.empty() || xid != ++answered_xid_) fail("a reply is out of order");
    const int op = sent_.front().op;
    Request& request = *sent_.front().request;
    sent_.pop_front();
    if (request.verb == Verb::kAwait && op == kGetData) {
      if (code == kNoNode) return list_queue(request);
      if (code == 0 && waiters_.emplace(request.key, &request).second) return;
    }
    if (code != 0 && code != kNodeExists) request.error = fmt::format("ZooKeeper error {}", code);
    if (code == 0 && request.error.empty()) check(request, op, in);
    // The packets of one request are adjacent.
    if (sent_.empty() || sent_.front().request != &request) request.done();
  }

  void check(Request& request, int op, JuteReader in) const {
    Session& session = request.session;
    if (op == kCreate) {
      session.claim = in.path();
    } else if (op == kGetData) {
      request.expect(in.text() == value_, "a get returned a wrong value");
    } else if (op == kSetData) {
      in.take(8);  // the zxid of the create; that of this change follows
      request.wrote(in.number(8));
    } else if (op == kChildren) {
      const auto own = std::string_view(session.claim).substr(session.lock.size() + 1);
      std::string_view before;
      bool listed = false;
      for (int left = in.integer(); left > 0; --left) {
        const std::string_view name = in.text();
        listed |= name == own;
        if (name < own && name > before) before = name;
      }
      request.expect(listed, "the session neither holds nor awaits its lock");
      session.token = before.empty() ? 1 : 0;
      if (!before.empty()) request.key = fmt::format("{}/{}", session.lock, before);
    }
  }

  const std::string_view value_;
  std::string credentials_;  // NAME:PASSWORD, or empty
  bool connected_ = false;
  int open_sessions_ = 0;
  int answered_xid_ = 0;
  std::deque<Sent> sent_;
  std::map<std::string, Request*> waiters_;  // by the node that each watches
};

}  // namespace

std::unique_ptr<Link> dial_zookeeper(Loop& loop, const Client& client) {
  return std::make_unique<ZooKeeperLink>(loop, client);
}

}  // namespace coord::bench
