#include "tests/sim/run.h"

#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <memory>
#include <numeric>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "tests/sim/world.h"

namespace coord::sim {

namespace {
const Trace* current_trace = nullptr;
}

void set_current_trace(const Trace* trace) {
  current_trace = trace;
}

void print_current_trace() {
  if (current_trace == nullptr) return;
  for (const std::string& line : current_trace->lines()) {
    std::fprintf(stderr, "%s\n", line.c_str());
  }
}

RunResult run(const Plan& plan, std::size_t trace_lines) {
  RunResult result;
  World world(plan, trace_lines);
  set_current_trace(&world.stage().trace);
  try {
    world.run();
  } catch (const Violation& violation) {
    result.violation = violation.what();
  }
  const Stage& stage = world.stage();
  set_current_trace(nullptr);
  result.trace_hash = stage.trace.hash();
  result.events = stage.events;
  result.coverage = stage.coverage;
  result.troubles = stage.troubles;
  result.operations = stage.operations;
  result.ended_at = stage.now.time_since_epoch();
  result.trace.assign(stage.trace.lines().begin(), stage.trace.lines().end());
  return result;
}

namespace {

// --- Serialization of a result; both ends are this program ---

class ResultWriter {
 public:
  template <class T>
  void number(T value) {
    static_assert(std::is_trivially_copyable_v<T>);
    bytes_.append(reinterpret_cast<const char*>(&value), sizeof(value));
  }
  void text(const std::string& value) {
    number(value.size());
    bytes_ += value;
  }
  const std::string& bytes() const { return bytes_; }

 private:
  std::string bytes_;
};

class ResultReader {
 public:
  explicit ResultReader(const std::string& bytes) : bytes_(bytes) {}
  template <class T>
  T number() {
    T value;
    CHECK_LE(at_ + sizeof(value), bytes_.size());
    std::memcpy(&value, bytes_.data() + at_, sizeof(value));
    at_ += sizeof(value);
    return value;
  }
  std::string text() {
    const auto size = number<std::size_t>();
    CHECK_LE(at_ + size, bytes_.size());
    at_ += size;
    return bytes_.substr(at_ - size, size);
  }

 private:
  const std::string& bytes_;
  std::size_t at_ = 0;
};

std::string pack(const RunResult& result) {
  ResultWriter writer;
  writer.number(result.trace_hash);
  writer.number(result.events);
  writer.number(result.coverage);
  writer.number(result.troubles);
  writer.number(result.operations);
  writer.number(result.ended_at);
  writer.number(result.violation.has_value());
  writer.text(result.violation.value_or(""));
  writer.number(result.trace.size());
  for (const std::string& line : result.trace) writer.text(line);
  return writer.bytes();
}

RunResult unpack(const std::string& bytes) {
  ResultReader reader(bytes);
  RunResult result;
  result.trace_hash = reader.number<std::uint64_t>();
  result.events = reader.number<std::uint64_t>();
  result.coverage = reader.number<Coverage>();
  result.troubles = reader.number<std::uint32_t>();
  result.operations = reader.number<std::uint32_t>();
  result.ended_at = reader.number<Duration>();
  const bool violated = reader.number<bool>();
  std::string violation = reader.text();
  if (violated) result.violation = std::move(violation);
  result.trace.resize(reader.number<std::size_t>());
  for (std::string& line : result.trace) line = reader.text();
  return result;
}

bool write_all(int descriptor, const std::string& bytes) {
  std::size_t done = 0;
  while (done < bytes.size()) {
    const ssize_t count = ::write(descriptor, bytes.data() + done, bytes.size() - done);
    if (count <= 0) return false;
    done += static_cast<std::size_t>(count);
  }
  return true;
}

bool read_exactly(int descriptor, char* target, std::size_t size) {
  while (size > 0) {
    const ssize_t count = ::read(descriptor, target, size);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return false;
    target += count;
    size -= static_cast<std::size_t>(count);
  }
  return true;
}

// A cluster's run takes seconds in a release build, and minutes unoptimized under sanitizers.
#ifdef NDEBUG
constexpr long kProcessorSecondsMax = 100;
#else
constexpr long kProcessorSecondsMax = 600;
#endif

void limit_time() {
  itimerval limit{};
  limit.it_value.tv_sec = kProcessorSecondsMax;
  ::setitimer(ITIMER_VIRTUAL, &limit, nullptr);
}

// --- A child process that runs every jobs-th plan and sends back the results ---

using PlanOf = std::function<Plan(std::uint64_t)>;

class Worker {
 public:
  Worker(std::uint64_t first, std::uint64_t step, std::uint64_t count, const PlanOf& plan_of,
         std::size_t trace_lines, Runner runner)
      : next_(first),
        step_(step),
        count_(count),
        plan_of_(plan_of),
        trace_lines_(trace_lines),
        runner_(runner) {}
  ~Worker() { end(); }
  Worker(const Worker&) = delete;
  Worker& operator=(const Worker&) = delete;

