#include "service/api/activity/report.h"

#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <queue>
#include <string>
#include <tuple>
#include <utility>

#include "raft/base/text.h"
#include "service/api/activity/client_activity.h"
#include "service/api/tree/hub.h"

namespace coord::service {

namespace {

using ActivityQuery = schema::ActivityQuery;

constexpr std::size_t kScannedPerSlice = 1024;
// The watches of the tree are numbered after all others.
constexpr std::uint64_t kNodeWatchesBase = std::uint64_t{1} << 63;
// A program or a connection stands out of its client's load with at least this share.
constexpr double kOutstandingShare = 0.25;

std::uint64_t whole_ms(Duration time) {
  return static_cast<std::uint64_t>(std::chrono::duration_cast<milliseconds>(time).count());
}

void encode_rates(const Load& rates, schema::Activity::Rates::Builder out) {
  out.setRequests(static_cast<float>(rates.requests));
  out.setReads(static_cast<float>(rates.reads));
  out.setWrites(static_cast<float>(rates.writes));
  out.setRefused(static_cast<float>(rates.refused));
  out.setEvents(static_cast<float>(rates.events));
  out.setReadBytes(static_cast<float>(rates.read_bytes));
  out.setWrittenBytes(static_cast<float>(rates.written_bytes));
}

Load decode_rates(schema::Activity::Rates::Reader in) {
  return {in.getRequests(), in.getReads(),     in.getWrites(),      in.getRefused(),
          in.getEvents(),   in.getReadBytes(), in.getWrittenBytes()};
}

void encode_watched(const KeyIntervals& keys, schema::Activity::Builder out) {
  out.setRanges(list_size(keys.size()));
  const KeyRange first = keys.size() > 0 ? keys[0] : KeyRange();
  out.setKey(to_data(first.begin.substr(0, kShownKeyBytesMax)));
  out.setKeyBytes(list_size(first.begin.size()));
  if (first.kind == KeyRange::Kind::kSingle) return;
  const bool is_prefix = prefix_end(first.begin).value_or("") == first.end;
  out.setKind(is_prefix ? schema::Activity::Kind::PREFIX : schema::Activity::Kind::RANGE);
  if (!is_prefix) out.setEnd(to_data(first.end.substr(0, kShownKeyBytesMax)));
}

KeyIntervals watched_keys(const TreeHub::WatchView& watch) {
  const std::string key =
      watch.is_recursive ? node_key(descendants_prefix(watch.path)) : node_key(watch.path);
  const KeyInterval interval{key, watch.is_recursive ? prefix_end(key).value() : key + '\0'};
  return KeyIntervals(std::vector{interval});
}

class ActivityReport final {
 public:
  ActivityReport(Context& api, ActivityCall call)
      : api_(api), call_(call), query_(call.getParams().getQuery()) {}

  Scheduler::Slice advance() {
    return query_.getSubject() == ActivityQuery::Subject::TOP ? add_top_table() : scan();
  }

 private:
  // A connection or a watch.
  struct Item {
    std::uint64_t number;
    MeteredLink& link;
    const Caller* caller;                   // null: it has made no call
    const MeteredPermit* permit = nullptr;  // these three only of a watch
    const KeyIntervals* keys = nullptr;
    std::uint64_t lag = 0;
    std::uint32_t place = 0;  // of a watch of the tree, which has no permit

    Instant opened() const { return permit != nullptr ? permit->opened : link.opened; }
  };
  // The rank, then the lag, then the complement of the number, so that the older comes first.
  using Place = std::tuple<double, std::uint64_t, std::uint64_t>;

  // Visits in the order of their numbers, until `visitor` returns false.
  void visit(std::uint64_t after, const std::function<bool(const Item&)>& visitor) const {
    if (query_.getSubject() == ActivityQuery::Subject::WATCHES) {
      return visit_watches(after, visitor);
    }
    const auto& links = activity_.links();
    for (auto at = links.upper_bound(after); at != links.end(); ++at) {
      if (!visitor({at->first, *at->second, at->second->caller.get()})) return;
    }
  }

  void visit_watches(std::uint64_t after, const std::function<bool(const Item&)>& visitor) const {
    bool goes_on = true;
    api_.watches.visit(after, [&](const WatchHub::View& watch) {
      const auto* permit = static_cast<const MeteredPermit*>(watch.permit);
      if (permit == nullptr) return true;
      const Caller& caller = *permit->caller;
      goes_on = visitor({watch.id, *caller.link, &caller, permit, &watch.keys, watch.lag});
      return goes_on;
    });
    if (!goes_on) return;
    after = std::max(after, kNodeWatchesBase) - kNodeWatchesBase;
    api_.tree->visit_watches(after, [&](const TreeHub::WatchView& watch) {
      const KeyIntervals keys = watched_keys(watch);
      return visitor({.number = kNodeWatchesBase + watch.number,
                      .link = *watch.caller.link,
                      .caller = &watch.caller,
                      .keys = &keys,
                      .place = watch.place});
    });
  }

