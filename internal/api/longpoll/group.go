package longpoll

import (
	"context"
	"log/slog"
	"runtime"
	"sync"

	"github.com/strata-coord/strata/internal/panics"
)

// Groups lets requests with equal keys share one wait and one read, whose result has type V. A key
// must cover everything on which the result depends. The zero value is ready to use.
//
// The first request starts a group, whose goroutine waits on behalf of all its members. Further
// requests join it until that wait and the read of the key's previous group have ended. Only then
// does the read begin, so it is never older than a member's arrival or the change that woke it, and
// the slower a read is, the more requests share the next one. Each member sends the result itself,
// so a slow client delays no other. The work is canceled only when the last member leaves, which
// waits for the goroutine.
type Groups[K comparable, V any] struct {
	mu     sync.Mutex
	latest map[K]*group[V] // guarded by mu
}

// Work is the work of a group. Its contexts have the values of the first member's.
type Work[V any] struct {
	// Wait, if not nil, blocks until the result is due.
	Wait func(context.Context) error
	// Read, if not nil, returns the result for the given number of members, unless Wait has failed.
	Read func(ctx context.Context, members int) (V, error)
}

type group[V any] struct {
	members int  // guarded by Groups.mu
	sealed  bool // no further request may join; guarded by Groups.mu
	cancel  context.CancelFunc
	done    chan struct{} // closed when result and err are set
	result  V
	err     error
}

// Do joins the group for key, or starts one with work, and returns its result. It fails with the
// cause of ctx if that is done first.
func (s *Groups[K, V]) Do(ctx context.Context, key K, work Work[V]) (V, error) {
	g := s.join(ctx, key, work)
	defer s.leave(g)
	select {
	case <-g.done:
		return g.result, g.err
	case <-ctx.Done():
		var none V
		return none, context.Cause(ctx)
	}
}

func (s *Groups[K, V]) join(ctx context.Context, key K, work Work[V]) *group[V] {
	s.mu.Lock()
	defer s.mu.Unlock()
	var previous <-chan struct{}
	if g := s.latest[key]; g != nil {
		if !g.sealed {
			g.members++
			return g
		}
		previous = g.done
	}

	g := &group[V]{members: 1, done: make(chan struct{})}
	ctx, g.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if s.latest == nil {
		s.latest = make(map[K]*group[V])
	}
	s.latest[key] = g
	go func() {
		defer s.finish(key, g)
		// In a request's own goroutine, net/http would contain and log a panic of Config.Node.
		defer panics.NewGuard("the read of a long poll", slog.Default()).Recover(&g.err)
		g.result, g.err = s.run(ctx, g, previous, work)
	}()
	return g
}

// run does the work of g. previous is closed when the previous group is done, or is nil.
func (s *Groups[K, V]) run(
	ctx context.Context, g *group[V], previous <-chan struct{}, work Work[V],
) (none V, _ error) {
	if work.Wait != nil {
		if err := work.Wait(ctx); err != nil {
			return none, err
		}
	}
	if work.Read == nil {
		return none, nil
	}
	if previous != nil {
		select {
		case <-previous:
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	runtime.Gosched() // on a busy server, this lets the requests that have already arrived join

	s.mu.Lock()
	g.sealed = true
	members := g.members
	s.mu.Unlock()
	return work.Read(ctx, members)
}

func (s *Groups[K, V]) finish(key K, g *group[V]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest[key] == g {
		delete(s.latest, key)
	}
	close(g.done)
}

func (s *Groups[K, V]) leave(g *group[V]) {
	s.mu.Lock()
	g.members--
	last := g.members == 0
	g.sealed = g.sealed || last
	s.mu.Unlock()
	if last {
		g.cancel()
		<-g.done
	}
}
