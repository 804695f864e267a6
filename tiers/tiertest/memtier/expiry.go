package memtier

import (
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// timers holds one expiry timer for each session.
type timers struct {
	expired func(tiers.SessionID) // called in its own goroutine when a session times out
	mu      sync.Mutex
	of      map[tiers.SessionID]*timer // guarded by mu
	closed  bool                       // guarded by mu
	running sync.WaitGroup             // tracks calls of expired and the goroutines started by run
}

type timer struct {
	*time.Timer
	timeout time.Duration
	until   time.Time // the earliest time at which the timer fires
}

// start starts or restarts a session's expiry timer with the given timeout.
func (ts *timers) start(id tiers.SessionID, timeout time.Duration) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.closed {
		return
	}
	if old := ts.of[id]; old != nil {
		old.Stop()
	}
	if ts.of == nil {
		ts.of = make(map[tiers.SessionID]*timer)
	}
	tm := &timer{timeout: timeout, until: time.Now().Add(timeout)}
	tm.Timer = time.AfterFunc(timeout, func() {
		ts.mu.Lock()
		due := !ts.closed && ts.of[id] == tm
		if due {
			delete(ts.of, id)
			ts.running.Add(1)
		}
		ts.mu.Unlock()
		if due {
			defer ts.running.Done()
			ts.expired(id)
		}
	})
	ts.of[id] = tm
}

// run calls f in a new goroutine, which close waits for. After close, it does nothing.
func (ts *timers) run(f func()) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if !ts.closed {
		ts.running.Go(f)
	}
}

// touch restarts the session's expiry timer, if it has one.
func (ts *timers) touch(id tiers.SessionID) {
	ts.mu.Lock()
	tm := ts.of[id]
	ts.mu.Unlock()
	if tm != nil {
		ts.start(id, tm.timeout)
	}
}

// until returns the earliest time at which the session can expire, or zero if it has no timer.
func (ts *timers) until(id tiers.SessionID) time.Time {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if tm := ts.of[id]; tm != nil {
		return tm.until
	}
	return time.Time{}
}

func (ts *timers) stop(id tiers.SessionID) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if tm := ts.of[id]; tm != nil {
		tm.Stop()
		delete(ts.of, id)
	}
}

// close stops all timers and waits for running callbacks.
func (ts *timers) close() {
	ts.mu.Lock()
	ts.closed = true
	for _, tm := range ts.of {
		tm.Stop()
	}
	ts.of = nil
	ts.mu.Unlock()
	ts.running.Wait()
}

// Touch records a heartbeat, which restarts the session's timeout.
func (t *Tier) Touch(id tiers.SessionID) { t.timers.touch(id) }

// OnSessionEnd registers f to be called whenever a session ends. f is called while the tree is
// being modified, so it must not block or call the tier.
func (t *Tier) OnSessionEnd(f func(tiers.SessionID)) {
	t.endMu.Lock()
	t.endings = append(t.endings, f)
	t.endMu.Unlock()
}

func (t *Tier) sessionEnded(id tiers.SessionID) {
	t.timers.stop(id)
	t.endMu.Lock()
	endings := t.endings
	t.endMu.Unlock()
	for _, f := range endings {
		f(id)
	}
}

// expire expires a session, as a cluster's leader would. While the tier is unavailable, it
// postpones the expiry.
func (t *Tier) expire(id tiers.SessionID) {
	t.mu.Lock()
	defer t.unlock()
	info, status := t.tree.Session(id)
	if status != tree.SessionLive || t.closed {
		return
	}
	if t.down != nil {
		t.timers.start(id, info.Timeout)
		return
	}
	t.tree.Expire(time.Now().UnixMilli(), []tree.Expiry{{Session: id, Since: info.Since}})
	t.advance()
}
