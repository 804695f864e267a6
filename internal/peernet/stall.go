package peernet

import (
	"io"
	"sync"
	"time"
)

// progressInterval is the minimum time between two reports that a request is still arriving.
const progressInterval = time.Second

// progressReporter reads a server's connection. While one request arrives in several reads, it
// sends replies that belong to no call, from which the client can tell a slow upload from a stalled
// one. Clients ignore such replies. Only the connection's reader uses it.
type progressReporter struct {
	from io.Reader
	out  *writer

	reads    int       // the number of reads for the current request
	reported time.Time // the time of the latest report
}

// restart records that a request is complete.
func (r *progressReporter) restart() { r.reads = 0 }

func (r *progressReporter) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	r.reads++
	switch {
	case n == 0 || r.reads == 1: // most requests need only one read
	case time.Since(r.reported) >= progressInterval:
		r.reported = time.Now()
		r.out.send(frame{call: oneWayCall, method: replyOK})
	}
	return n, err
}

// stallSample is the state of a Client when StalledFor first found it waiting.
type stallSample struct {
	mu       sync.Mutex // guards the remaining fields
	since    time.Time  // zero if the client was not waiting
	received int64
}

// StalledFor returns for how long the client's latest call has been unanswered while the peer has
// neither sent nor confirmed any bytes. Reconnecting does not end a stall. The time counts from the
// first call of StalledFor that observed it, so that RPCs need not read the clock.
func (c *Client) StalledFor() time.Duration {
	s := &c.stall
	s.mu.Lock()
	defer s.mu.Unlock()
	switch received := c.Received(); {
	case c.answered.Load() == c.latest.Load():
		s.since = time.Time{}
		return 0
	case s.since.IsZero() || received != s.received:
		s.since, s.received = time.Now(), received
	}
	return time.Since(s.since)
}

// SetForwarder registers the function that returns the client on which this member is forwarding
// writes to the leader, or nil if it is forwarding none.
func (p *Port) SetForwarder(current func() *Client) { p.forwarder.Store(&current) }

// ForwardingStalledFor returns [Client.StalledFor] of the client that is forwarding writes, or 0.
func (p *Port) ForwardingStalledFor() time.Duration {
	if current := p.forwarder.Load(); current != nil {
		if c := (*current)(); c != nil {
			return c.StalledFor()
		}
	}
	return 0
}
