// View: a local copy of the keys with one prefix, which stays current through outages and
// compactions. Thread-safe.
//
//   auto view = client.view("config/");
//   auto config = view->snapshot();
//   if (const KeyValue* mode = config->find("config/mode")) ...
#pragma once

#include <memory>
#include <optional>
#include <stop_token>
#include <string_view>
#include <utility>
#include <vector>

#include "coord/watch.h"

namespace coord {

namespace internal {
class LiveView;
class ViewState;
}  // namespace internal

// Both end the wait for the first copy, with kDeadlineExceeded and kCancelled.
struct ViewOptions {
  std::optional<milliseconds> wait = {};
  std::stop_token stop = {};
};

// The keys at one revision. Immutable, and cheap to copy.
class ViewSnapshot {
 public:
  using Items = std::vector<std::shared_ptr<const KeyValue>>;

  Revision revision() const { return revision_; }
  // In key order. The results of both functions live as long as the snapshot.
  const Items& items() const { return *items_; }
  // Takes the whole key. Null if it does not exist.
  const KeyValue* find(std::string_view key) const;

 private:
  friend class internal::LiveView;
  Revision revision_;
  std::shared_ptr<const Items> items_ = std::make_shared<Items>();
};

struct ViewUpdate {
  ViewSnapshot snapshot = {};
  // The difference to the previous update, or to the first copy, in key order. Each has `previous`
  // if the key existed then. A delete has the snapshot's revision.
  std::vector<WatchEvent> events = {};
  bool current = true;  // as View::current()
};

class [[nodiscard]] View {
 public:
  View() = default;
  View(View&&) noexcept = default;
  View& operator=(View&&) noexcept = default;

  // Sends no request. Fails once the view has ended. The first call after a change takes time in
  // proportion to the number of keys.
  Result<ViewSnapshot> snapshot() const;
  // False while the view is cut off or catching up. Its last copy stays readable.
  bool current() const;
  // The last error that the view has outlasted since it was last current, such as an outage's.
  std::optional<Error> last_error() const;

  // Waits until the keys or current() have changed. Changes that the caller has not asked for yet
  // are merged. Every error but the timeout's kDeadlineExceeded is final.
  Result<ViewUpdate> next(std::optional<milliseconds> timeout = {});
  template <class Token>
  auto async_next(Token&& token);

  // Ends the view with kCancelled, as destroying it does.
  void cancel();

 private:
  friend struct internal::Access;
  explicit View(std::shared_ptr<internal::ViewState> state) : state_(std::move(state)) {}
  std::shared_ptr<internal::ViewState> state_;
};

}  // namespace coord
