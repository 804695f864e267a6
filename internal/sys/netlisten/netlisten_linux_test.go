package netlisten

import (
	"net"
	"syscall"
	"testing"
)

func TestListenerDoesNotUseMPTCP(t *testing.T) {
	l, err := TCP("--listen", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var protocol int
	raw.Control(func(fd uintptr) {
		protocol, err = syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_PROTOCOL)
	})
	if err != nil || protocol != syscall.IPPROTO_TCP {
		t.Errorf("SO_PROTOCOL = %d, %v, want %d (TCP)", protocol, err, syscall.IPPROTO_TCP)
	}
}
