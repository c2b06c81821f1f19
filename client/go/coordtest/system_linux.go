package coordtest

import (
	"fmt"
	"os/exec"
	"syscall"
)

// reservePort binds a socket that does not listen. The member can share its port, and the kernel
// gives the port to nobody else, even while the member is stopped.
func (s *Server) reservePort() string {
	const action = "reserving a port"
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	s.check(action, err)
	s.t.Cleanup(func() { syscall.Close(socket) })
	s.check(action, syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	s.check(action, syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	address, err := syscall.Getsockname(socket)
	s.check(action, err)
	return fmt.Sprint("127.0.0.1:", address.(*syscall.SockaddrInet4).Port)
}

func killWithParentThread(member *exec.Cmd) {
	member.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
