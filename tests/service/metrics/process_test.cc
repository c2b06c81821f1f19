#include "service/metrics/process.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <ctime>
#include <string>
#include <vector>

namespace coord::service::metrics {
namespace {

double process_metric(const std::string& name) {
  Exposition out;
  add_process_metrics(out);
  const std::string text = out.text();
  const std::size_t at = text.find("\n" + name + " ");
  return at == std::string::npos ? -1 : std::stod(text.substr(at + name.size() + 2));
}

TEST(ProcessMetrics, OpenDescriptors_FollowOpenAndClose) {
  const double before = process_metric("process_open_fds");
  std::vector<int> opened(200);
  for (int& descriptor : opened) descriptor = ::open("/dev/null", O_RDONLY | O_CLOEXEC);
  EXPECT_EQ(process_metric("process_open_fds"), before + 200);
  for (const int descriptor : opened) ::close(descriptor);
  EXPECT_EQ(process_metric("process_open_fds"), before);
  EXPECT_GT(process_metric("process_max_fds"), before + 200);
}

TEST(ProcessMetrics, AreInSecondsAndBytes) {
  EXPECT_NEAR(process_metric("process_start_time_seconds"), static_cast<double>(std::time(nullptr)),
              600);
  EXPECT_NEAR(process_metric("process_cpu_seconds_total"),
              static_cast<double>(std::clock()) / CLOCKS_PER_SEC, 0.5);
  EXPECT_GT(process_metric("process_resident_memory_bytes"), 1e6);
  EXPECT_GT(process_metric("process_virtual_memory_bytes"),
            process_metric("process_resident_memory_bytes"));
}

}  // namespace
}  // namespace coord::service::metrics
