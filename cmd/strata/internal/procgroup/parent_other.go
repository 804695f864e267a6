//go:build unix && !linux

package procgroup

import "syscall"

// killWithParent does nothing, so the command depends on the watchdog.
func killWithParent(*syscall.SysProcAttr) {}
