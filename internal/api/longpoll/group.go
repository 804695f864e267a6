package longpoll

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/notify"
)

// ErrExpired is the result of a long poll whose wait has ended without a change.
var ErrExpired = errors.New("the long poll has expired")

// Groups lets long polls with equal keys share one wait and one read, whose result has type V. A
// key must cover everything on which the response depends. The zero value is ready to use.
//
// The first poll starts a [Group], whose goroutine waits on behalf of all its members. Further polls
// join it until that wait ends. Only then does the read begin, so it is never older than a member's
// arrival or the change that woke it. Each member sends the result itself, so a slow client delays
// no other. The work is canceled only when the last member leaves, which waits for the goroutine.
type Groups[K comparable, V any] struct {
	mu   sync.Mutex
	open map[K]*flight[V] // the groups that can be joined; guarded by mu
}

// Work is the work of a group. Its contexts have the values of the first member's.
type Work[V any] struct {
	// Wait blocks until the response is due.
	Wait func(context.Context, *Group) error
	// Read, if not nil, prepares the response. It is skipped if there is only one member.
	Read func(context.Context) V
}

// Group is the view that [Work.Wait] has of its members.
type Group struct {
	// Joined is set if a poll has joined since the last check began.
	Joined notify.Signal

	joins   atomic.Int64  // the number of polls that have joined
	covered int64         // joins when the last check began
	checked chan struct{} // closed when the first check has ended
}

// Check calls check, which compares the members' index with the current state. A member expires
// only after the first check, and accepts an error only from one that began after its arrival.
func (g *Group) Check(check func() error) error {
	first := g.covered == 0
	select {
	case <-g.Joined:
	default:
	}
	g.covered = g.joins.Load()
	err := check()
	if first && err == nil {
		close(g.checked)
	}
	return err
}

// flight is a running group.
type flight[V any] struct {
	Group
	members int // guarded by Groups.mu
	cancel  context.CancelFunc
	done    chan struct{} // closed when result and err are set
	result  V
	err     error
}

// Do joins the group for key, or starts one with work, and returns its result. That is the zero
// value if Read was skipped. Do fails with [ErrExpired] if expired is closed first, and with the
// cause of ctx if that is done first. expired must be nil unless Wait calls [Group.Check].
func (s *Groups[K, V]) Do(
	ctx context.Context, key K, expired <-chan struct{}, work Work[V],
) (V, error) {
	var none V
	for retried := false; ; retried = true {
		f, position := s.join(ctx, key, work)
		err := f.await(ctx, expired)
		s.leave(key, f)
		if err != nil {
			return none, err
		}
		// All checks of the next group begin after this poll's arrival, so one retry is enough.
		if f.err == nil || position <= f.covered || retried {
			return f.result, f.err
		}
	}
}

// IsWaiting reports whether the group for key has members that wait.
func (s *Groups[K, V]) IsWaiting(key K) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[key] != nil
}

func (s *Groups[K, V]) join(ctx context.Context, key K, work Work[V]) (_ *flight[V], position int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.open[key]; f != nil {
		defer f.Joined.Set() // after joins is incremented, so that the next check covers this poll
		f.members++
		return f, f.joins.Add(1)
	}

	f := &flight[V]{members: 1, done: make(chan struct{})}
	f.Joined, f.checked = notify.NewSignal(), make(chan struct{})
	f.joins.Store(1)
	ctx, f.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if s.open == nil {
		s.open = make(map[K]*flight[V])
	}
	s.open[key] = f
	go s.run(ctx, key, f, work)
	return f, 1
}

func (s *Groups[K, V]) run(ctx context.Context, key K, f *flight[V], work Work[V]) {
	defer close(f.done)
	f.err = work.Wait(ctx, &f.Group)

	s.mu.Lock()
	s.seal(key, f)
	shared := f.members > 1
	s.mu.Unlock()
	if f.err == nil && shared && work.Read != nil {
		f.result = work.Read(ctx)
	}
}

// await returns nil once the group is done.
func (f *flight[V]) await(ctx context.Context, expired <-chan struct{}) error {
	var checked chan struct{} // nil until the poll has expired
	for {
		select {
		case <-f.done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-expired:
			expired = nil
			checked = f.checked
		case <-checked:
			return ErrExpired
		}
	}
}

func (s *Groups[K, V]) leave(key K, f *flight[V]) {
	s.mu.Lock()
	f.members--
	last := f.members == 0
	if last {
		s.seal(key, f)
	}
	s.mu.Unlock()
	if last {
		f.cancel()
		<-f.done
	}
}

// seal prevents further polls from joining f. The caller must hold s.mu.
func (s *Groups[K, V]) seal(key K, f *flight[V]) {
	if s.open[key] == f {
		delete(s.open, key)
	}
}