  // The result of its next plan.
  RunResult next() {
    if (child_ == 0) begin();
    RunResult result;
    std::size_t size = 0;
    if (read_exactly(results_, reinterpret_cast<char*>(&size), sizeof(size))) {
      std::string bytes(size, '\0');
      CHECK(read_exactly(results_, bytes.data(), size), "truncated result");
      result = unpack(bytes);
    } else {
      // The child died during a run; its standard error has the reason.
      result.violation = read_stderr();
      end();
    }
    next_ += step_;
    return result;
  }

 private:
  void begin() {
    std::array<int, 2> results{};
    // Not a pipe: the output may be large, and is read only after the child has exited.
    stderr_ = ::memfd_create("stderr", MFD_CLOEXEC);
    CHECK(::pipe(results.data()) == 0 && stderr_ >= 0, "no pipe");
    std::fflush(nullptr);
    child_ = ::fork();
    CHECK_GE(child_, 0);
    if (child_ == 0) {
      ::close(results[0]);
      ::dup2(stderr_, STDERR_FILENO);
      work(results[1]);
    }
    ::close(results[1]);
    results_ = results[0];
  }

  [[noreturn]] void work(int results) {
    // The parent may have exited.
    std::signal(SIGPIPE, SIG_DFL);
    std::signal(SIGABRT, [](int) {
      print_current_trace();
      std::signal(SIGABRT, SIG_DFL);
    });
    std::signal(SIGVTALRM, [](int) {
      constexpr std::string_view kWhy = "the run does not terminate\n";
      (void)!::write(STDERR_FILENO, kWhy.data(), kWhy.size());
      ::_exit(1);
    });
    for (std::uint64_t i = next_; i < count_; i += step_) {
      limit_time();
      const std::string bytes = pack(runner_(plan_of_(i), trace_lines_));
      const std::size_t size = bytes.size();
      const std::string head(reinterpret_cast<const char*>(&size), sizeof(size));
      if (!write_all(results, head + bytes)) break;
    }
    ::_exit(0);
  }

  std::string read_stderr() {
    std::string text;
    std::array<char, 4096> buffer;
    ::lseek(stderr_, 0, SEEK_SET);
    for (ssize_t count; (count = ::read(stderr_, buffer.data(), buffer.size())) > 0;) {
      text.append(buffer.data(), static_cast<std::size_t>(count));
    }
    while (!text.empty() && text.back() == '\n') text.pop_back();
    return text.empty() ? "the process exited without a message" : text;
  }

  void end() {
    if (child_ == 0) return;
    ::close(results_);
    ::close(stderr_);
    ::kill(child_, SIGKILL);
    ::waitpid(child_, nullptr, 0);
    child_ = 0;
  }

  std::uint64_t next_;
  const std::uint64_t step_;
  const std::uint64_t count_;
  const PlanOf& plan_of_;
  const std::size_t trace_lines_;
  const Runner runner_;
  pid_t child_ = 0;
  int results_ = -1;
  int stderr_ = -1;
};

}  // namespace

RunResult run_in_child(const Plan& plan, std::size_t trace_lines, Runner runner) {
  const PlanOf plan_of = [&](std::uint64_t) { return plan; };
  return Worker(0, 1, 1, plan_of, trace_lines, runner).next();
}

void run_many(std::uint64_t count, std::uint64_t jobs, const PlanOf& plan_of,
              const std::function<bool(const Plan&, const RunResult&)>& report, Runner runner) {
  std::vector<std::unique_ptr<Worker>> workers;
  for (std::uint64_t i = 0; i < jobs; ++i) {
    workers.push_back(std::make_unique<Worker>(i, jobs, count, plan_of, 0, runner));
  }
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!report(plan_of(i), workers[i % jobs]->next())) return;
  }
}

