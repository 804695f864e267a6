package zkcompat_test

import (
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// silence has the system drop all that comes to a connection, so that nothing is acknowledged any
// more: as if its machine had lost its power.
func silence(t *testing.T, nc net.Conn) {
	t.Helper()
	raw, err := nc.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	drop := []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K}}
	outer := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: uint16(len(drop)), Filter: &drop[0]})
	})
	if outer != nil || err != nil {
		t.Fatal(outer, err)
	}
}

// The system tells whether a client's machine lives: one that is silent, or has closed the
// connection, does not renew the session by what it has sent before.
func TestSignsOfLife(t *testing.T) {
	longtest.Require(t)
	eachWay(t, func(t *testing.T, way option) {
		w := newWorld(t, way)
		client := func(name string, timeout time.Duration) *raw {
			c := w.dial()
			c.greet(jute.ConnectRequest{Timeout: int32(timeout.Milliseconds())})
			c.own("/" + name)
			return c
		}
		living := client("living", 5*time.Second)
		silent, closed := client("silent", 2*time.Second), client("closed", 2*time.Second)
		release := w.tier.Hold()
		defer release()
		for _, c := range []*raw{living, silent, closed} {
			c.bytes(writes("/", 1100, 1))
		}
		silence(t, silent.nc)
		closed.nc.Close()
		until := func(c *raw) time.Time {
			return w.sessions.SafeUntil(tiers.SessionID(c.SessionID))
		}
		w.until(func() bool { return until(silent).IsZero() && until(closed).IsZero() })
		renewed := until(living)
		w.until(func() bool { return until(living).After(renewed) })
	})
}