  // Keeps only numbers between slices, because anything may end meanwhile.
  Scheduler::Slice scan() {
    std::size_t records = 0;
    visit(scanned_, [&](const Item& item) {
      scanned_ = item.number;
      records += 1 + (item.keys != nullptr ? item.keys->size() / 8 : 0);
      if (matches(item)) {
        ++total_;
        best_.emplace(rank_of(item, rates_of(item)), item.lag, ~item.number);
        if (best_.size() > query_.getLimit()) best_.pop();
      }
      return records < kScannedPerSlice;
    });
    if (records >= kScannedPerSlice) return {.done = false, .records = records};

    capnp::MallocMessageBuilder scratch;
    auto list =
        scratch.getOrphanage().newOrphan<capnp::List<schema::Activity>>(list_size(best_.size()));
    std::vector<schema::Activity::Reader> rows;
    for (; !best_.empty(); best_.pop()) {
      const std::uint64_t number = ~std::get<2>(best_.top());
      visit(number - 1, [&](const Item& item) {
        if (item.number != number || !matches(item)) return false;
        const auto row = list.get()[list_size(rows.size())];
        encode(item, row);
        rows.push_back(row.asReader());
        return false;
      });
    }
    call_.getResults().setTotal(total_);
    merge_activity(rows, {.limit = query_.getLimit()}, call_.getResults().initTables(1));
    return answered(call_, records + rows.size());
  }

  bool is_wanted(const Caller* caller, std::string_view address) const {
    return (user_.empty() || (caller != nullptr && caller->user == user_)) &&
           (host_.empty() || ip_of(address) == host_);
  }

  bool matches(const Item& item) const {
    if (!is_wanted(item.caller, item.link.address)) return false;
    if (!item.link.protocol.starts_with(protocol_)) return false;
    if (!connection_.empty() && connection_ != id_of(kConnectionIdMark, item.link.number)) {
      return false;
    }
    if (prefix_.empty() || item.keys == nullptr) return true;
    for (std::size_t i = 0; i < item.keys->size(); ++i) {
      if ((*item.keys)[i].begin.starts_with(prefix_)) return true;
    }
    return item.keys->contains(prefix_);
  }

  Load rates_of(const Item& item) const {
    const Instant now = activity_.now();
    if (item.permit != nullptr) return item.permit->rates(now);
    Load rates;
    if (item.keys != nullptr) return rates;
    for (const Load& load : item.link.load.both(now)) {
      rates.add(load, per_second(now, item.link.opened));
    }
    return rates;
  }

  double rank_of(const Load& rates) const {
    return order_ == ActivityQuery::Order::BYTES ? rates.read_bytes + rates.written_bytes
                                                 : rates.requests + rates.events;
  }
  double rank_of(const Item& item, const Load& rates) const {
    if (order_ == ActivityQuery::Order::WATCHES) return static_cast<double>(item.link.watches);
    if (order_ == ActivityQuery::Order::LAG) return static_cast<double>(item.lag);
    if (order_ != ActivityQuery::Order::AGE) return rank_of(rates);
    return std::chrono::duration<double>(began_ - item.opened()).count();
  }

  std::string id_of(std::string_view mark, std::uint64_t number) const {
    return fmt::format("{}{}{}", member_, mark, activity_.id_offset() + number);
  }
  std::string id_of(const Item& item) const {
    if (item.keys == nullptr) return id_of(kConnectionIdMark, item.number);
    if (item.permit != nullptr) return id_of(kWatchIdMark, item.number);
    return fmt::format("{}.{}", id_of(kConnectionIdMark, item.link.number), item.place);
  }

  void encode_connection(const MeteredLink& link, const Caller* caller,
                         schema::Activity::Builder out) const {
    out.setMember(to_text(member_));
    out.setConnection(to_text(id_of(kConnectionIdMark, link.number)));
    out.setAddress(to_text(link.address));
    if (caller != nullptr) out.setPid(caller->pid);
  }

  void encode(const Item& item, schema::Activity::Builder out) const {
    const Load rates = rates_of(item);
    out.setId(to_text(id_of(item)));
    out.setRank(rank_of(item, rates));
    encode_rates(rates, out.initRates());
    encode_connection(item.link, item.caller, out);
    out.setHost(to_text(std::string(ip_of(item.link.address))));
    out.setProtocol(to_text(std::string(item.link.protocol)));
    if (item.caller != nullptr) out.setUser(to_text(item.caller->user));
    if (item.caller != nullptr) out.setName(to_text(item.caller->program));
    out.setAgeMs(whole_ms(activity_.now() - item.opened()));
    out.setLag(item.lag);
    if (item.keys != nullptr) return encode_watched(*item.keys, out);
    out.setIdleMs(whole_ms(activity_.now() - item.link.used));
    out.setWatches(item.link.watches);
  }

