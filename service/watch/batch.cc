#include "service/watch/batch.h"

#include <algorithm>

#include "schema/codec.h"

namespace coord::service {

namespace {

// Overhead of a KeyValue or an event in a message: structs, pointers, padding.
constexpr std::size_t kRecordWords = 12;

void put_record(const KeyValue& record, schema::KeyValue::Builder out) {
  out.setKey(to_data(record.key));
  out.setValue(to_data(record.value));
  out.setCreateRevision(record.create_revision.value());
  out.setModRevision(record.mod_revision.value());
  out.setVersion(record.version);
  out.setLease(record.lease.value());
}

void put_event(const WatchEvents::Event& event, schema::WatchEvent::Builder out) {
  const Change& change = event.change;
  auto current = out.initCurrent();
  current.setKey(to_data(change.key));
  current.setModRevision(change.mod_revision.value());
  out.setDeleted(change.deleted);
  if (!change.deleted) {
    current.setValue(to_data(change.value));
    current.setCreateRevision(change.create_revision.value());
    current.setVersion(change.version);
    current.setLease(change.lease.value());
  }
  if (event.previous) put_record(*event.previous, out.initPrevious());
}

class Encoder {
 public:
  explicit Encoder(schema::WatchBatch::Builder out) : out_(out) {}

  void operator()(const WatchListed& listed) {
    auto items = out_.initListed(static_cast<unsigned>(listed.items.size()));
    for (unsigned i = 0; i < items.size(); ++i) put_record(listed.items[i], items[i]);
  }
  void operator()(const WatchListEnd& end) { out_.setListEnd(end.revision.value()); }
  void operator()(const WatchEvents& batch) {
    auto events = out_.initEvents(static_cast<unsigned>(batch.events.size()));
    for (unsigned i = 0; i < events.size(); ++i) put_event(batch.events[i], events[i]);
    out_.setPartial(batch.partial);
  }
  void operator()(const WatchProgress& progress) { out_.setProgress(progress.through.value()); }
  void operator()(const Error& error) { encode(error, out_.initFailure()); }

 private:
  schema::WatchBatch::Builder out_;
};

struct Measure {
  static std::size_t words(const KeyValue& record) {
    return kRecordWords + (record.key.size() + record.value.size()) / 8;
  }
  std::size_t operator()(const WatchListed& listed) const {
    std::size_t sum = 0;
    for (const KeyValue& item : listed.items) sum += words(item);
    return sum;
  }
  std::size_t operator()(const WatchEvents& batch) const {
    return 2 * kRecordWords * batch.events.size() + batch.bytes / 8;
  }
  std::size_t operator()(const Error& error) const { return kRecordWords + error.message.size(); }
  std::size_t operator()(const WatchListEnd&) const { return 0; }
  std::size_t operator()(const WatchProgress&) const { return 0; }
};

// The key is not enough: in an imported history, it may change twice in a revision.
bool same_event(const WatchEvents::Event& a, const WatchEvents::Event& b) {
  return a.change.mod_revision == b.change.mod_revision && a.change.number == b.change.number &&
         a.change.key == b.change.key && (a.previous == nullptr) == (b.previous == nullptr);
}

struct Same {
  // Listings are long and rarely coincide, so they are not compared.
  bool operator()(const WatchListed&, const WatchListed&) const { return false; }
  bool operator()(const WatchListEnd& a, const WatchListEnd& b) const {
    return a.revision == b.revision;
  }
  bool operator()(const WatchEvents& a, const WatchEvents& b) const {
    return a.partial == b.partial && std::equal(a.events.begin(), a.events.end(), b.events.begin(),
                                                b.events.end(), same_event);
  }
  bool operator()(const WatchProgress& a, const WatchProgress& b) const {
    return a.through == b.through;
  }
  bool operator()(const Error& a, const Error& b) const {
    return a.code == b.code && a.message == b.message && a.revision == b.revision;
  }
  template <class A, class B>
  bool operator()(const A&, const B&) const {
    return false;
  }
};

}  // namespace

bool same(const WatchBatch& a, const WatchBatch& b) {
  return std::visit(Same(), a, b);
}

void encode_batch(const WatchBatch& batch, schema::WatchBatch::Builder out) {
  std::visit(Encoder(out), batch);
}

std::size_t words_of(const WatchBatch& batch) {
  constexpr std::size_t kEnvelopeWords = 32;
  return kEnvelopeWords + std::visit(Measure(), batch);
}

}  // namespace coord::service
