// Package cleanup deletes the ephemeral znodes that a recipe no longer needs, independently of the
// caller's context.
//
// A session outlives most outages, so a znode that a canceled or failed call leaves in it would
// block a lock, or advertise a stopped instance, indefinitely. Each deletion is therefore a [Task]
// of the session. It is retried until it has a definite result or the session ends, which deletes
// the znodes anyway. The caller's context limits only how long the caller waits for it.
//
// A pending task must not delete a later znode with the same path. Recipes that reuse paths call
// [Await] before they create one.
package cleanup

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
)

// Session is a *session.Session. Its context must derive from [NewContext].
type Session interface {
	Context() context.Context
	Go(func(context.Context))
}

// pending holds a session's latest unfinished task for each path.
type pending struct {
	mu     sync.Mutex
	byPath map[string]*Task
	// releases holds the start times of the unfinished tasks that delete a lock's znodes.
	releases map[*Task]time.Time
}

type pendingKey struct{}

// NewContext returns the root context for a session, which carries its tasks.
func NewContext() context.Context {
	return context.WithValue(context.Background(), pendingKey{},
		&pending{byPath: make(map[string]*Task), releases: make(map[*Task]time.Time)})
}

func pendingOf(s Session) *pending { return s.Context().Value(pendingKey{}).(*pending) }

// Task is one deletion. Its methods are safe for concurrent use.
type Task struct {
	session context.Context
	done    chan struct{}
	err     error // set before done is closed

	failures retry.Monitor
}

// Start calls remove in the background, and again after each transient error. Tasks for the same
// path run in order.
func Start(s Session, path string, remove func(context.Context) error) *Task {
	return start(s, path, remove, false)
}

// StartRelease is like [Start] for the znodes of a lock request, which block other contenders. The
// session ends itself if its writes stall while such a task is pending; see [ReleasePendingFor].
func StartRelease(s Session, path string, remove func(context.Context) error) *Task {
	return start(s, path, remove, true)
}

// ReleasePendingFor returns the age of the session's oldest unfinished [StartRelease] task, or 0.
func ReleasePendingFor(s Session) (age time.Duration) {
	p := pendingOf(s)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, started := range p.releases {
		age = max(age, time.Since(started))
	}
	return age
}

func start(s Session, path string, remove func(context.Context) error, release bool) *Task {
	p, t := pendingOf(s), &Task{session: s.Context(), done: make(chan struct{})}
	p.mu.Lock()
	previous := p.byPath[path]
	p.byPath[path] = t
	if release {
		p.releases[t] = time.Now()
	}
	p.mu.Unlock()
	s.Go(func(ctx context.Context) {
		defer close(t.done)
		if previous != nil {
			_ = previous.Wait(ctx) // its result belongs to its own caller
		}
		ctx = t.failures.Attach(ctx)
		t.err = retry.Do(ctx, retry.InSession, func() error { return remove(ctx) })
		if t.err != nil && ctx.Err() != nil {
			t.err = context.Cause(ctx)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.releases, t)
		if p.byPath[path] == t {
			delete(p.byPath, path)
		}
	})
	return t
}

// Wait returns the task's result, or the reason why the session has ended. If ctx is done first, it
// returns tiers.ErrUnknownOutcome, and the task continues.
func (t *Task) Wait(ctx context.Context) error {
	select {
	case <-t.done:
	case <-t.session.Done():
	case <-ctx.Done():
	}
	switch {
	case t.finished():
		return t.err
	case t.session.Err() != nil:
		return context.Cause(t.session)
	}
	return t.failures.Unfinished(ctx)
}

// Failed reports whether the task has ended with an error.
func (t *Task) Failed() bool { return t.finished() && t.err != nil }

func (t *Task) finished() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// Await waits for the tasks that the session has started for path. It fails only if ctx is done.
func Await(ctx context.Context, s Session, path string) error {
	p := pendingOf(s)
	p.mu.Lock()
	t := p.byPath[path]
	p.mu.Unlock()
	if t != nil {
		_ = t.Wait(ctx) // its result belongs to its own caller
	}
	return ctxerr.Of(ctx)
}
