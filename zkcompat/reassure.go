package zkcompat

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/lifesigns"
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// A client whose requests wait can't show that it lives: its heartbeats are behind them, in the
// socket. What is read there later may be from before the client vanished. So while it waits, and
// until there is a sign of life, its session is renewed only if its machine sends or acknowledges
// something.

// attachment is the session of a connection, c below.
type attachment struct {
	tiers.Lease
	xids requestid.Sequence // owned by the reader
	// waited: the reader has waited for something else than the client, of which there was no sign
	// since.
	waited atomic.Bool
	heard  atomic.Uint32 // what signsOf said last
	shown  atomic.Int64  // the latest zxid that was sent to the client
	// guard is nil if the session was opened on this connection and has not tried to create an
	// ephemeral znode in the replicated tree.
	guard atomic.Pointer[leaseGuard]
}

// touch renews the session for a request that is read. arrived: it is the first one of those that
// have arrived together.
func (l *attachment) touch(c *conn, arrived bool) {
	if l.waited.Load() {
		if !l.lives(c) {
			return
		}
		l.waited.Store(false)
	} else if !arrived {
		return
	}
	c.srv.cfg.Sessions.Touch(l.ID)
}

// lives reports whether the connection is open and the client's machine was heard of since the last
// call. It is true where the system can't tell.
func (l *attachment) lives(c *conn) bool {
	n, open := c.srv.signs(c)
	return open && (n == 0 || l.heard.Swap(n) != n)
}

// signsOf is [lifesigns.Count] for c's client. The reader calls it, or who keeps the reader from
// closing the connection.
func signsOf(c *conn) (bytes uint32, open bool) {
	if c.stream == nil {
		return lifesigns.Count(uintptr(c.event.fd))
	}
	open = true
	if c.stream.raw != nil {
		// it fails only on a closed connection, whose reader ends
		_ = c.stream.raw.Control(func(fd uintptr) { bytes, open = lifesigns.Count(fd) })
	}
	return bytes, open
}

const (
	// looks is how often in its session's timeout it is seen whether a client that waits still
	// lives. So a session may outlive its client by a tenth more than its timeout.
	looks = 10
	// looksPerPing is how many of them there are for each answer that the client is sent.
	looksPerPing = 3
)

// reassured keeps the client and its session while the server makes it wait, until stop is called.
// The client gets the answer to a heartbeat again and again, which clients accept at any time. They
// give up a server that is silent for two thirds of the session's timeout; when the wait begins,
// that may have been so for a third. The reader calls it before it waits for anything but the
// client.
func reassured(c *conn) (stop func()) {
	l := c.lease.Load()
	if l == nil {
		return func() {}
	}
	var mu sync.Mutex
	var t *time.Timer // nil: it is over. Guarded by mu
	n := 0            // looks; guarded by mu
	mu.Lock()
	defer mu.Unlock()
	t = time.AfterFunc(l.Timeout/looks, func() {
		mu.Lock()
		defer mu.Unlock()
		if t == nil || c.event.hungUp.Load() {
			return
		}
		if l.lives(c) {
			c.srv.cfg.Sessions.Touch(l.ID)
		}
		// A guarded client must acknowledge something before its output is held, or it may have no
		// way left to renew its lease.
		if n++; n%looksPerPing == 0 || !l.guard.Load().deadline().IsZero() {
			c.out.reassure()
		}
		t.Reset(l.Timeout / looks)
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		t.Stop()
		t = nil
	}
}

// reassure sends the answer to a heartbeat, unless there is one to be sent. The reader must not be
// about to send: see unattended.
func (o *output) reassure() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead == nil && len(o.pings) == 0 {
		o.pings = append(o.pings, o.sent)
		o.unattended()
	}
}
