#include "service/api/activity/client_activity.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "raft/base/hash.h"
#include "schema/model.h"
#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/sync.h"

namespace coord::service {

namespace {

// After every so many samples of a period, the mean distance between two grows by one request. So
// a light load is counted exactly, and a million requests a second give 10,000 samples.
constexpr std::uint64_t kSamplesPerStride = 256;

// Of a transaction.
constexpr std::size_t kSampledKeysMax = 16;

// What a write counts for: the keys that it may change, or else those it reads, or else its locks.
void keep_subjects(std::vector<Access>& all) {
  using enum Access::Action;
  const auto has = [&all](auto action) { return std::ranges::count(all, action, &Access::action); };
  const auto kept = has(kWriteKeys) > 0 ? kWriteKeys : has(kReadKeys) > 0 ? kReadKeys : kUseLocks;
  std::erase_if(all, [kept](const Access& access) { return access.action != kept; });
}

schema::Activity::Kind kind_of(const Access& access) {
  using Kind = schema::Activity::Kind;
  if (access.groups) return Kind::GROUP;
  if (access.action == Access::Action::kUseLocks)
    return access.elections ? Kind::ELECTION : Kind::LOCK;
  if (access.range.kind == KeyRange::Kind::kSingle) return Kind::KEY;
  return access.range.kind == KeyRange::Kind::kPrefix ? Kind::PREFIX : Kind::RANGE;
}

}  // namespace

std::string_view ip_of(std::string_view address) {
  const std::string_view host = rpc::split_port(address).host;
  return host.starts_with('[') && host.ends_with(']') ? host.substr(1, host.size() - 2) : host;
}

ClientActivity::ClientActivity(kj::Timer& timer, std::uint64_t seed)
    : timer_(timer),
      started_(now()),
      random_(hash64("activity", seed)),
      id_offset_(random_.between(1'000, 9'999) * 100'000) {}

Instant ClientActivity::now() const {
  return from_kj(timer_.now());
}

std::shared_ptr<MeteredLink> ClientActivity::make_link(const ClientPeer& peer) {
  auto link = std::make_shared<MeteredLink>();
  link->activity = this;
  link->number = ++last_number_;
  link->address = peer.address;
  link->opened = link->used = now();
  return link;
}

kj::Promise<void> ClientActivity::list(ClientPeer& peer) {
  auto closed = kj::newPromiseAndFulfiller<void>();
  const std::shared_ptr<MeteredLink> link = make_link(peer);
  link->close = kj::mv(closed.fulfiller);
  links_.emplace_hint(links_.end(), link->number, link);
  peer.link = link;
  return closed.promise.attach(kj::defer([this, link] {
    link->close = nullptr;
    link->caller = nullptr;
    link->certificate_login = nullptr;
    links_.erase(link->number);
  }));
}

void ClientActivity::count_refused(const CallerPtr& caller, std::size_t operations) {
  const auto refused = static_cast<double>(std::max<std::size_t>(operations, 1));
  count(caller, {.requests = refused, .refused = refused});
}

void ClientActivity::count_read(const CallerPtr& caller, schema::Read::Reader read,
                                std::size_t bytes) {
  const Load load{.requests = 1, .reads = 1, .read_bytes = static_cast<double>(bytes)};
  const double weight = count(caller, load);
  if (weight == 0) return;
  kj::runCatchingExceptions(
      [&] { add_key(caller, {.range = decode(read.getRange())}, load, weight); });
}

void ClientActivity::count_node_read(const CallerPtr& caller, schema::TreeRead::Reader read,
                                     std::size_t bytes) {
  const Load load{.requests = 1, .reads = 1, .read_bytes = static_cast<double>(bytes)};
  const double weight = count(caller, load);
  if (weight == 0 || read.getPath().size() == 0) return;
  add_key(caller, {.range = {.begin = view(read.getPath())}, .nodes = true}, load, weight);
}

void ClientActivity::count_write(const CallerPtr& caller, std::size_t size,
                                 std::span<const Access> accesses) {
  const auto bytes = static_cast<double>(size);
  const double weight = count(caller, {.requests = 1, .writes = 1, .written_bytes = bytes});
  if (weight == 0) return;
  accesses_.assign(accesses.begin(), accesses.end());
  keep_subjects(accesses_);
  const double share = bytes / static_cast<double>(std::max<std::size_t>(accesses_.size(), 1));
  accesses_.resize(std::min(accesses_.size(), kSampledKeysMax));
  for (auto at = accesses_.begin(); at != accesses_.end(); ++at) {
    const auto same = [at](const Access& other) { return other.range.begin == at->range.begin; };
    const double times = std::any_of(accesses_.begin(), at, same) ? 0 : 1;
    const double reads = at->action == Access::Action::kReadKeys ? times : 0;
    add_key(caller, *at,
            {.requests = times, .reads = reads, .writes = times - reads, .written_bytes = share},
            weight);
  }
}

// A request is sampled at random, so that no pattern of requests can hide one, and in proportion to
// its cost, so that rare large ones are not missed.
double ClientActivity::count(const CallerPtr& caller, const Load& load) {
  MeteredLink* link = caller->link.get();
  if (link == nullptr) return 0;
  link->used = now();
  link->load.current(link->used).add(load);
  if (link->caller != caller && link->is_listed()) link->caller = caller;
  std::uint64_t& samples = tables_.current(link->used).samples;
  const std::uint64_t stride = 1 + samples / kSamplesPerStride;
  if (static_cast<double>((random_.next() >> 32) * stride) * 0x1p-32 >= load.cost()) return 0;
  ++samples;
  const double weight = std::max(1.0, static_cast<double>(stride) / load.cost());
  add(kClients, caller, {}, load, weight);
  return weight;
}

void ClientActivity::add_key(const CallerPtr& caller, const Access& access, const Load& load,
                             double weight) {
  const std::string of_node = access.nodes ? node_key(access.range.begin) : std::string();
  const std::string_view name = access.nodes ? of_node : access.range.begin;
  const Key key{name, kind_of(access), hash64(name, static_cast<std::uint64_t>(kind_of(access)))};
  add(kKeys, caller, key, load, weight);
  add(kFlows, caller, key, load, weight);
}

void ClientActivity::add(Table table, const CallerPtr& caller, const Key& key, const Load& load,
                         double weight) {
  const std::uint64_t client =
      table == kKeys ? 0 : hash64(caller->user, hash64(ip_of(caller->address)));
  Load all;
  all.add(load, weight);
  Details& details = tables_.current(now()).all[table].add(client + key.hash, key.name, all);
  details.kind = key.kind;
  details.key_bytes = static_cast<std::uint32_t>(key.name.size());
  details.key_hash = key.hash;
  if (table == kKeys) return;
  details.program.cast(hash64(caller->program, hash64(caller->link->protocol)), caller, all.cost());
  details.connection.cast(caller->link->number, caller, all.cost());
}

void ClientActivity::Vote::cast(std::uint64_t choice, const CallerPtr& voter, double weight) {
  lead += choice == candidate ? weight : -weight;
  if (lead >= 0 && caller != nullptr) return;
  *this = {choice, std::abs(lead), voter, voter->link->protocol};
}

void ClientActivity::Tables::clear() {
  if (std::exchange(samples, 0) == 0) return;
  for (auto& table : all) table.clear();
}

MeteredPermit::MeteredPermit(CallerPtr client)
    : caller(std::move(client)), opened(caller->link->activity->now()) {
  ++caller->link->watches;
}

void MeteredPermit::count(std::size_t events, std::size_t bytes) {
  MeteredLink& link = *caller->link;
  link.activity->count(
      caller, {.events = static_cast<double>(events), .read_bytes = static_cast<double>(bytes)});
  Sent& sent = sent_.current(link.used);
  sent.events += static_cast<float>(events);
  sent.bytes += static_cast<float>(bytes);
}

Load MeteredPermit::rates(Instant now) const {
  Load rates;
  for (const Sent& sent : sent_.both(now)) {
    rates.add({.events = sent.events, .read_bytes = sent.bytes}, per_second(now, opened));
  }
  return rates;
}

}  // namespace coord::service
