//go:build !linux

package coordtest

import "os/exec"

// Start skips the test before it calls these.

func (s *Server) reservePort() string { return "" }
func killWithParentThread(*exec.Cmd)  {}
