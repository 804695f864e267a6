package window

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
)

// Gate applies a Flow to the requests of one sender. Only one goroutine at a time may call Wait.
// The other methods are safe for concurrent use.
type Gate struct {
	freed notify.Signal // set by Done

	mu              sync.Mutex
	requests, bytes int       // in flight; guarded by mu
	last            time.Time // of the latest Add; guarded by mu
}

// NewGate returns a Gate without requests in flight.
func NewGate() *Gate { return &Gate{freed: notify.NewSignal()} }

// Add records that a request of the given size is being sent.
func (g *Gate) Add(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.requests++
	g.bytes += bytes
	g.last = time.Now()
}

// Done records that a request of the given size has completed or failed.
func (g *Gate) Done(bytes int) {
	g.mu.Lock()
	g.requests--
	g.bytes -= bytes
	g.mu.Unlock()
	g.freed.Set()
}

// InFlight returns the number and the total size of the requests in flight.
func (g *Gate) InFlight() (requests, bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.requests, g.bytes
}

// Delay returns the result of f.Delay for the requests in flight.
func (g *Gate) Delay(f Flow) (d time.Duration, full bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return f.Delay(g.requests, g.bytes, time.Since(g.last))
}

// Wait blocks until the current flow allows another request. It returns false if ctx is canceled or
// the optional channel is closed first.
func (g *Gate) Wait(ctx context.Context, abort <-chan struct{}, flow func() Flow) bool {
	for {
		var due <-chan time.Time
		switch d, full := g.Delay(flow()); {
		case d > 0:
			due = time.After(d)
		case !full:
			return true
		}
		select {
		case <-due:
		case <-g.freed:
		case <-abort:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
