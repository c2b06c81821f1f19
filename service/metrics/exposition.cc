#include "service/metrics/exposition.h"

#include <fmt/format.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>

#include "raft/base/check.h"

namespace coord::service::metrics {

namespace {

// The length of the printable UTF-8 character that `text` starts with, or zero (RFC 3629 §4).
std::size_t character_length(std::string_view text) {
  const auto is_in = [text](std::size_t at, unsigned low, unsigned high) {
    if (at >= text.size()) return false;
    const auto byte = static_cast<unsigned char>(text[at]);
    return byte >= low && byte <= high;
  };
  if (is_in(0, ' ', '~')) return 1;
  if (!is_in(0, 0xc2, 0xf4)) return 0;
  const auto lead = static_cast<unsigned char>(text[0]);
  const std::size_t length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  // Exclude overlong forms, surrogates, and code points beyond U+10FFFF.
  const unsigned low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
  const unsigned high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
  if (!is_in(1, low, high)) return 0;
  for (std::size_t at = 2; at < length; ++at) {
    if (!is_in(at, 0x80, 0xbf)) return 0;
  }
  return length;
}

// The serializer escapes quotes and backslashes, but copies invalid UTF-8 unchanged.
std::string label_text(std::string_view bytes) {
  std::string text;
  while (!bytes.empty()) {
    // A literal "\x" must not look like an escaped byte.
    const std::size_t length = bytes.starts_with("\\x") ? 0 : character_length(bytes);
    if (length == 0) {
      fmt::format_to(std::back_inserter(text), "\\x{:02x}", static_cast<unsigned char>(bytes[0]));
    }
    text += bytes.substr(0, length);
    bytes.remove_prefix(std::max<std::size_t>(length, 1));
  }
  return text;
}

}  // namespace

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
    sample.label.push_back({.name = std::string(label.name), .value = label_text(label.value)});
  }
  return sample;
}

}  // namespace coord::service::metrics
