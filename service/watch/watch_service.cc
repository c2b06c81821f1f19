// The Watch capability, and the handle whose release cancels a watch.
#include <utility>

#include "service/watch/batch.h"
#include "service/watch/watch_hub.h"
#include "service/watch/watch_hub_impl.h"

namespace coord::service {

namespace {

// libcoord abandons an attempt to open a watch after two seconds, and would then miss the error.
constexpr Duration kOpenTimeout = seconds(1);

Error gone() {
  return make_error(ErrorCode::kShuttingDown, "this member is shutting down");
}
Error no_sink() {
  return make_error(ErrorCode::kInvalidArgument, "there is no sink");
}

}  // namespace

// Clients may hold these capabilities after the hub is destroyed.
class WatchHub::Service final : public schema::Watch::Server {
 public:
  // `outlet` is shared by all watches opened through this service. Null: each has its own sink.
  Service(std::weak_ptr<Impl> hub, WatchOutletPtr outlet, AdmitWatch admit,
          WatchServiceOptions options)
      : hub_(std::move(hub)),
        outlet_(std::move(outlet)),
        admit_(std::move(admit)),
        options_(options) {}

 protected:
  kj::Promise<void> watch(WatchContext context) override {
    if (hub_.expired()) return fail(context, gone());
    return admit(context.getParams().getRequest())
        .then([this, context](Admission admitted) mutable {
          return open(context, std::move(admitted));
        });
  }

  kj::Promise<void> share(ShareContext context) override {
    if (hub_.expired()) return fail(context, gone());
    return admit({}).then([this, context](const Admission& admitted) mutable {
      return admitted.ok() ? add_outlet(context) : fail(context, admitted.error());
    });
  }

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

  struct Opening {
    WatchOutletPtr outlet;
    std::uint32_t number = 0;
    std::optional<WatchSpec> spec = {};
  };

  kj::Promise<Admission> admit(schema::WatchRequest::Reader request) const {
    if (!admit_) return Admission(nullptr);
    return admit_(request);
  }

  kj::Promise<void> open(WatchContext& context, Admission admitted) {
    const auto hub = hub_.lock();
    if (hub == nullptr) return fail(context, gone());
    auto params = context.getParams();
    if (!admitted.ok()) return fail(context, admitted.error());
    Opening opening{.outlet = outlet_, .number = params.getRequest().getNumber()};
    if (opening.outlet == nullptr) {
      if (!params.hasSink()) return fail(context, no_sink());
      opening.outlet = std::make_shared<WatchOutlet>(params.getSink());
    }
    auto spec = hub->parse(params.getRequest(), options_);
    if (!spec.ok()) return fail(context, spec.error());
    opening.spec = *std::move(spec);
    opening.spec->permit = *std::move(admitted);
    context.releaseParams();
    const Duration timeout = options_.waits_for_leader ? hub->quorum_timeout() : kOpenTimeout;
    return hub->quorum().current_revision(timeout).then(
        [this, context, opening = std::move(opening)](Result<Revision> now) mutable {
          return begin(context, std::move(opening), now);
        });
  }

  kj::Promise<void> add_outlet(ShareContext& context) {
    if (!context.getParams().hasSink()) return fail(context, no_sink());
    auto outlet = std::make_shared<WatchOutlet>(context.getParams().getSink());
    outlet->shared = true;
    outlet->serial = options_.serial;
    outlet->one_handle = context.getParams().getOneHandle();
    auto results = context.getResults();
    if (outlet->one_handle) results.setHandle(kj::heap<Handle>(hub_, WatchId(), outlet));
    if (const auto hub = hub_.lock()) hub->fill_header(results.initHeader());
    results.setWatch(kj::heap<Service>(hub_, std::move(outlet), admit_, options_));
    return kj::READY_NOW;
  }

  kj::Promise<void> begin(WatchContext& context, Opening opening, const Result<Revision>& now) {
    const auto hub = hub_.lock();
    if (hub == nullptr) return fail(context, gone());
    if (!now.ok()) return fail(context, now.error());
    if (opening.spec->from.is_zero()) opening.spec->from = now->next();
    if (opening.spec->awaits_start || !hub->is_future(*opening.spec)) {
      return add(context, std::move(opening));
    }

    kj::Promise<void> reached = hub->wait_for(opening.spec->from.prev());
    return reached.then([this, context, opening = std::move(opening)]() mutable {
      return add(context, std::move(opening));
    });
  }

  kj::Promise<void> add(WatchContext& context, Opening opening) {
    const auto hub = hub_.lock();
    if (hub == nullptr) return fail(context, gone());
    const Revision from = opening.spec->from;
    const auto id = hub->add(*std::move(opening.spec), opening.outlet, opening.number);
    if (!id.ok()) return fail(context, id.error());
    auto results = context.getResults();
    hub->fill_header(results.initHeader());
    if (opening.outlet->one_handle) {
      results.setId(id->value());
    } else {
      results.setHandle(kj::heap<Handle>(hub_, *id, opening.outlet));
    }
    results.setStartRevision(from.value());
    return kj::READY_NOW;
  }

  template <class Context>
  kj::Promise<void> fail(Context& context, const Error& error) {
    auto results = context.getResults();
    if (const auto hub = hub_.lock()) hub->fill_header(results.initHeader());
    encode_failure(error, results.initFailure());
    return kj::READY_NOW;
  }

  const std::weak_ptr<Impl> hub_;
  const WatchOutletPtr outlet_;
  const AdmitWatch admit_;
  const WatchServiceOptions options_;
};

schema::Watch::Client WatchHub::service(AdmitWatch admit, WatchServiceOptions options) {
  return kj::heap<Service>(impl_, nullptr, std::move(admit), options);
}

}  // namespace coord::service
