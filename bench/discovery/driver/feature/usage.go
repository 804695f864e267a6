package feature

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// usage is the CPU time that the measured processes have used since they started.
type usage struct{ servers, client time.Duration }

func (u usage) minus(other usage) usage {
	return usage{u.servers - other.servers, u.client - other.client}
}

func (u usage) times(factor float64) usage {
	return usage{time.Duration(float64(u.servers) * factor), time.Duration(float64(u.client) * factor)}
}

// usage reads the CPU clocks. In a row of commands, the client is the driver's child processes, and
// otherwise the driver. An embedded member therefore counts as the client.
func (t *trial) usage() (u usage, err error) {
	servers, clients := t.PIDs, []int{os.Getpid()}
	if t.row.Interface == Commands {
		exited := rusage(syscall.RUSAGE_CHILDREN)
		u.client = time.Duration(exited.Utime.Nano() + exited.Stime.Nano())
		clients = nil
	}
	switch {
	case t.helper != 0 && t.row.Has(Starts):
		servers = []int{t.helper}
	case t.helper != 0:
		clients = []int{t.helper}
	}
	if err := addCPU(&u.servers, servers); err != nil {
		return u, err
	}
	err = addCPU(&u.client, clients)
	return u, err
}

// addCPU adds the CPU time of the processes to sum. Their clocks count nanoseconds, whereas
// /proc/PID/stat counts ticks of 10 ms.
func addCPU(sum *time.Duration, pids []int) error {
	for _, pid := range pids {
		var now syscall.Timespec
		clock := ^pid<<3 | 2 // as in clock_getcpuclockid(3)
		_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock),
			uintptr(unsafe.Pointer(&now)), 0)
		if errno != 0 {
			return fmt.Errorf("read the CPU time of process %d, which may have exited: %w", pid, errno)
		}
		*sum += time.Duration(now.Nano())
	}
	return nil
}

// wakeUps returns how often the driver's threads have slept.
func wakeUps() int64 { return rusage(syscall.RUSAGE_SELF).Nvcsw }

func rusage(who int) (r syscall.Rusage) {
	_ = syscall.Getrusage(who, &r) // fails only for invalid arguments
	return r
}
