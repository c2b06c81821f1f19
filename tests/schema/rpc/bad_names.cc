// A getaddrinfo() with problem names, preloaded into coordd and coordctl.
//
// Resolving a name that ends in ".slow" takes longer than any test, and appends a line to the file
// COORD_TEST_LOOK_UPS. A name that ends in ".two" has two addresses: 127.0.0.2, then 127.0.0.1.
// A name that ends in ".late" is unknown at first, then stale, and then 127.0.0.1.
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <string_view>

extern "C" int getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                           addrinfo** found) {
  if (host != nullptr && std::string_view(host).ends_with(".slow")) {
    const int file =
        ::open(std::getenv("COORD_TEST_LOOK_UPS"), O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    ::dprintf(file, "%s\n", host);
    ::close(file);
    ::sleep(600);
    return EAI_AGAIN;
  }
  using Function = decltype(&getaddrinfo);
  static const auto next = reinterpret_cast<Function>(::dlsym(RTLD_NEXT, "getaddrinfo"));
  if (host != nullptr && std::string_view(host).ends_with(".two")) {
    const int error = next("127.0.0.2", service, hints, found);
    return error != 0 ? error : next("127.0.0.1", service, hints, &(*found)->ai_next);
  }
  if (host != nullptr && std::string_view(host).ends_with(".late")) {
    static std::atomic<int> look_ups = 0;
    const int earlier = look_ups++;
    if (earlier == 0) return EAI_NONAME;
    return next(earlier == 1 ? "192.0.2.1" : "127.0.0.1", service, hints, found);
  }
  return next(host, service, hints, found);
}
