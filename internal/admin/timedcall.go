package admin

import (
	"sync"
	"time"
)

// A callback counts as stalled after a number of consecutive short timers has expired. Unlike one
// long timer, these advance only while the process is scheduled, so CPU starvation is not mistaken
// for a stall.
const stallSteps, stallStep = 5, 100 * time.Millisecond

// timedCall wraps a callback that takes the member's locks and may therefore block indefinitely.
// Its methods may be called concurrently.
type timedCall[T any] struct {
	callback func() T

	mu           sync.Mutex
	last         T         // the most recent result; guarded by mu
	at           time.Time // when last was returned, or zero if never; guarded by mu
	late         int       // calls that timed out and are still blocked; guarded by mu
	stalledSince time.Time // when the first blocked call started; guarded by mu
}

// get calls the callback and returns its result. If the call times out, get returns the previous
// result and the duration of the stall. It starts no new calls until the blocked ones return, which
// bounds the number of stuck goroutines.
func (t *timedCall[T]) get() (value T, hangs time.Duration) {
	t.mu.Lock()
	if t.late > 0 {
		defer t.mu.Unlock()
		return t.last, time.Since(t.stalledSince)
	}
	t.mu.Unlock()
	q := &pendingCall{started: time.Now(), done: make(chan struct{})}
	// This goroutine is not joined, because the callback may never return.
	go func() {
		value := t.callback()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.last, t.at = value, time.Now()
		if q.late {
			t.late--
		}
		close(q.done)
	}()
	q.wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-q.done:
		return t.last, 0
	default:
	}
	q.late = true
	if t.late == 0 {
		t.stalledSince = q.started
	}
	t.late++
	return t.last, time.Since(q.started)
}

// lastResultTime returns when the callback last returned, or the zero time if it never has.
func (t *timedCall[T]) lastResultTime() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.at
}

// pendingCall is one invocation of a timedCall's callback.
type pendingCall struct {
	started time.Time
	done    chan struct{} // closed when the callback returns
	late    bool          // the caller has timed out; guarded by timedCall.mu
}

func (q *pendingCall) wait() {
	for range stallSteps {
		select {
		case <-q.done:
			return
		case <-time.After(stallStep):
		}
	}
}