  // Only the flows know both the client and the key, so a filter on what a table lacks uses them.
  Scheduler::Slice add_top_table() {
    const auto table = static_cast<ClientActivity::Table>(tables_done_++);
    const bool lacks =
        table == ClientActivity::kKeys ? !user_.empty() || !host_.empty() : !prefix_.empty();
    capnp::MallocMessageBuilder scratch;
    std::vector<capnp::Orphan<schema::Activity>> built;
    std::vector<schema::Activity::Reader> rows;
    for (const ClientActivity::Tables& period : activity_.tables()) {
      for (const auto& row : period.all[lacks ? ClientActivity::kFlows : table].rows()) {
        const Caller* caller = row.details.program.caller.get();
        if (row.weight == 0 || !row.key.starts_with(prefix_.substr(0, kShownKeyBytesMax))) continue;
        if (caller != nullptr && !is_wanted(caller, caller->address)) continue;
        built.push_back(scratch.getOrphanage().newOrphan<schema::Activity>());
        encode(row, table, built.back().get());
        rows.push_back(built.back().getReader());
      }
    }
    if (tables_done_ == 1) call_.getResults().initTables(ClientActivity::kTables);
    merge_activity(rows, {.index = table, .limit = query_.getLimit(), .sum = true},
                   call_.getResults().getTables());
    return {.done = tables_done_ == ClientActivity::kTables, .records = 2 * rows.size()};
  }

  void encode(const HeavyHitters<ClientActivity::Details>::Row& row, ClientActivity::Table table,
              schema::Activity::Builder out) const {
    Load rates;
    rates.add(row.load, per_second(activity_.now(), activity_.started()));
    out.setRank(rank_of(rates));
    encode_rates(rates, out.initRates());
    const auto& [program, connection, kind, key_bytes, key_hash] = row.details;
    if (table != ClientActivity::kClients) {
      out.setKind(kind);
      out.setKey(to_data(row.key));
      out.setKeyBytes(key_bytes);
      out.setKeyHash(key_hash);
    }
    if (table == ClientActivity::kKeys) return;
    out.setUser(to_text(program.caller->user));
    out.setHost(to_text(std::string(ip_of(program.caller->address))));
    const double least = kOutstandingShare * row.load.cost();
    const bool is_one = connection.lead >= least && connection.caller->link->is_listed();
    if (is_one) encode_connection(*connection.caller->link, connection.caller.get(), out);
    if (!is_one && program.lead < least) return;
    const ClientActivity::Vote& vote = is_one ? connection : program;
    out.setName(to_text(vote.caller->program));
    out.setProtocol(to_text(std::string(vote.protocol)));
  }

  Context& api_;
  ActivityCall call_;
  const ActivityQuery::Reader query_;
  ClientActivity& activity_ = *api_.activity;
  const Instant began_ = activity_.now();
  const std::string member_ = api_.name_of(api_.options.self);
  const ActivityQuery::Order order_ = query_.getOrder();
  const std::string_view user_ = view(query_.getUser());
  const std::string_view host_ = view(query_.getHost());
  const std::string_view protocol_ = view(query_.getProtocol());
  const std::string_view connection_ = view(query_.getConnection());
  const std::string_view prefix_ = view(query_.getPrefix());

  std::uint64_t scanned_ = 0;  // the number of the last item
  std::uint64_t total_ = 0;
  std::priority_queue<Place, std::vector<Place>, std::greater<>> best_;
  unsigned tables_done_ = 0;
};

}  // namespace

rpc::Task<Status> report_activity(Context& api, ActivityCall call) {
  ActivityReport report(api, call);
  Flow flow;  // a member asks for many clients
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  co_return co_await api.scheduler.read(flow, Lane::kListings, deadline,
                                        [&](Lane) { return report.advance(); });
}

void merge_activity(const std::vector<schema::Activity::Reader>& rows, MergeOptions options,
                    capnp::List<capnp::List<schema::Activity>>::Builder tables) {
  struct Merged {
    schema::Activity::Reader row;
    double rank = 0;
    Load rates = {};
  };
  std::vector<Merged> merged;
  std::map<std::tuple<std::uint64_t, std::string_view, std::string_view>, std::size_t> places;
  for (const auto row : rows) {
    std::size_t place = merged.size();
    if (options.sum) {
      const std::tuple item(row.getKeyHash(), view(row.getUser()), view(row.getHost()));
      place = places.try_emplace(item, place).first->second;
    }
    if (place == merged.size()) merged.push_back({row});
    Merged& sum = merged[place];
    if (row.getRank() > sum.row.getRank()) sum.row = row;
    sum.rank += row.getRank();
    sum.rates.add(decode_rates(row.getRates()));
  }
  std::ranges::stable_sort(merged, std::greater<>(), [](const Merged& each) {
    return std::tuple(each.rank, each.row.getLag(), each.row.getAgeMs());
  });
  auto out = tables.init(options.index, std::min(list_size(merged.size()), options.limit));
  for (unsigned i = 0; i < out.size(); ++i) {
    out.setWithCaveats(i, merged[i].row);
    out[i].setRank(merged[i].rank);
    encode_rates(merged[i].rates, out[i].getRates());
  }
}

}  // namespace coord::service
