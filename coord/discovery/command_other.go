//go:build !unix

package discovery

import "os/exec"

// These functions do nothing, because process groups exist only on Unix.

func setProcessGroup(*exec.Cmd) {}

func killProcessGroup(int) {}
