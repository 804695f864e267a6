//go:build !unix

package migratecmd

import (
	"os"
	"os/exec"
)

func setProcessGroup(*exec.Cmd) {}

func killGroup(leader *os.Process) error { return leader.Kill() }

func groupExists(*os.Process) bool { return false }