namespace {

class Shrinker {
 public:
  Shrinker(Plan plan, const RunIt& run_it, std::uint64_t runs_max)
      : run_it_(run_it), runs_max_(runs_max) {
    best_.plan = std::move(plan);
    best_.result = run_it_(best_.plan);
  }

  Shrunk run() {
    if (!best_.result.violation) return best_;
    // Until a whole round finds nothing more to leave out.
    for (Plan before; before != best_.plan && best_.runs < runs_max_;) {
      before = best_.plan;
      stop_at_the_violation();
      leave_out_faults();
      shrink_numbers();
      shrink_selection(&Plan::troubles, best_.result.troubles);
      shrink_selection(&Plan::operations, best_.result.operations);
    }
    return best_;
  }

 private:
  bool try_it(const Plan& plan) {
    if (plan == best_.plan || best_.runs >= runs_max_) return false;
    ++best_.runs;
    RunResult result = run_it_(plan);
    if (!result.violation) return false;
    best_.plan = plan;
    best_.result = std::move(result);
    return true;
  }

  void stop_at_the_violation() {
    Plan plan = best_.plan;
    plan.with_faults = std::min(plan.with_faults, best_.result.ended_at + Duration(1'000'000));
    try_it(plan);
    // A violation at the end of the run may need less of it.
    for (int i = 0; i < 6; ++i) {
      plan = best_.plan;
      plan.with_faults = plan.with_faults * 2 / 3;
      if (!try_it(plan)) break;
    }
  }

  void leave_out_faults() {
    const Swarm swarm = draw_swarm(best_.plan.seed);
    for (int i = 0; i < static_cast<int>(Fault::kCount); ++i) {
      Plan plan = best_.plan;
      if (!has_fault(swarm, static_cast<Fault>(i))) continue;
      plan.without.insert(static_cast<Fault>(i));
      try_it(plan);
    }
  }

  void shrink_numbers() {
    const Swarm swarm = draw_swarm(best_.plan);
    for (std::uint64_t members = 1; members < swarm.configuration.members().size(); ++members) {
      Plan plan = best_.plan;
      plan.members = members;
      if (try_it(plan)) break;
    }
    for (std::uint64_t clients = 0; clients < swarm.clients; ++clients) {
      Plan plan = best_.plan;
      plan.clients = clients;
      if (try_it(plan)) break;
    }
  }

  // Delta debugging: leaves out ever smaller parts of the list.
  void shrink_selection(Selection Plan::*which, std::uint32_t count) {
    if (!(best_.plan.*which).only) {
      std::vector<std::uint32_t> all(count);
      std::iota(all.begin(), all.end(), 1);
      Plan plan = best_.plan;
      (plan.*which).only = all;
      // The same run, with an explicit list.
      best_.plan = plan;
    }
    std::size_t part = (best_.plan.*which).only->size();
    while (part > 0) {
      bool smaller = false;
      for (std::size_t begin = 0; begin < (best_.plan.*which).only->size();) {
        Plan plan = best_.plan;
        auto& only = *(plan.*which).only;
        const auto first = only.begin() + static_cast<std::ptrdiff_t>(begin);
        only.erase(first, first + static_cast<std::ptrdiff_t>(std::min(part, only.size() - begin)));
        if (try_it(plan)) {
          smaller = true;
        } else {
          begin += part;
        }
      }
      if (!smaller || part == 1) part /= 2;
    }
  }

  const RunIt& run_it_;
  const std::uint64_t runs_max_;
  Shrunk best_;
};

}  // namespace

Shrunk shrink(Plan plan, const RunIt& run_it, std::uint64_t runs_max) {
  return Shrinker(std::move(plan), run_it, runs_max).run();
}

}  // namespace coord::sim
