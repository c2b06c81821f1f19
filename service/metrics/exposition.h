// The samples of one scrape, and their text in Prometheus' exposition format 0.0.4.
//
// Samples with the same name form a family, in any order. They must have the same type and help,
// and different labels.
#pragma once

#include <prometheus/metric_family.h>

#include <chrono>
#include <concepts>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/duration_histogram.h"

namespace coord::service::metrics {

// The value may hold any bytes. Control characters and invalid UTF-8, which would make Prometheus
// reject the whole scrape, are written as \xNN. Different values stay different.
struct Label {
  std::string_view name;
  std::string_view value;
};
using Labels = std::initializer_list<Label>;

// A number, a bool as 0 or 1, or a duration in seconds.
struct Value {
  template <std::convertible_to<double> Number>
  Value(Number value) : number(static_cast<double>(value)) {}
  template <class Rep, class Period>
  Value(std::chrono::duration<Rep, Period> duration)
      : number(std::chrono::duration<double>(duration).count()) {}

  double number;
};

class Exposition final {
 public:
  void gauge(std::string_view name, std::string_view help, Value value, Labels labels = {});
  void counter(std::string_view name, std::string_view help, Value value, Labels labels = {});
  void histogram(std::string_view name, std::string_view help, const DurationHistogram& durations,
                 Labels labels = {});

  // Families are in the order of their first samples.
  std::string text() const;

 private:
  prometheus::ClientMetric& add(prometheus::MetricType type, std::string_view name,
                                std::string_view help, Labels labels);

  std::vector<prometheus::MetricFamily> families_;
};

}  // namespace coord::service::metrics
