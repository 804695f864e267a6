package peernet

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// throttledConn takes the given time for each kilobyte that it writes.
type throttledConn struct {
	net.Conn
	perKB  time.Duration
	closed context.Context
}

func (c throttledConn) Write(b []byte) (n int, err error) {
	for len(b) > 0 && err == nil {
		select {
		case <-time.After(c.perKB):
		case <-c.closed.Done():
			return n, net.ErrClosed
		}
		var k int
		k, err = c.Conn.Write(b[:min(len(b), 1000)])
		b, n = b[k:], n+k
	}
	return n, err
}

func TestStalledForIgnoresSlowUpload(t *testing.T) {
	for perKB, want := range map[time.Duration]bool{time.Second / 10: false, time.Hour: true} {
		faketime.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			l := &listener{streams: make(chan net.Conn, 1), done: make(chan struct{})}
			l.streams <- far
			s := Serve(l, nil, nil)
			defer s.Close()
			ctx, cancel := context.WithCancel(t.Context())
			c := NewClient(func(context.Context) (net.Conn, error) {
				return throttledConn{near, perKB, ctx}, nil
			})
			defer c.Close()
			defer cancel()
			if d := c.StalledFor(); d != 0 {
				t.Errorf("StalledFor of an idle client = %v, want 0", d)
			}
			c.Go(1, make([]byte, 500_000), func([]byte, error) {})
			for range 40 {
				c.StalledFor()
				time.Sleep(time.Second)
			}
			if d := c.StalledFor(); (d > 2*time.Second) != want {
				t.Errorf("at %v per kB, StalledFor = %v, want a stall: %v", perKB, d, want)
			}
		})
	}
}

func TestCloseInterruptsCallThatWaitsForFullQueue(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		near, far := net.Pipe() // far is never read
		defer far.Close()
		c := NewClient(func(context.Context) (net.Conn, error) { return near, nil })
		results := make(chan error, 3)
		for _, size := range []int{1, maxUnsent, 1} { // being written, queued, and blocked
			go c.Go(1, make([]byte, size), func(_ []byte, err error) { results <- err })
			synctest.Wait()
		}

		c.Close()
		for range cap(results) {
			if err := <-results; err == nil {
				t.Error("a call succeeded, want an error")
			}
		}
	})
}
