package degrade

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/testkit/process"
)

// Disk delays the fsync and fdatasync calls of the processes that it starts.
//
// A dedicated thread installs a seccomp filter on itself and starts the processes, which inherit
// the filter. The kernel suspends each matching call and notifies the Disk, which lets the call
// continue after the delay. Concurrent calls wait concurrently. See seccomp_unotify(2).
type Disk struct {
	listener uintptr     // the descriptor that receives notifications
	onThread chan func() // runs functions on the filtered thread
	closed   atomic.Bool
	workers  sync.WaitGroup

	mu      sync.Mutex
	delay   time.Duration
	share   float64
	changed chan struct{} // closed and replaced by Set
}

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// NewDisk returns a healthy disk. The seed determines which calls Set affects.
func NewDisk(seed uint64) (*Disk, error) {
	d := &Disk{onThread: make(chan func()), changed: make(chan struct{})}
	d.workers.Go(func() {
		runtime.LockOSThread() // A filter is permanent, so the thread exits with the goroutine.
		for f := range d.onThread {
			f()
		}
	})
	if err := d.run(d.installFilter); err != nil {
		close(d.onThread)
		d.workers.Wait()
		return nil, err
	}
	d.workers.Go(func() { d.supervise(rand.New(rand.NewPCG(1, seed))) })
	return d, nil
}

// Start is like process.Start, for a process that uses the disk.
func (d *Disk) Start(cmd *exec.Cmd, opts process.Options) (p *process.Process, err error) {
	err = d.run(func() (err error) {
		p, err = process.Start(cmd, opts)
		return err
	})
	return p, err
}

// Set delays a share of future calls, between 0 and 1, and releases the calls that are waiting.
func (d *Disk) Set(delay time.Duration, share float64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.delay, d.share, d.changed = delay, share, make(chan struct{})
}

// Close releases the disk. The caller must stop its processes first.
func (d *Disk) Close() error {
	d.Set(0, 0)
	d.closed.Store(true)
	close(d.onThread)
	d.workers.Wait()
	return unix.Close(int(d.listener))
}

func (d *Disk) run(f func() error) error {
	result := make(chan error)
	d.onThread <- func() { result <- f() }
	return <-result
}

func (d *Disk) installFilter() error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// As with a real disk, only a fatal signal interrupts a waiting call.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("intercept fsync with seccomp (requires root and Linux 5.19): %w", errno)
	}
	d.listener = fd
	return nil
}

func (d *Disk) supervise(random *rand.Rand) {
	for !d.closed.Load() {
		fds := []unix.PollFd{{Fd: int32(d.listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, 500); err != nil || fds[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var call notification
		if !d.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			continue
		}
		d.mu.Lock()
		delay, share, changed := d.delay, d.share, d.changed
		d.mu.Unlock()
		delayed := share > 0 && random.Float64() < share
		d.workers.Go(func() {
			if delayed {
				select {
				case <-time.After(delay):
				case <-changed:
				}
			}
			resume := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			d.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&resume))
		})
	}
}

// ioctl reports whether the request succeeded. It fails if a signal canceled the suspended call.
func (d *Disk) ioctl(request uintptr, argument unsafe.Pointer) bool {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, d.listener, request, uintptr(argument))
		if errno != unix.EINTR {
			return errno == 0
		}
	}
}
