// The frequent calls as plain C++ functions, for the front ends. They take the messages of the
// Cap'n Proto methods and pass the same gate, but need no capability, queue or pipeline.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>
#include <capnp/message.h>
#include <kj/async.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>

#include "schema/coord.capnp.h"
#include "schema/item_view.h"

namespace coord::service {

// The two messages of one call. The caller owns it, usually as a local of a coroutine.
template <class Params, class Results>
class DirectCall {
 public:
  // `bytes` estimates the size of the parameters.
  explicit DirectCall(std::size_t bytes)
      : request_(first_segment(bytes / sizeof(capnp::word) + 16)),
        params_(request_.initRoot<Params>()) {}
  // Copies the parameters. Throws on malformed pointers.
  explicit DirectCall(typename Params::Reader params)
      : request_(first_segment(params.totalSize().wordCount)), params_(nullptr) {
    request_.setRoot(params);
    params_ = request_.getRoot<Params>();
  }
  ~DirectCall() noexcept {}

  typename Params::Builder params() { return params_; }
  // Valid once the call's promise has resolved, until this object is sent again or destroyed.
  typename Results::Reader results() const { return results_.asReader(); }

 private:
  template <class, class>
  friend class CallRef;

  static unsigned first_segment(std::uint64_t words) {
    return static_cast<unsigned>(std::min<std::uint64_t>(words + 1, 1U << 24));
  }

  capnp::MallocMessageBuilder request_;
  typename Params::Builder params_;
  std::optional<capnp::MallocMessageBuilder> response_;
  typename Results::Builder results_ = nullptr;
};

struct DirectRead : DirectCall<schema::Kv::ReadParams, schema::Kv::ReadResults> {
  using DirectCall::DirectCall;
  // As ItemSink, with the index of the read. A read or call may fail after some of its items.
  using Sink = std::function<void(std::size_t read, const ItemView&)>;
  // If the caller sets this, it receives the items, and results() has none.
  const Sink* sink = nullptr;
};
using DirectWrite = DirectCall<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using DirectRenew = DirectCall<schema::Lease::RenewParams, schema::Lease::RenewResults>;
using DirectTreeRead = DirectCall<schema::Tree::ReadParams, schema::Tree::ReadResults>;

// The calls of one connection, made as its current user. A call begins before send() returns, so it
// overtakes the calls that were just sent through a capability. Dropping the promise cancels it.
// The call, this object and the member's service must outlive the promise, which rejects where the
// method's would.
class DirectCalls {
 public:
  virtual ~DirectCalls() = default;
  virtual kj::Promise<void> send(DirectRead& call) = 0;
  virtual kj::Promise<void> send(DirectWrite& call) = 0;
  virtual kj::Promise<void> send(DirectRenew& call) = 0;
  // Requires ClientPeer::tree.
  virtual kj::Promise<void> send(DirectTreeRead& call) = 0;
};

// A handler's reference to a remote or a direct call, with the methods of capnp::CallContext.
template <class Params, class Results>
class CallRef final {
 public:
  explicit CallRef(capnp::CallContext<Params, Results> call) : remote_(call) {}
  explicit CallRef(DirectCall<Params, Results>& call) : direct_(&call) { call.response_.reset(); }

  typename Params::Reader getParams() {
    return remote_ ? remote_->getParams() : direct_->params_.asReader();
  }
  // Only the first size counts. The default is enough for a failure.
  typename Results::Builder getResults(capnp::MessageSize size = {64, 0}) {
    if (remote_) return remote_->getResults(size);
    if (!direct_->response_) {
      direct_->response_.emplace(DirectCall<Params, Results>::first_segment(size.wordCount));
      direct_->results_ = direct_->response_->template initRoot<Results>();
    }
    return direct_->results_;
  }
  void setResults(typename Results::Reader results) {
    if (remote_) return remote_->setResults(results);
    auto& response = direct_->response_.emplace(
        DirectCall<Params, Results>::first_segment(results.totalSize().wordCount));
    response.setRoot(results);
    direct_->results_ = response.template getRoot<Results>();
  }

 private:
  std::optional<capnp::CallContext<Params, Results>> remote_;
  DirectCall<Params, Results>* direct_ = nullptr;
};

}  // namespace coord::service
