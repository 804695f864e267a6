package strong

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// The expiry calls sessionTimes while it holds the tree; a batch that asked the tree while it held
// sessionTimes would stop both, and with them every member that waits for this one.
func TestTakeFreshAsksTheTreeUnlocked(t *testing.T) {
	s := newSessionTimes()
	now := time.Now()
	s.enqueue(1, now)
	s.enqueue(2, now)
	asked := 0
	batch := s.takeQueued(func(id tiers.SessionID) bool {
		if !s.mu.TryLock() {
			t.Fatal("the tree is asked under the lock")
		}
		s.mu.Unlock()
		asked++
		return id == 1
	})
	if asked != 2 || len(batch) != 1 || !batch[1].Equal(now) {
		t.Errorf("asked about %d sessions, took %v", asked, batch)
	}
	if again := s.takeQueued(func(tiers.SessionID) bool { return true }); len(again) != 0 {
		t.Errorf("took %v a second time", again)
	}
}

// A session that its leader has decided to expire is not renewed in that term, and may be in a
// later one unless the entry may be in the log.
func TestDecidedExpiries(t *testing.T) {
	const id, timeout = tiers.SessionID(1), 10 * time.Second
	xs := []tree.Expiry{{Session: id}}
	for name, test := range map[string]struct {
		last    uint64 // the term in which the entry may be; 0: it was dropped
		term    uint64 // of the leader that gets the batch
		refused bool
	}{
		"the entry is dropped":          {0, 3, false},
		"the entry may be in the log":   {3, 3, true},
		"it was of an earlier leader":   {3, 4, false},
		"the batch is for a replica":    {3, 0, false},
		"the leader comes back too old": {3, 2, true},
	} {
		s, now := newSessionTimes(), time.Now()
		s.since = now.Add(-timeout)
		if s.markExpiring(id, timeout, now) {
			t.Fatal("a session is expired before its timeout is over")
		}
		now = now.Add(time.Second)
		if !s.markExpiring(id, timeout, now) {
			t.Fatal("a silent session is not expired")
		}
		if batch := []heartbeat{{Session: id}}; len(s.observeBatch(batch, now, 3)) != 1 {
			t.Error("a session is renewed while the entry that ends it is on its way")
		}
		s.resolveExpiry(xs, test.last)
		refused := s.observeBatch([]heartbeat{{Session: id}}, now, test.term)
		if got := len(refused) == 1; got != test.refused {
			t.Errorf("%s: refused is %v, want %v", name, got, test.refused)
		}
	}
}

// Heartbeats that no majority has acknowledged go again, unless there are newer ones.
func TestHeartbeatsGoAgain(t *testing.T) {
	s, now := newSessionTimes(), time.Now()
	all := func(tiers.SessionID) bool { return true }
	s.enqueue(1, now)
	s.enqueue(2, now)
	batch := s.takeQueued(all)
	s.enqueue(2, now.Add(time.Second))
	s.putBack(batch)
	again := s.takeQueued(all)
	if len(again) != 2 || !again[1].Equal(now) || !again[2].Equal(now.Add(time.Second)) {
		t.Errorf("the next batch is %v", again)
	}
	s.renew(again)
	s.renew(batch)
	if at := s.lastRenewed(2); !at.Equal(now.Add(time.Second)) {
		t.Errorf("an older batch counts, of %v", at)
	}
}

func TestPauseDoesNotCountTowardSessionTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval, timeout = 100 * time.Millisecond, 4 * time.Second
		s := newSessionTimes()
		run := func(d time.Duration) {
			for range d / interval {
				time.Sleep(interval)
				s.excludePause(interval)
			}
		}
		run(2 * timeout)
		s.observe(1, time.Now())
		run(time.Second)
		time.Sleep(time.Minute) // the pause
		s.observe(2, time.Now())
		run(timeout - time.Second)
		if s.markExpiring(1, timeout, time.Now()) {
			t.Error("session 1 expired before the member had run for its timeout")
		}
		run(2 * interval)
		if !s.markExpiring(1, timeout, time.Now()) {
			t.Error("session 1 did not expire after the member had run for its timeout")
		}
		run(time.Second)
		if !s.markExpiring(2, timeout, time.Now()) {
			t.Error("session 2 did not expire one timeout after a heartbeat that followed the pause")
		}
	})
}
