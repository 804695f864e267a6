// Package rawsock reads and writes non-blocking sockets without notifying the Go scheduler.
//
// The first ordinary system call after an idle period wakes the runtime's monitor thread, which
// then polls until the process is idle again. For a member that handles one small message at a
// time, those wake-ups cost more than the message. A call on a non-blocking socket cannot block,
// so it does not need the monitor.
//
// The optimization applies only to Linux. It is disabled under the race detector, which relies on
// package syscall to order a write before the read that receives it.
package rawsock
