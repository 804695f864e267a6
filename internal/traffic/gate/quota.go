package gate

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

// Census is a function that a server provides to count its clients' sessions and watches. It counts
// only the clients that match the given predicate. Its cost is linear in the number of clients.
type Census func(of func(*Client) bool) (sessions, watches int)

// Count registers a server's function for counting sessions and watches, so that the limits on
// those include the server's clients. The returned function unregisters it.
func (g *Gate) Count(c Census) (stop func()) {
	matched := &c
	change := func(to func(all []*Census) []*Census) {
		g.mu.Lock()
		defer g.mu.Unlock()
		var all []*Census
		if old := g.servers.Load(); old != nil {
			all = slices.Clone(*old)
		}
		all = to(all)
		g.servers.Store(&all)
	}
	change(func(all []*Census) []*Census { return append(all, matched) })
	return func() {
		change(func(all []*Census) []*Census {
			return slices.DeleteFunc(all, func(c *Census) bool { return c == matched })
		})
	}
}

// census sums the sessions and watches of the matching clients over all registered servers.
func (g *Gate) census(of func(*Client) bool) (sessions, watches int) {
	if all := g.servers.Load(); all != nil {
		for _, c := range *all {
			s, w := (*c)(of)
			sessions, watches = sessions+s, watches+w
		}
	}
	return sessions, watches
}

const (
	// maxCountAge is how long a count of the clients' sessions or watches is cached.
	maxCountAge = 100 * time.Millisecond
	// quotaPollInterval is how often a waiting request rechecks a quota. It is long because
	// thousands of requests may be waiting.
	quotaPollInterval = 250 * time.Millisecond
	// countShare limits the CPU time spent on counting sessions and watches to one part in this
	// many of the elapsed time.
	countShare = 50
)

// quota enforces a limit on the total watches or sessions of the matching clients.
//
// It polls the servers for the actual usage, so they need not report when a watch fires or a
// session ends. Between polls, it assumes that every admitted request added one.
type quota struct {
	limit int
	count func() int

	known   atomic.Int64 // the last count plus the requests completed since then
	pending atomic.Int64 // admitted requests that have not completed yet
	removed atomic.Bool  // the limit was removed, so every request is admitted

	mu          sync.Mutex
	last        time.Time     // time of the last count; guarded by mu
	minInterval time.Duration // minimum interval until the next count; guarded by mu
}

// recount returns the number of watches or sessions in use, and counts them again if the cached
// number is older than the given age. A slow count postpones the next one.
func (s *quota) recount(age time.Duration) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if start := time.Now(); start.Sub(s.last) >= max(age, s.minInterval) {
		s.known.Store(int64(s.count()))
		s.last = time.Now()
		s.minInterval = countShare * s.last.Sub(start)
	}
	return int(s.known.Load())
}

// reserve counts one more watch or session, and reports whether the total is within the limit. A
// [Trial] uses it instead of TryAcquire, because a trial delays nothing: the request runs either
// way.
func (s *quota) reserve() (fits bool) {
	s.recount(maxCountAge)
	if int(s.known.Add(1)) <= s.limit {
		return true
	}
	return s.recount(0) <= s.limit // the cached count includes those that have ended since
}

// TryAcquire implements slotPool.
func (s *quota) TryAcquire(int64) bool {
	s.pending.Add(1)
	full := func() bool { return int(s.known.Load()+s.pending.Load()) > s.limit }
	s.recount(maxCountAge)
	if full() {
		s.recount(0)
	}
	if full() && !s.removed.Load() {
		s.pending.Add(-1)
		return false
	}
	return true
}

// Acquire implements slotPool.
func (s *quota) Acquire(ctx context.Context, n int64) error {
	for !s.TryAcquire(n) {
		if err := retry.Sleep(ctx, quotaPollInterval); err != nil {
			return err
		}
	}
	return nil
}

// Release implements slotPool. It frees no capacity: the completed request's watch or session still
// counts toward the quota, until the next poll of the servers reports the actual usage.
func (s *quota) Release(int64) {
	s.known.Add(1)
	s.pending.Add(-1)
}
