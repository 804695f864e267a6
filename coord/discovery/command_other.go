//go:build !unix

package discovery

import "os/exec"

// Process groups exist only on Unix.

func setProcessGroup(*exec.Cmd) {}

func killProcessGroup(int) {}
