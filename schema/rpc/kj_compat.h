// Everything that uses KJ's private classes, or that differs between Cap'n Proto 0.9 and 1.x. No
// other file may do either. Loop thread only.
//
// KJ has no public way to define a kind of promise. Coroutines (task.h), signals (sync.h) and
// stream reads (net/read_node.h) are such kinds: built from public parts, each wait would cost more
// allocations and events.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>
#include <kj/exception.h>

#include <coroutine>
#include <cstdint>
#include <memory>
#include <type_traits>

#define COORD_CAPNP_1 (CAPNP_VERSION_MAJOR >= 1)

namespace coord::rpc {

// Base of a server whose calls are cancelled when the caller drops them or disconnects. The calls
// of a plain Interface::Server run to completion once they have started. (Cap'n Proto 1.x has a
// schema annotation for this, which 0.9 cannot compile.)
template <class Interface>
class CancellableServer : public Interface::Server {
 public:
  capnp::Capability::Server::DispatchCallResult dispatchCall(
      std::uint64_t interface, std::uint16_t method,
      capnp::CallContext<capnp::AnyPointer, capnp::AnyPointer> call) override {
#if COORD_CAPNP_1
    auto result = Interface::Server::dispatchCall(interface, method, call);
    result.allowCancellation = true;
    return result;
#else
    call.allowCancellation();
    return Interface::Server::dispatchCall(interface, method, call);
#endif
  }
};

namespace internal {

// A promise of our own. It must be the first base of its subclass, which implements get() with an
// Outcome, and destroy(), which is called when the owner drops the promise.
class Node : public kj::_::PromiseNode {
 public:
  using Output = kj::_::ExceptionOrValue;

#if !COORD_CAPNP_1
  virtual void destroy() = 0;
#endif
  void onReady(kj::_::Event* event) noexcept final {
    on_ready_.init(event);
  }
  void tracePromise(kj::_::TraceBuilder&, bool) final {}

 protected:
  void set_ready() {
    on_ready_.arm();
  }

 private:
  friend class CoroutineNode;
  OnReadyEvent on_ready_;
};

template <class N>
class NodeDisposer final : public kj::Disposer {
  void disposeImpl(void* node) const override { static_cast<N*>(node)->destroy(); }
};
template <class N>
constexpr NodeDisposer<N> kNodeDisposer{};

// Owns the node of a promise, ours or KJ's. Ours are never in one of 1.x's promise arenas.
#if COORD_CAPNP_1
using OwnNode = kj::_::OwnPromiseNode;
inline OwnNode own(Node* node) {
  return OwnNode(node);
}
#else
using OwnNode = kj::Own<kj::_::PromiseNode>;
template <class N>
OwnNode own(N* node) {
  return OwnNode(node, kNodeDisposer<N>);
}
#endif

template <class T>
kj::Promise<T> to_promise(OwnNode&& node) {
  return kj::_::PromiseNode::to<kj::Promise<T>>(kj::mv(node));
}
template <class T>
OwnNode to_node(kj::Promise<T>&& promise) {
  return kj::_::PromiseNode::from(kj::mv(promise));
}

// The value or exception of a promise.
template <class T>
class Outcome {
 public:
  template <class... Value>
  void succeed(Value&&... value) {
    value_.emplace(kj::fwd<Value>(value)...);
  }
  void fail(kj::Exception&& exception) {
    exception_ = std::make_unique<kj::Exception>(kj::mv(exception));
  }
  // Returns the value, or throws the exception.
  T take() {
    if (exception_ != nullptr) kj::throwFatalException(kj::mv(*exception_));
    if constexpr (!std::is_void_v<T>) {
      KJ_IF_MAYBE (value, value_) return kj::mv(*value);
      KJ_UNREACHABLE;
    }
  }
  void move_to(Node::Output& output) {
    if (exception_ != nullptr) output.exception = kj::mv(*exception_);
    KJ_IF_MAYBE (value, value_) output.as<kj::_::FixVoid<T>>().value.emplace(kj::mv(*value));
  }

 private:
  std::unique_ptr<kj::Exception> exception_;  // inline, it would be half of a typical frame
  kj::Maybe<kj::_::FixVoid<T>> value_;
};

// Returns the value of a ready node, or throws its exception. Destroys the node first, as .then()
// does: its attachments must not outlive the wait.
template <class T>
T take_result(OwnNode& node) {
  kj::_::ExceptionOr<kj::_::FixVoid<T>> result;
  node->get(result);
  KJ_IF_MAYBE (exception, kj::runCatchingExceptions([&] { node = nullptr; })) {
    result.addException(kj::mv(*exception));
  }
  KJ_IF_MAYBE (exception, result.exception) kj::throwFatalException(kj::mv(*exception));
  if constexpr (!std::is_void_v<T>) {
    KJ_IF_MAYBE (value, result.value) return kj::mv(*value);
    KJ_UNREACHABLE;
  }
}

// A coroutine as KJ sees it: a node of the promise graph, and the event that resumes it. It lives
// in the coroutine's frame.
class CoroutineNode : public Node, public kj::_::Event {
 public:
#if COORD_CAPNP_1
  CoroutineNode() : Event(kj::SourceLocation()) {}
#endif
  // KJ's destructors are allowed to throw; ours must not, see task.h.
  ~CoroutineNode() noexcept {}

  // Returns the owner of `frame`, which contains this node.
  OwnNode start(std::coroutine_handle<> frame) {
    frame_ = frame;
    return own(this);
  }
  // Resumes the coroutine when `node` is ready. `node` must not move until then.
  void resume_after(OwnNode& node) {
    node->setSelfPointer(&node);
    node->onReady(this);
  }

  // A running coroutine is destroyed when it next suspends.
  void destroy() final {
    if (!running_) return frame_.destroy();
    abandoned_ = true;
    on_ready_.init(nullptr);
  }
  void traceEvent(kj::_::TraceBuilder& builder) final {
    on_ready_.traceEvent(builder);
  }

 private:
  kj::Maybe<kj::Own<kj::_::Event>> fire() final {
    running_ = true;
    frame_.resume();
    running_ = false;
    if (abandoned_) return kj::Own<kj::_::Event>(this, kNodeDisposer<CoroutineNode>);
    return nullptr;
  }

  std::coroutine_handle<> frame_;
  bool running_ = false;
  bool abandoned_ = false;  // the owner dropped it while it was running
};

}  // namespace internal
}  // namespace coord::rpc

#undef COORD_CAPNP_1
