// Calls to the native services of a member, by a client and by a peer. Each record of the input has
// a service, a method, and a message with its parameters.
#include <capnp/dynamic.h>
#include <kj/debug.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "tests/fuzz/capnp_input.h"
#include "tests/fuzz/etcd_member.h"
#include "tests/fuzz/targets.h"
#include "tests/service/state/machine.h"

namespace coord::fuzz {

namespace {

// In milliseconds of virtual time. A call that takes longer overlaps with the next ones.
constexpr int kStepsPerCall = 200;

struct NativeService {
  std::string name;  // a field of schema::Services, unless it starts with "peer"
  capnp::InterfaceSchema interface;
};

std::vector<NativeService> native_services() {
  std::vector<NativeService> all = {{"peer", capnp::Schema::from<schema::Forward>()},
                                    {"peerKv", capnp::Schema::from<schema::Kv>()},
                                    {"peerLease", capnp::Schema::from<schema::Lease>()}};
  for (const auto field : capnp::Schema::from<schema::Services>().getFields()) {
    if (!field.getType().isInterface()) continue;
    all.push_back({field.getProto().getName().cStr(), field.getType().asInterface()});
  }
  return all;
}

class DiscardingSink final : public schema::WatchSink::Server {
  kj::Promise<void> deliver(DeliverContext) override { return kj::READY_NOW; }
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }
};

// Sets `answer` to the results as text. The promise keeps them, so that a watch stays open.
auto start_call(capnp::Capability::Client client, capnp::InterfaceSchema::Method method,
                std::string_view parameters, std::string& answer) {
  auto request = make_request(kj::mv(client), method.getContainingInterface().getProto().getId(),
                              method.getOrdinal());
  // If the copy fails, the call has the part that precedes the malformed pointer.
  read_root<capnp::AnyPointer>(parameters, [&](capnp::AnyPointer::Reader root) {
    request.set(root);
    if (method.getParamType().findFieldByName("sink") == nullptr) return;
    schema::WatchSink::Client sink = kj::heap<DiscardingSink>();
    request.getAs<capnp::DynamicStruct>(method.getParamType()).set("sink", kj::mv(sink));
  });
  return request.send()
      .then([method, &answer](capnp::Response<capnp::AnyPointer>&& results) {
        answer = kj::str(results.getAs<capnp::DynamicStruct>(method.getResultType())).cStr();
        return kj::mv(results);
      })
      .eagerlyEvaluate(nullptr);
}

// Returns an answer for each call; it is empty if the call threw or did not end.
std::vector<std::string> make_native_calls(std::string_view input) {
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  static const std::vector<NativeService> services = native_services();
  const std::vector<Record> records = to_records(input);
  std::vector<std::string> answers(records.size());
  service::TestCluster cluster(1);
  service::TestMember& member = cluster.leader();
  auto coord = member.api().client_capability({.address = "client:2"});
  const auto login = cluster.wait(coord.loginRequest().send());
  const auto offered = capnp::toDynamic(login.getServices());
  std::vector<kj::Promise<capnp::Response<capnp::AnyPointer>>> calls;
  for (const Record& record : records) {
    const auto& [name, interface] = services[record.kind % services.size()];
    capnp::Capability::Client client = member.forward();
    if (!name.starts_with("peer"))
      client = offered.get(name.c_str()).as<capnp::DynamicCapability>();
    const auto methods = interface.getMethods();
    calls.push_back(start_call(kj::mv(client), methods[record.detail % methods.size()],
                               record.content, answers[calls.size()]));
    for (int i = 0; i < kStepsPerCall && !calls.back().poll(cluster.scope()); ++i) cluster.step();
  }
  calls.clear();
  cluster.run(milliseconds(12));  // for the cancellations, and for short TTLs

  // A restart must be able to read what the calls have stored.
  member.state().save();
  service::Machine restarted;
  restarted.tables().replace(member.tables().contents());
  restarted.state().reload();
  return answers;
}

// A string also serves for Data and for an enumerant.
capnp::DynamicValue::Reader plain_value(const nlohmann::json& value) {
  if (value.is_string()) return value.get_ref<const std::string&>().c_str();
  if (value.is_boolean()) return value.get<bool>();
  if (value.is_number()) return value.get<std::int64_t>();
  return capnp::VOID;
}

void fill_from_json(capnp::DynamicStruct::Builder out, const nlohmann::json& fields) {
  for (const auto& field : fields.items()) {
    const kj::StringPtr name = field.key().c_str();
    const nlohmann::json& value = field.value();
    if (value.is_object()) {
      fill_from_json(out.init(name).as<capnp::DynamicStruct>(), value);
    } else if (value.is_array()) {
      auto list = out.init(name, static_cast<unsigned>(value.size())).as<capnp::DynamicList>();
      for (unsigned i = 0; i < list.size(); ++i) {
        value[i].is_object() ? fill_from_json(list[i].as<capnp::DynamicStruct>(), value[i])
                             : list.set(i, plain_value(value[i]));
      }
    } else {
      out.set(name, plain_value(value));
    }
  }
}

// Each is a list of [service, method, parameters]. Every call must succeed.
constexpr const char* kNativeSeeds[] = {
    R"([["watch", "watch", {"request": {"ranges": [{"begin": "a", "prefix": null}], "list": true}}],
        ["kv", "write", {"writes": [
          {"put": {"key": "a/b", "value": "v"}},
          {"compareAndSwap": {"key": "a/b", "value": "w", "expectValue": "v"}},
          {"txn": {"compares": [{"each": {"begin": "a", "end": "b"}, "exists": true}], "then": [
            {"expiring": {"ttlMs": 5, "operation": {"increment": {"key": "n", "by": 1}}}},
            {"txn": {"then": [{"sequentialPut": {"prefix": "a/"}}]}},
            {"get": {"range": {"begin": "a", "toEnd": null}, "selection": {"sortBy": "value"}}}]}},
          {"delete": {"range": {"begin": "a/b"}}}]}],
        ["kv", "read", {"reads": [{"range": {"begin": "a", "prefix": null}, "cursor": ""}],
                        "consistency": {"atLeast": 2}}],
        ["kv", "listKeys", {"query": {"prefix": "a", "separator": "/", "cursor": ""}}],
        ["kv", "history", {"key": "a/b", "limit": 1, "cursor": ""}],
        ["maintenance", "compact", {"revision": 3}]])",
    R"([["kv", "write", {"writes": [
          {"leaseGrant": {"id": 7, "ttlMs": 9000, "session": true, "name": "n"}},
          {"lockAcquire": {"lock": {"name": "e", "election": true}, "lease": 7}},
          {"proclaim": {"election": "e", "lease": 7, "token": 2, "value": "v"}},
          {"session": 7, "sequence": 1, "lockAcquireWith": {
            "acquire": {"lock": {"name": "l"}, "lease": 7}, "others": ["m"], "delayMs": 5}}]}],
        ["lock", "await", {"lock": {"name": "l"}, "lease": 7}],
        ["lock", "list", {"prefix": "l", "cursor": ""}],
        ["lease", "renew", {"ids": [7]}],
        ["lease", "get", {"id": 7, "after": "a"}],
        ["kv", "write", {"writes": [{"lockRelease": {"lock": {"name": "l"}, "lease": 7}},
                                    {"leaseRevoke": 7}]}]])",
    R"([["kv", "write", {"writes": [
          {"leaseGrant": {"id": 7, "ttlMs": 9000}},
          {"job": {"name": "j", "lease": 7, "call": {"id": "a", "expectEveryMs": 1000}}},
          {"job": {"name": "j", "lease": 7, "finish": {"id": "a", "token": 2, "reason": "r"}}},
          {"job": {"name": "j", "forgetRun": "a"}},
          {"job": {"name": "j", "lease": 7, "call": {"windowMs": 1000}}}]}],
        ["lock", "showJob", {"name": "j", "limit": 1, "cursor": ""}],
        ["lock", "history", {"lock": {"name": "j"}, "limit": 2, "cursor": ""}],
        ["lock", "listJobs", {"prefix": "j", "cursor": "a"}]])",
    R"([["kv", "write", {"writes": [
          {"leaseGrant": {"id": 7, "ttlMs": 9000}},
          {"group": {"name": "g", "lease": 7, "joinWithId": {
            "id": "w", "returnWithinMs": 5, "join": {"shards": 3, "value": "v"}}}}]}],
        ["group", "await", {"name": "g", "lease": 7}],
        ["kv", "write", {"writes": [
          {"group": {"name": "g", "lease": 7, "mark": {"token": 4, "trouble": "failing"}}},
          {"group": {"name": "g", "lease": 7, "release": [{"number": 1, "token": 4}]},
           "guard": {"shard": {"group": "g"}, "token": 4}},
          {"group": {"name": "g", "breakShard": {"number": 2, "token": 4}}}]}],
        ["group", "show", {"name": "g", "cursor": "twelve bytes"}],
        ["group", "list", {"prefix": "g", "cursor": "a"}]])",
    R"([["auth", "change", {"change": {"addUser": {"user": "u"}}}],
        ["auth", "change", {"change": {"addIdentity": {"user": "u", "identity": "i#s"}}}],
        ["auth", "change", {"change": {"addRole": "r"}}],
        ["auth", "change", {"change": {"setRules": {
          "name": "r", "rules": [{"right": "lock", "range": {"begin": "a", "end": "b"}}]}}}],
        ["auth", "change", {"change": {"grantRole": {"user": "u", "role": "r"}}}],
        ["auth", "users", {"only": "u"}],
        ["lease", "evict", {"user": "u", "cursor": {"group": "g"}}]])",
    R"([["peer", "publishMember", {"member": {"id": 1, "name": "n1", "peerAddress": "n1:1"}}],
        ["peer", "announce", {"event": {"kind": "leader", "member": "n1", "cause": "transfer"}}],
        ["peer", "commitAuth", {"command": {"change": {"addRole": "r"}}, "origin": {}}],
        ["peerKv", "write", {"writes": [{"put": {"key": "k"}}], "origin": {"author": "a"}}],
        ["membership", "probe", {"peerAddress": "127.0.0.1:1"}],
        ["maintenance", "activity", {"query": {"subject": "top", "prefix": "k", "user": "u"}}],
        ["maintenance", "alarms", {"raise": [{"member": 1}]}],
        ["cluster", "events", {"limit": 1}]])",
};

