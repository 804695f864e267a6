package strong

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// Expiry locks sessionTimes while it holds the tree's lock, so takeQueued would deadlock if it
// queried the tree while holding the lock of sessionTimes.
func TestTakeQueuedCallsFilterWithoutLock(t *testing.T) {
	s := newSessionTimes()
	now := time.Now()
	s.enqueue(1, now)
	s.enqueue(2, now)
	calls := 0
	batch := s.takeQueued(func(id tiers.SessionID) bool {
		if !s.mu.TryLock() {
			t.Fatal("takeQueued called its filter with the lock held")
		}
		s.mu.Unlock()
		calls++
		return id == 1
	})
	if calls != 2 || len(batch) != 1 || !batch[1].Equal(now) {
		t.Errorf("takeQueued filtered %d sessions and returned %v, want 2 and only session 1",
			calls, batch)
	}
	if again := s.takeQueued(func(tiers.SessionID) bool { return true }); len(again) != 0 {
		t.Errorf("second takeQueued = %v, want none", again)
	}
}

// Once a leader decides to expire a session, it refuses renewals for as long as the entry may still
// commit in its term.
func TestPendingExpiryRefusesRenewals(t *testing.T) {
	const id, timeout = tiers.SessionID(1), 10 * time.Second
	xs := []tree.Expiry{{Session: id}}
	for name, test := range map[string]struct {
		last    uint64 // the last term in which the entry may commit; 0 if it was dropped
		term    uint64 // the term of the leader that receives the batch
		refused bool
	}{
		"the entry is dropped":              {0, 3, false},
		"the entry may be in the log":       {3, 3, true},
		"the entry is from an earlier term": {3, 4, false},
		"the batch is for a replica":        {3, 0, false},
		"the leader's term is older":        {3, 2, true},
	} {
		s, now := newSessionTimes(), time.Now()
		s.since = now.Add(-timeout)
		if s.markExpiring(id, timeout, now) {
			t.Fatal("markExpiring = true before the timeout, want false")
		}
		now = now.Add(time.Second)
		if !s.markExpiring(id, timeout, now) {
			t.Fatal("markExpiring = false after the timeout, want true")
		}
		if batch := []heartbeat{{Session: id}}; len(s.observeBatch(batch, now, 3)) != 1 {
			t.Error("observeBatch renewed a session whose expiry is in flight, want a refusal")
		}
		s.resolveExpiry(xs, test.last)
		refused := s.observeBatch([]heartbeat{{Session: id}}, now, test.term)
		if got := len(refused) == 1; got != test.refused {
			t.Errorf("%s: refused is %v, want %v", name, got, test.refused)
		}
	}
}

// Heartbeats that no quorum has acknowledged are queued again, unless newer ones exist.
func TestUnacknowledgedHeartbeatsAreRequeued(t *testing.T) {
	s, now := newSessionTimes(), time.Now()
	all := func(tiers.SessionID) bool { return true }
	s.enqueue(1, now)
	s.enqueue(2, now)
	batch := s.takeQueued(all)
	s.enqueue(2, now.Add(time.Second))
	s.putBack(batch)
	again := s.takeQueued(all)
	if len(again) != 2 || !again[1].Equal(now) || !again[2].Equal(now.Add(time.Second)) {
		t.Errorf("next batch = %v, want the old heartbeat of session 1 and the new one of session 2",
			again)
	}
	s.renew(again)
	s.renew(batch)
	if at := s.lastRenewed(2); !at.Equal(now.Add(time.Second)) {
		t.Errorf("lastRenewed = %v after an older batch, want %v", at, now.Add(time.Second))
	}
}

func TestPauseDoesNotCountTowardSessionTimeouts(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
