package netlisten

import (
	"cmp"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent limits the bytes that each connection of l queues for a peer that does not read.
//
// By default, Linux queues up to 4 MiB, which count against the memory limit of the cgroup. A
// blocked write also continues only after a third of them have been sent, which hides the progress
// of a slow peer. The limit does not apply to bytes in flight, and so does not reduce throughput.
func LimitUnsent(l net.Listener, bytes int) error {
	socket, ok := l.(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) {
		optionErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
	return cmp.Or(err, optionErr)
}
