// The Watch capability, and the handle whose release cancels a watch.
#include <algorithm>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "schema/codec.h"
#include "service/watch/watch_hub.h"
#include "service/watch/watch_hub_impl.h"

namespace coord::service {

namespace {

// libcoord abandons an attempt to open a watch after two seconds, and would then miss the error.
constexpr Duration kOpenTimeout = seconds(1);
constexpr capnp::MessageSize kOpenedSize{24, 2};

Error gone() {
  return make_error(ErrorCode::kShuttingDown, "this member is shutting down");
}
Error no_sink() {
  return make_error(ErrorCode::kInvalidArgument, "there is no sink");
}
rpc::Task<WatchHub::Admission> without_permit() {
  co_return WatchHub::Admission(nullptr);
}

}  // namespace

// Clients may hold these capabilities after the hub is destroyed.
class WatchHub::Service final : public schema::Watch::Server, public SharedWatches {
 public:
  // `outlet` is shared by all watches opened through this service. Null: each has its own sink.
  Service(std::weak_ptr<Impl> hub, WatchOutletPtr outlet, AdmitWatch admit,
          WatchServiceOptions options)
      : hub_(std::move(hub)),
        outlet_(std::move(outlet)),
        admit_(std::move(admit)),
        options_(options) {}

  rpc::Task<std::vector<Result<Opened>>> open(Requests requests,
                                              schema::Header::Builder header) override {
    // All begin now, because an admission may need a barrier too.
    std::vector<rpc::Task<Admission>> admitting;
    for (const auto request : requests) admitting.push_back(admit(request));
    std::vector<Result<WatchSpec>> specs;
    specs.reserve(requests.size());
    for (unsigned i = 0; i < requests.size(); ++i) {
      Admission admitted = co_await std::move(admitting[i]);
      specs.push_back(parse(requests[i], std::move(admitted)));
    }
    Result<Revision> now = Revision();
    if (std::ranges::any_of(specs, &Result<WatchSpec>::ok)) now = co_await current_revision();
    std::vector<Result<Opened>> opened;
    opened.reserve(requests.size());
    for (unsigned i = 0; i < requests.size(); ++i) {
      opened.push_back(add(std::move(specs[i]), now, outlet_, requests[i].getNumber()));
    }
    if (const auto hub = hub_.lock()) hub->fill_header(header);
    co_return opened;
  }

  void cancel(std::uint64_t id) override {
    if (const auto hub = hub_.lock()) hub->cancel(outlet_, WatchId(id));
  }

 protected:
  kj::Promise<void> watch(WatchContext context) override { return serve(context); }
  kj::Promise<void> share(ShareContext context) override { return serve(context); }

 private:
  // Of one watch or, if the id is zero, of all watches of the outlet.
  class Handle final : public schema::WatchHandle::Server {
   public:
    Handle(std::weak_ptr<Impl> hub, WatchId id, std::weak_ptr<WatchOutlet> outlet)
        : hub_(std::move(hub)), id_(id), outlet_(std::move(outlet)) {}
    ~Handle() noexcept(false) {
      const auto hub = hub_.lock();
      const auto outlet = outlet_.lock();
      if (hub && outlet) id_.is_zero() ? hub->drop(outlet) : hub->drop(id_);
    }

   protected:
    kj::Promise<void> hold(HoldContext context) override {
      if (const auto hub = hub_.lock()) hub->hold(id_, context.getParams().getHeld());
      return kj::READY_NOW;
    }
    kj::Promise<void> requestProgress(RequestProgressContext) override {
      const auto hub = hub_.lock();
      if (const auto outlet = outlet_.lock(); hub && outlet) hub->request_progress(outlet, id_);
      return kj::READY_NOW;
    }
    kj::Promise<void> cancel(CancelContext context) override {
      const WatchId id(context.getParams().getId());
      if (const auto hub = hub_.lock()) hub->cancel(outlet_.lock(), id);
      return kj::READY_NOW;
    }

   private:
    const std::weak_ptr<Impl> hub_;
    const WatchId id_;
    const std::weak_ptr<WatchOutlet> outlet_;
  };

