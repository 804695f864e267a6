package procgroup

import "syscall"

// killWithParent makes the kernel kill the command when this process dies, even if the watchdog has
// been killed too or is not yet armed. It does not affect the command's children.
func killWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
