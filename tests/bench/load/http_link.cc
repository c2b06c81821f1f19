// The requests that Coord's Go client sends over HTTP/1.1.
#include <fmt/format.h>

#include <charconv>
#include <deque>

#include "tests/bench/load/link.h"

namespace coord::bench {

namespace {

// Empty if `label` does not occur.
std::string_view text_after(std::string_view text, std::string_view label) {
  const std::size_t at = text.find(label);
  return text.substr(at == std::string_view::npos ? text.size() : at + label.size());
}

// 0 if there is none.
std::uint64_t number_after(std::string_view text, std::string_view label) {
  text = text_after(text, label);
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

std::string_view string_after(std::string_view text, std::string_view label, char end = '"') {
  text = text_after(text, label);
  return text.substr(0, text.find(end));
}

// The names of keys and locks have one slash, and nothing else to escape.
std::string escaped(std::string name) {
  name.replace(name.find('/'), 1, "%2F");
  return name;
}

class HttpLink final : public Link, private Socket {
 public:
  HttpLink(Loop& loop, const Client& client)
      : Socket(loop, client.route),
        value_(client.value),
        headers_(fmt::format(" HTTP/1.1\r\nHost: {}\r\nUser-Agent: load-bench\r\n"
                             "Accept: application/json\r\n",
                             endpoint())) {
    if (client.user.empty()) {
      set_ready();
    } else {
      const std::string body =
          fmt::format(R"({{"user":"{}","password":"{}"}})", client.user, client.password);
      output() +=
          fmt::format("POST /v1/login{}Content-Length: {}\r\n\r\n{}", headers_, body.size(), body);
    }
  }

 private:
  void send(Request& request) override {
    Session& session = request.session;
    sent_.push_back(&request);
    switch (request.verb) {
      case Verb::kOpen:
        return plain(fmt::format("POST /v1/sessions?ttl={}s", session.ttl.count()));
      case Verb::kClose:
        return plain(fmt::format("DELETE /v1/sessions/{}", session.id));
      case Verb::kCreate:
      case Verb::kPut:
        return numbered("PUT /v1/kv/?key=" + escaped(request.key), session, value_);
      case Verb::kGet:
        return plain("GET /v1/kv/?key=" + escaped(request.key));
      case Verb::kGetStale:
        return plain("GET /v1/kv/?consistency=local&key=" + escaped(request.key));
      case Verb::kLock:
        return numbered(
            "POST /v1/locks/", session,
            fmt::format(R"({{"keep_place":true,"name":"{}","session":"{}","wait":"0ms"}})",
                        session.lock, session.id));
      case Verb::kAwait:
        return plain(fmt::format("GET /v1/locks/?name={}&session={}&wait={}ms",
                                 escaped(session.lock), session.id, kAwaitMs));
      case Verb::kUnlock:
        return numbered(fmt::format("DELETE /v1/locks/?name={}&session={}&token={}",
                                    escaped(session.lock), session.id, session.token),
                        session, "");
    }
  }

  void plain(std::string_view target) { output().append(target).append(headers_).append("\r\n"); }

  void numbered(std::string_view target, Session& session, std::string_view body) {
    output() += fmt::format("{}{}Idempotency-Key: {}/{}\r\nContent-Length: {}\r\n\r\n", target,
                            headers_, session.id, ++session.sequence, body.size());
    output() += body;
  }

  std::size_t consume(std::string_view input) override {
    const std::size_t end = input.find("\r\n\r\n");
    if (end == std::string_view::npos) return 0;
    const std::string_view head = input.substr(0, end + 4);
    const std::size_t length = number_after(head, "Content-Length: ");
    if (input.size() < head.size() + length) return 0;
    if (length == 0 || (ready() && sent_.empty()))
      fail(fmt::format("an unexpected response: {}", head));
    if (!std::exchange(answered_, true)) {
      const std::string_view cluster = string_after(head, "Coord-Cluster: ", '\r');
      if (!cluster.empty()) headers_ += fmt::format("Coord-Cluster: {}\r\n", cluster);
    }
    const std::string_view body = input.substr(head.size(), length);
    if (ready()) {
      answered(head.starts_with("HTTP/1.1 2"), body);
    } else {
      logged_in(body);
    }
    return head.size() + length;
  }

  void logged_in(std::string_view body) {
    const std::string_view token = string_after(body, R"("token":")");
    if (token.empty()) fail(fmt::format("the login failed: {}", body));
    headers_ += fmt::format("Authorization: Bearer {}\r\n", token);
    set_ready();
  }

  void answered(bool succeeded, std::string_view body) {
    Request& request = *sent_.front();
    sent_.pop_front();
    if (succeeded) {
      check(request, body);
    } else {
      request.error = body;
    }
    request.done();
  }

  void check(Request& request, std::string_view body) const {
    Session& session = request.session;
    switch (request.verb) {
      case Verb::kOpen:
        session.id = number_after(body, R"("id":")");
        return request.expect(session.id != 0, "a session has no id");
      case Verb::kCreate:
      case Verb::kPut:
        return request.wrote(number_after(body, R"("revision":)"));
      case Verb::kGet:
      case Verb::kGetStale:
        return request.expect(string_after(body, R"("key":")") == request.key &&
                                  string_after(body, R"("value":")") == value_,
                              "a get returned a wrong key or value");
      case Verb::kLock:
      case Verb::kAwait:
        session.token = number_after(body, R"("token":)");
        return request.expect(session.token != 0 || !text_after(body, R"("ahead":)").empty(),
                              "the session neither holds nor awaits its lock");
      case Verb::kClose:
      case Verb::kUnlock:
        return;
    }
  }

  const std::string_view value_;
  std::string headers_;  // of every request, from the end of its target
  bool answered_ = false;
  std::deque<Request*> sent_;
};

}  // namespace

std::unique_ptr<Link> dial_http(Loop& loop, const Client& client) {
  return std::make_unique<HttpLink>(loop, client);
}

}  // namespace coord::bench