  rpc::Task<void> serve(WatchContext context) {
    const auto params = context.getParams();
    Admission admitted = co_await admit(params.getRequest());
    if (admitted.ok() && outlet_ == nullptr && !params.hasSink()) admitted = no_sink();
    Result<WatchSpec> spec = parse(params.getRequest(), std::move(admitted));
    if (!spec.ok()) co_return fail(context, spec.error());
    const WatchOutletPtr outlet =
        outlet_ != nullptr ? outlet_ : hub_.lock()->make_outlet(params.getSink(), options_);
    const std::uint32_t number = params.getRequest().getNumber();
    context.releaseParams();
    const Result<Revision> now = co_await current_revision();
    if (now.ok() && must_wait(*spec)) {
      // In a statement of its own, so that the wait does not keep the hub alive.
      auto reached = hub_.lock()->wait_for(spec->from.prev());
      co_await std::move(reached);
    }
    const Result<Opened> opened = add(std::move(spec), now, outlet, number);
    if (!opened.ok()) co_return fail(context, opened.error());
    auto results = respond(context);
    if (outlet->one_handle) {
      results.setId(opened->id);
    } else {
      results.setHandle(kj::heap<Handle>(hub_, WatchId(opened->id), outlet));
    }
    results.setStartRevision(opened->start.value());
  }

  rpc::Task<void> serve(ShareContext context) {
    const schema::WatchRequest::Reader no_ranges;
    const Admission admitted = co_await admit(no_ranges);
    if (!admitted.ok()) co_return fail(context, admitted.error());
    if (hub_.expired()) co_return fail(context, gone());
    if (!context.getParams().hasSink()) co_return fail(context, no_sink());
    auto outlet = hub_.lock()->make_outlet(context.getParams().getSink(), options_);
    outlet->shared = true;
    outlet->serial = options_.serial;
    outlet->one_handle = context.getParams().getOneHandle();
    auto results = respond(context);
    if (outlet->one_handle) results.setHandle(kj::heap<Handle>(hub_, WatchId(), outlet));
    results.setWatch(hub_.lock()->shared_services().add(
        kj::heap<Service>(hub_, std::move(outlet), admit_, options_)));
  }

  // The steps of opening a watch, in order. The hub may be destroyed between any two.
  rpc::Task<Admission> admit(schema::WatchRequest::Reader request) const {
    return admit_ && !hub_.expired() ? admit_(request) : without_permit();
  }

  Result<WatchSpec> parse(schema::WatchRequest::Reader request, Admission admitted) const {
    const auto hub = hub_.lock();
    if (hub == nullptr) return gone();
    if (!admitted.ok()) return admitted.error();
    auto spec = hub->parse(request, options_);
    if (spec.ok()) spec->permit = *std::move(admitted);
    return spec;
  }

  kj::Promise<Result<Revision>> current_revision() const {
    const auto hub = hub_.lock();
    if (hub == nullptr) return Result<Revision>(gone());
    const Duration timeout = options_.waits_for_leader ? hub->quorum_timeout() : kOpenTimeout;
    return hub->quorum().current_revision(timeout);
  }

  bool must_wait(const WatchSpec& spec) const {
    const auto hub = hub_.lock();
    return hub != nullptr && !spec.from.is_zero() && !spec.awaits_start && hub->is_future(spec);
  }

  Result<Opened> add(Result<WatchSpec> spec, const Result<Revision>& now,
                     const WatchOutletPtr& outlet, std::uint32_t number) const {
    const auto hub = hub_.lock();
    if (hub == nullptr) return gone();
    if (!spec.ok()) return spec.error();
    if (!now.ok()) return now.error();
    if (spec->from.is_zero()) spec->from = now->next();
    const Revision from = spec->from;
    const auto id = hub->add(*std::move(spec), outlet, number);
    if (!id.ok()) return id.error();
    return Opened{.id = id->value(), .start = from};
  }

  template <class Params, class Results>
  typename Results::Builder respond(capnp::CallContext<Params, Results>& context) const {
    auto results = context.getResults(kOpenedSize);
    if (const auto hub = hub_.lock()) hub->fill_header(results.initHeader());
    return results;
  }

  template <class Context>
  void fail(Context& context, const Error& error) const {
    encode(error, respond(context).initFailure());
  }

  const std::weak_ptr<Impl> hub_;
  const WatchOutletPtr outlet_;
  const AdmitWatch admit_;
  const WatchServiceOptions options_;
};

schema::Watch::Client WatchHub::service(AdmitWatch admit, WatchServiceOptions options) {
  return kj::heap<Service>(impl_, nullptr, std::move(admit), options);
}

schema::WatchSink::Client WatchHub::direct_sink(kj::Own<DirectSink> sink) {
  return impl_->direct_sinks().add(kj::mv(sink));
}

kj::Promise<SharedWatches*> WatchHub::shared_watches(schema::Watch::Client& shared) {
  return impl_->shared_services().getLocalServer(shared).then(
      [](kj::Maybe<schema::Watch::Server&> found) {
        SharedWatches* watches = nullptr;
        KJ_IF_MAYBE (server, found) watches = dynamic_cast<Service*>(server);
        CHECK(watches != nullptr, "the capability is not from this hub's share()");
        return watches;
      });
}

}  // namespace coord::service
