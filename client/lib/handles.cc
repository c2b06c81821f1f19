#include "client/lib/handles.h"

#include <algorithm>

#include "client/lib/loops/failures.h"
#include "coord/operations.h"

namespace coord {
namespace internal {

SessionState::~SessionState() {
  if (!closes || engine == nullptr) return;
  engine->submit(
      make_lambda_job([live = live](Core& core) { core.spawn(core.close_quietly(live)); }));
}

HoldState::~HoldState() {
  if (engine == nullptr) return;
  live->guards.store(false);
  live->in_use.store(false);
  if (live->gone.load() && !live->must_let_go.load()) return;
  engine->submit(
      make_lambda_job([live = live](Core& core) { core.spawn(core.release_quietly(live)); }));
}

WatchState::~WatchState() {
  // A forked child would wait forever for a callback that was running in its parent.
  if (engine != nullptr && !engine->forked()) live->disable_callbacks();
  cancel();
}

void WatchState::cancel() {
  if (engine == nullptr) return;
  engine->submit(make_lambda_job([live = live](Core& core) { core.watches().cancel(*live); }));
}

Status check_may_block(const EnginePtr& engine) {
  if (engine == nullptr || !engine->on_io_thread() || engine->forked()) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "a blocking call on the client's I/O thread would deadlock; use the "
                    "asynchronous form in handlers and callbacks");
}

EnginePtr engine_of(const std::shared_ptr<SessionState>& state) {
  return state == nullptr ? nullptr : state->engine;
}
EnginePtr engine_of(const std::shared_ptr<HoldState>& state) {
  return state == nullptr ? nullptr : state->engine;
}
EnginePtr engine_of(const std::shared_ptr<WatchState>& state) {
  return state == nullptr ? nullptr : state->engine;
}
EnginePtr engine_of(const std::shared_ptr<ObserverState>& state) {
  return state == nullptr ? nullptr : state->engine;
}

namespace {

const std::string kNoName;

LockToken token_of(const auto& state) {
  return state == nullptr ? LockToken() : state->live->token;
}
const std::string& name_of(const std::shared_ptr<HoldState>& state) {
  return state == nullptr ? kNoName : state->live->lock.name;
}
Guard guard_of(const std::shared_ptr<HoldState>& state) {
  if (state == nullptr) return {.lock = {}, .token = Guard::kInvalidToken};
  return {.lock = state->live->lock,
          .token = state->live->gone.load() ? Guard::kInvalidToken : state->live->token};
}
bool held(const auto& state) {
  return state != nullptr && !state->engine->forked() && state->live->held(state->engine->now());
}
std::stop_token stop_token_of(const auto& state) {
  if (state == nullptr) return {};
  state->engine->enforce_deadline(state->live);
  return state->live->stop.get_token();
}

}  // namespace
}  // namespace internal

// ------------------------------------------------------------------------------------------------

Session::Session(std::shared_ptr<internal::SessionState> state) : state_(std::move(state)) {}
LeaseId Session::id() const {
  return state_ == nullptr ? LeaseId() : state_->live->id;
}
milliseconds Session::ttl() const {
  return state_ == nullptr ? milliseconds(0) : state_->live->ttl;
}
bool Session::alive() const {
  return state_ != nullptr && !state_->engine->forked() &&
         state_->live->alive(state_->engine->now());
}
milliseconds Session::remaining() const {
  if (!alive()) return milliseconds(0);
  const Duration left = state_->live->valid_until() - state_->engine->now();
  return std::chrono::floor<milliseconds>(std::max(Duration(0), left));
}
std::stop_token Session::stop_token() const {
  return state_ == nullptr ? std::stop_token() : state_->live->stop.get_token();
}
Status Session::status() const {
  if (state_ == nullptr || state_->engine->forked()) {
    return make_error(ErrorCode::kSessionExpired, "there is no session in this object and process");
  }
  return state_->live->status(state_->engine->now());
}
Status Session::close() {
  return internal::call(internal::engine_of(state_), op::CloseSession{state_});
}
Status Session::abandon() {
  return internal::call(internal::engine_of(state_),
                        op::CloseSession{.session = state_, .abandon = true});
}

