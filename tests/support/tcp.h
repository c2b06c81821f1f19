// Raw TCP helpers, and a client that sends arbitrary bytes.
#pragma once

#include <cstddef>
#include <string>

namespace coord::test {

// A socket that listens on a free loopback port. The caller closes it. Throws on failure.
struct Listener {
  int fd = -1;
  int port = 0;
};
Listener listen_on_loopback();
// A blocking connection to a loopback port, or -1.
int connect_to(int port);
// Returns false if the connection is closed or stalled.
bool send_all(int fd, const char* data, std::size_t size);

// A blocking connection to a loopback port. Errors are returned or ignored, never thrown.
class RawConnection {
 public:
  explicit RawConnection(int port);
  ~RawConnection();
  RawConnection(const RawConnection&) = delete;
  RawConnection& operator=(const RawConnection&) = delete;

  bool connected() const { return fd_ >= 0; }
  // Returns false if the connection is closed or stalled.
  bool send(const std::string& bytes);
  // Closes with RST instead of FIN.
  void reset();
  // True if the other side closes the connection within the timeout.
  bool closed_by_peer(int timeout_ms);

 private:
  int fd_ = -1;
};

}  // namespace coord::test
