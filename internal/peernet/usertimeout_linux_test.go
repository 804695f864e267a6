package peernet

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The system gives the other side more time while much is on its way, and the usual time behind it.
func TestPatientWithTheSystem(t *testing.T) {
	l, err := System().Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	const much = 4 << 20
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		for _, n := range []int64{much, 1} {
			if _, err := io.CopyN(io.Discard, c, n); err != nil {
				return
			}
			if _, err := c.Write([]byte{1}); err != nil {
				return
			}
		}
	}()
	raw, err := System().Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	c := Patient(raw, 10*time.Second)
	for i, want := range []time.Duration{10 * time.Second, tcpUserTimeout} {
		size := 1
		if i == 0 {
			size = much
		}
		if _, err := c.Write(make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if got := userTimeout(t, raw); got != want {
			t.Errorf("behind answer %d it waits for %v, want %v", i, got, want)
		}
	}
}

func userTimeout(t *testing.T, c net.Conn) time.Duration {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var ms int
	if e := raw.Control(func(fd uintptr) {
		ms, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	}); e != nil || err != nil {
		t.Fatal(e, err)
	}
	return time.Duration(ms) * time.Millisecond
}
