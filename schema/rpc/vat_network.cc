#include "schema/rpc/vat_network.h"

#include <kj/debug.h>
#include <kj/refcount.h>

#include <utility>

namespace coord::rpc {

namespace {

using capnp::rpc::twoparty::VatId;

// How much a streaming call may have in flight before its sender waits.
constexpr std::size_t kStreamingWindowBytes = 256 * limits::kKiB;
constexpr unsigned kFirstSegmentWords = 128;  // if the message size is unknown
// An estimate of what a call in progress holds beside its message: promises and coroutine frames.
constexpr std::size_t kCallOverheadBytes = 4 * limits::kKiB;

// Lives as long as its call has parameters.
class Incoming final : public capnp::IncomingRpcMessage {
 public:
  Incoming(kj::Own<capnp::MessageReader> message, Meter* meter) : message_(kj::mv(message)) {
    if (meter == nullptr) return;
    meter_ = kj::addRef(*meter);
    // A reader has no size before its root has been read.
    message_->getRoot<capnp::AnyPointer>();
    bytes_ = message_->sizeInWords() * sizeof(capnp::word) + kCallOverheadBytes;
    meter_->add_message(bytes_);
  }
  ~Incoming() noexcept {
    if (bytes_ > 0) meter_->remove_message(bytes_);
  }

  capnp::AnyPointer::Reader getBody() override { return message_->getRoot<capnp::AnyPointer>(); }
  std::size_t sizeInWords() override { return message_->sizeInWords(); }

 private:
  kj::Own<capnp::MessageReader> message_;
  kj::Own<Meter> meter_;
  std::size_t bytes_ = 0;  // charged to it
};

}  // namespace

// The RPC system may keep a message longer than the connection, but does not send it then.
class VatNetwork::Outgoing final : public capnp::OutgoingRpcMessage {
 public:
  Outgoing(VatNetwork& network, unsigned first_segment_words)
      : network_(network),
        message_(first_segment_words == 0 ? kFirstSegmentWords : first_segment_words) {}

  capnp::AnyPointer::Builder getBody() override { return message_.getRoot<capnp::AnyPointer>(); }
  std::size_t sizeInWords() override { return message_.sizeInWords(); }

  void send() override {
    KJ_REQUIRE(sizeInWords() < network_.reader_options_.traversalLimitInWords,
               "a message exceeds the receiver's size limit", sizeInWords());
    network_.messages_.write(message_.getSegmentsForOutput());
  }

 private:
  VatNetwork& network_;
  capnp::MallocMessageBuilder message_;
};

class VatNetwork::Link final : public VatNetwork::Connection, public kj::Refcounted {
 public:
  explicit Link(VatNetwork& network) : network_(network) {}
  ~Link() noexcept override {
    network_.link_ = nullptr;
    network_.disconnect_->fulfill();
  }

  VatId::Reader getPeerVatId() override { return network_.other_side_.getRoot<VatId>().asReader(); }

  kj::Own<capnp::RpcFlowController> newStream() override {
    return capnp::RpcFlowController::newFixedWindowController(kStreamingWindowBytes);
  }

  kj::Own<capnp::OutgoingRpcMessage> newOutgoingMessage(unsigned first_segment_words) override {
    return kj::heap<Outgoing>(network_, first_segment_words);
  }

  kj::Promise<kj::Maybe<kj::Own<capnp::IncomingRpcMessage>>> receiveIncomingMessage() override {
    return network_.messages_.receive(network_.reader_options_)
        .then([meter = network_.messages_.meter()](MessageStream::Received&& received)
                  -> kj::Maybe<kj::Own<capnp::IncomingRpcMessage>> {
          KJ_IF_MAYBE (message, received) {
            return kj::Own<capnp::IncomingRpcMessage>(kj::heap<Incoming>(kj::mv(*message), meter));
          }
          return nullptr;
        });
  }

  kj::Promise<void> shutdown() override { return network_.messages_.end(); }

 private:
  VatNetwork& network_;
};

VatNetwork::VatNetwork(MessageStream& messages, Side side, capnp::ReaderOptions reader_options)
    : messages_(messages),
      side_(side),
      reader_options_(reader_options),
      other_side_(4),
      disconnected_(nullptr) {
  other_side_.initRoot<VatId>().setSide(side == Side::CLIENT ? Side::SERVER : Side::CLIENT);
  auto paf = kj::newPromiseAndFulfiller<void>();
  disconnect_ = kj::mv(paf.fulfiller);
  disconnected_ = paf.promise.fork();
}

VatNetwork::~VatNetwork() noexcept {}

kj::Own<VatNetwork::Connection> VatNetwork::link() {
  if (link_ != nullptr) return kj::addRef(*link_);
  auto made = kj::refcounted<Link>(*this);
  link_ = made.get();
  return made;
}

kj::Maybe<kj::Own<VatNetwork::Connection>> VatNetwork::connect(VatId::Reader other) {
  if (other.getSide() == side_) return nullptr;  // ourselves
  return link();
}

kj::Promise<kj::Own<VatNetwork::Connection>> VatNetwork::accept() {
  if (side_ == Side::CLIENT || std::exchange(accepted_, true)) return kj::NEVER_DONE;
  return link();
}

}  // namespace coord::rpc