Record to_native_call(const nlohmann::json& call) {
  const std::vector<NativeService> services = native_services();
  const auto found = std::ranges::find(services, call[0].get<std::string>(), &NativeService::name);
  CHECK(found != services.end());
  const auto method = found->interface.getMethodByName(call[1].get<std::string>().c_str());
  capnp::MallocMessageBuilder message;
  fill_from_json(message.initRoot<capnp::DynamicStruct>(method.getParamType()), call[2]);
  return {static_cast<std::uint8_t>(found - services.begin()),
          static_cast<std::uint8_t>(method.getOrdinal()), serialized(message)};
}

std::vector<std::string> native_seeds() {
  std::vector<std::string> seeds;
  for (const char* text : kNativeSeeds) {
    const auto calls = nlohmann::json::parse(text);
    std::vector<Record> records;
    for (const auto& call : calls) records.push_back(to_native_call(call));
    const auto answers = make_native_calls(seeds.emplace_back(to_input(records)));
    for (std::size_t i = 0; i < answers.size(); ++i) {
      CHECK(!answers[i].empty() && answers[i].find("failure = ") == std::string::npos, "{} got {}",
            calls[i].dump(), answers[i]);
    }
  }
  return seeds;
}

}  // namespace

const Target native_target{[](std::string_view input) { make_native_calls(input); }, native_seeds};

}  // namespace coord::fuzz
