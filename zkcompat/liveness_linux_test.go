package zkcompat_test

import (
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// dropIncoming makes the kernel drop all packets for nc without acknowledging them, as if the
// client's host had lost power.
func dropIncoming(t *testing.T, nc net.Conn) {
	t.Helper()
	rawConn, err := nc.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	drop := []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K}}
	outer := rawConn.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: uint16(len(drop)), Filter: &drop[0]})
	})
	if outer != nil || err != nil {
		t.Fatal(outer, err)
	}
}

// The kernel's TCP statistics show whether a client's host is alive. Queued requests of a client
// that is unreachable or has disconnected do not renew its session.
func TestBacklogRenewsSessionOnlyWhileClientHostIsAlive(t *testing.T) {
	t.Parallel()
	longtest.Require(t)
	forEachIOMode(t, func(t *testing.T, mode option) {
		ts := newTestServer(t, mode)
		client := func(name string, timeout time.Duration) *rawClient {
			c := ts.dial()
			c.handshake(jute.ConnectRequest{Timeout: int32(timeout.Milliseconds())})
			c.createEphemeral("/" + name)
			return c
		}
		alive := client("living", 5*time.Second)
		silent, closed := client("silent", 2*time.Second), client("closed", 2*time.Second)
		release := ts.tier.Hold()
		defer release()
		for _, c := range []*rawClient{alive, silent, closed} {
			c.write(setDataFrames("/", 1100, 1))
		}
		dropIncoming(t, silent.nc)
		closed.nc.Close()
		safeUntil := func(c *rawClient) time.Time {
			return ts.sessions.SafeUntil(tiers.SessionID(c.SessionID))
		}
		ts.waitFor("the silent and closed sessions expire", func() bool {
			return safeUntil(silent).IsZero() && safeUntil(closed).IsZero()
		})
		renewed := safeUntil(alive)
		ts.waitFor("the live session is renewed", func() bool { return safeUntil(alive).After(renewed) })
	})
}
