// An LD_PRELOAD library that sums the sizes that the main thread requests from the allocator.
// The sum is the first word of the file ALLOCATED_BYTES. Each call goes on to the program's own
// allocator, so that the blocks lie where they would without this library.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>

#include <cstdlib>
#include <utility>

namespace {

using std::size_t;

// Null in other threads, and during an allocation: it counts once, even if `new` calls malloc().
[[gnu::tls_model("initial-exec")]] thread_local size_t* sum;

[[gnu::constructor]] void map_sum() {
  const int file = open(std::getenv("ALLOCATED_BYTES"), O_RDWR | O_CLOEXEC);
  void* const page = mmap(nullptr, sizeof(size_t), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (page == MAP_FAILED) std::abort();
  sum = static_cast<size_t*>(page);
}

class Allocation final {
 public:
  explicit Allocation(size_t bytes) : sum_(std::exchange(sum, nullptr)) {
    if (sum_ != nullptr) *sum_ += bytes;
  }
  ~Allocation() { sum = sum_; }

 private:
  size_t* sum_;
};

}  // namespace

// Defines the function with the linker's name `symbol`.
#define COUNT(Result, symbol, parameters, arguments, bytes)                                  \
  extern "C" Result symbol parameters {                                                      \
    const Allocation allocation(bytes);                                                      \
    static const auto next = reinterpret_cast<decltype(&symbol)>(dlsym(RTLD_NEXT, #symbol)); \
    return next arguments;                                                                   \
  }

COUNT(void*, malloc, (size_t size), (size), size)
COUNT(void*, calloc, (size_t count, size_t size), (count, size), (count * size))
COUNT(void*, realloc, (void* old, size_t size), (old, size), size)
COUNT(void*, memalign, (size_t align, size_t size), (align, size), size)
COUNT(void*, aligned_alloc, (size_t align, size_t size), (align, size), size)
COUNT(int, posix_memalign, (void** out, size_t align, size_t size), (out, align, size), size)

// Defines `operator new` and `operator new[]` with these further parameters.
#define COUNT_NEW(suffix, parameters, arguments)           \
  COUNT(void*, _Znwm##suffix, parameters, arguments, size) \
  COUNT(void*, _Znam##suffix, parameters, arguments, size)

COUNT_NEW(, (size_t size), (size))
COUNT_NEW(RKSt9nothrow_t, (size_t size, const void* tag), (size, tag))
COUNT_NEW(St11align_val_t, (size_t size, size_t align), (size, align))
COUNT_NEW(St11align_val_tRKSt9nothrow_t, (size_t size, size_t align, const void* tag),
          (size, align, tag))