// ------------------------------------------------------------------------------------------------

Lock::Lock(std::shared_ptr<internal::HoldState> state) : state_(std::move(state)) {}
Lock& Lock::operator=(Lock&& other) noexcept = default;
Lock::~Lock() = default;
const std::string& Lock::name() const {
  return internal::name_of(state_);
}
LockToken Lock::token() const {
  return internal::token_of(state_);
}
Guard Lock::guard() const {
  return internal::guard_of(state_);
}
Session Lock::session() const {
  return state_ == nullptr ? Session() : state_->session;
}
bool Lock::held() const {
  return internal::held(state_);
}
std::stop_token Lock::stop_token() const {
  return internal::stop_token_of(state_);
}
Status Lock::release() {
  return internal::call(internal::engine_of(state_), op::Release{state_});
}

Leadership::Leadership(std::shared_ptr<internal::HoldState> state) : state_(std::move(state)) {}
Leadership& Leadership::operator=(Leadership&& other) noexcept = default;
Leadership::~Leadership() = default;
const std::string& Leadership::election() const {
  return internal::name_of(state_);
}
LockToken Leadership::token() const {
  return internal::token_of(state_);
}
Guard Leadership::guard() const {
  return internal::guard_of(state_);
}
Session Leadership::session() const {
  return state_ == nullptr ? Session() : state_->session;
}
bool Leadership::held() const {
  return internal::held(state_);
}
std::stop_token Leadership::stop_token() const {
  return internal::stop_token_of(state_);
}
Status Leadership::proclaim(std::string value) {
  return internal::call(internal::engine_of(state_), op::Proclaim{state_, std::move(value)});
}
Status Leadership::resign() {
  return internal::call(internal::engine_of(state_), op::Release{state_});
}

std::uint32_t Shard::number() const {
  return state_ == nullptr ? 0 : state_->number;
}
LockToken Shard::token() const {
  return internal::token_of(state_);
}
Guard Shard::guard() const {
  if (state_ == nullptr) return internal::guard_of(nullptr);
  const internal::LiveLock& live = *state_->live;
  return {live.lock, live.gone.load() ? Guard::kInvalidToken : live.token, number()};
}
Session Shard::session() const {
  if (state_ == nullptr) return {};
  return internal::Access::session(
      std::make_shared<internal::SessionState>(state_->engine, state_->live->session));
}
bool Shard::held() const {
  return internal::held(state_);
}
std::stop_token Shard::stop_token() const {
  return internal::stop_token_of(state_);
}
milliseconds Shard::report_failure(std::string_view reason) const {
  if (state_ == nullptr) return {};
  const milliseconds pause =
      state_->failures->add(reason, state_->engine->now(), state_->engine->random());
  state_->wake_worker();
  return pause;
}

// ------------------------------------------------------------------------------------------------

Watcher::Watcher(std::shared_ptr<internal::WatchState> state) : state_(std::move(state)) {}
Watcher& Watcher::operator=(Watcher&& other) noexcept = default;
Watcher::~Watcher() = default;
Result<WatchUpdate> Watcher::next(std::optional<milliseconds> timeout) {
  return internal::call(internal::engine_of(state_), op::WatchNext{state_, timeout});
}
void Watcher::cancel() {
  if (state_ != nullptr) state_->cancel();
}

ElectionObserver::ElectionObserver(std::shared_ptr<internal::ObserverState> state)
    : state_(std::move(state)) {}
ElectionObserver& ElectionObserver::operator=(ElectionObserver&& other) noexcept = default;
ElectionObserver::~ElectionObserver() = default;
Result<std::optional<LeaderInfo>> ElectionObserver::next(std::optional<milliseconds> timeout) {
  return internal::call(internal::engine_of(state_), op::ObserverNext{state_, timeout});
}
void ElectionObserver::cancel() {
  if (state_ != nullptr) state_->watcher.cancel();
}

}  // namespace coord
