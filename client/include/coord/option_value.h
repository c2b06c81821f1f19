// Wrapper for class-type fields of options structs; works around a g++ 12 bug.
//
// g++ 12 makes a bytewise copy of an aggregate created inside a co_await expression, such as
//   co_await client.async_put("a", "1", {.guard = lock.guard()}, asio::use_awaitable),
// and then destroys both the copy and the original, which double-frees a std::string. OptionValue
// stores its own address, so a bytewise copy reads from the original and skips destruction.
#pragma once

#include <concepts>
#include <type_traits>
#include <utility>

namespace coord {

template <class T>
class OptionValue final {
 public:
  OptionValue() : value_(absent()), self_(this) {}
  template <class U>
  requires(std::convertible_to<U, T> && !std::same_as<std::remove_cvref_t<U>, OptionValue>)
      OptionValue(U&& value)
      : value_(std::forward<U>(value)), self_(this) {}
  OptionValue(const OptionValue& other) : value_(other.get()), self_(this) {}
  OptionValue(OptionValue&& other) noexcept : value_(std::move(other.self_->value_)), self_(this) {}
  OptionValue& operator=(OptionValue other) noexcept {
    self_->value_ = std::move(other.value_);
    return *this;
  }
  ~OptionValue() {
    if (self_ == this) value_.~T();
  }

  const T& get() const { return self_->value_; }
  operator const T&() const { return get(); }
  const T* operator->() const { return &get(); }

 private:
  // The value of an option that is not given.
  static T absent() {
    if constexpr (requires { T::none(); }) {
      return T::none();
    } else {
      return T();
    }
  }

  union {
    T value_;
  };
  OptionValue* self_;
};

}  // namespace coord
