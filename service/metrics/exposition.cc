#include "service/metrics/exposition.h"

#include <fmt/format.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "raft/base/check.h"
#include "raft/base/printable.h"

namespace coord::service::metrics {

void Exposition::gauge(std::string_view name, std::string_view help, Value value, Labels labels) {
  add(prometheus::MetricType::Gauge, name, help, labels).gauge.value = value.number;
}

void Exposition::counter(std::string_view name, std::string_view help, Value value, Labels labels) {
  add(prometheus::MetricType::Counter, name, help, labels).counter.value = value.number;
}

void Exposition::histogram(std::string_view name, std::string_view help,
                           const DurationHistogram& durations, Labels labels) {
  auto& histogram = add(prometheus::MetricType::Histogram, name, help, labels).histogram;
  histogram.sample_count = durations.count;
  histogram.sample_sum = durations.sum.count();
  // The serializer adds the bucket "+Inf".
  std::uint64_t cumulative = 0;
  for (std::size_t i = 0; i < DurationHistogram::kBoundsUs.size(); ++i) {
    cumulative += durations.buckets[i];
    const Value bound = microseconds(DurationHistogram::kBoundsUs[i]);
    histogram.bucket.push_back({.cumulative_count = cumulative, .upper_bound = bound.number});
  }
}

std::string Exposition::text() const {
  return prometheus::TextSerializer().Serialize(families_);
}

prometheus::ClientMetric& Exposition::add(prometheus::MetricType type, std::string_view name,
                                          std::string_view help, Labels labels) {
  auto family = std::ranges::find(families_, name, &prometheus::MetricFamily::name);
  if (family == families_.end()) {
    family = families_.insert(
        family, {.name = std::string(name), .help = std::string(help), .type = type, .metric = {}});
  }
  CHECK(family->type == type, "the metric {} has two types", name);
  prometheus::ClientMetric& sample = family->metric.emplace_back();
  for (const Label& label : labels) {
    // The serializer would copy invalid UTF-8 unchanged.
    sample.label.push_back({.name = std::string(label.name), .value = escape(label.value)});
  }
  return sample;
}

}  // namespace coord::service::metrics
