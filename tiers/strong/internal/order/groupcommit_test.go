package order

import (
	"testing"
	"time"
)

const flightTime = 800 * time.Microsecond

// simulateEntries simulates log entries that take flightTime to commit. After each commit,
// transactions arrive at the given offsets; those that arrive while an entry is in flight join the
// next one. It returns the number of transactions in each entry.
func simulateEntries(g *groupCommit, now time.Time, entries int, after ...time.Duration) (carried []int) {
	queued := 0
	var since time.Time
	for range entries {
		landed, next := now, 0
		for {
			for next < len(after) && !landed.Add(after[next]).After(now) {
				if queued == 0 {
					since = landed.Add(after[next])
				}
				queued++
				next++
			}
			rest := time.Duration(0)
			if queued > 0 {
				rest = g.wait(queued, since, now, false)
			}
			if queued > 0 && rest == 0 {
				break
			}
			until := now.Add(rest)
			if next < len(after) && (queued == 0 || landed.Add(after[next]).Before(until)) {
				until = landed.Add(after[next])
			}
			now = until
		}
		g.proposed(queued, now)
		carried = append(carried, queued)
		queued = 0
		for ; next < len(after); next++ { // arrivals while the entry is in flight
			if queued == 0 {
				since = landed.Add(after[next])
			}
			queued++
			g.arrivedLate(1)
		}
		now = now.Add(flightTime)
		g.committed(now)
	}
	return carried
}

func TestGroupCommitBatchesConcurrentWriters(t *testing.T) {
	const us = time.Microsecond
	last := func(xs []int, n int) (sum int) {
		for _, x := range xs[len(xs)-n:] {
			sum += x
		}
		return sum
	}
	t.Run("a lone writer never waits", func(t *testing.T) {
		var g groupCommit
		now := time.Unix(1, 0)
		for range 10 {
			if w := g.wait(1, now, now, false); w != 0 {
				t.Fatalf("wait = %v, want 0", w)
			}
			g.proposed(1, now)
			now = now.Add(flightTime)
			g.committed(now)
		}
	})
	t.Run("two concurrent writers share an entry", func(t *testing.T) {
		var g groupCommit
		if got := last(simulateEntries(&g, time.Unix(1, 0), 12, 200*us, 600*us), 5); got != 10 {
			t.Errorf("5 entries carried %d txns, want 10", got)
		}
	})
	t.Run("sixteen concurrent writers share an entry", func(t *testing.T) {
		var g groupCommit
		var after []time.Duration
		for i := range 16 {
			after = append(after, time.Duration(100+20*i)*us)
		}
		if got := last(simulateEntries(&g, time.Unix(1, 0), 12, after...), 5); got != 5*16 {
			t.Errorf("5 entries carried %d txns, want 80", got)
		}
	})
	t.Run("the last remaining writer soon stops waiting", func(t *testing.T) {
		var g groupCommit
		now := time.Unix(1, 0)
		simulateEntries(&g, now, 12, 200*us, 600*us)
		waits := 0
		for range 20 {
			if w := g.wait(1, now, now, false); w > min(flightTime, gatherTime) {
				t.Fatalf("wait = %v, want at most %v", w, min(flightTime, gatherTime))
			} else if w > 0 {
				waits++
			}
			g.proposed(1, now)
			now = now.Add(flightTime)
			g.committed(now)
		}
		if waits == 0 || waits > gatherMisses {
			t.Errorf("waited %d times, want at most %d", waits, gatherMisses)
		}
	})
	t.Run("waits until the expected transactions have arrived", func(t *testing.T) {
		var g groupCommit
		now := time.Unix(1, 0)
		g.proposed(1000, now.Add(-flightTime))
		g.committed(now)
		if w := g.wait(1000, now, now, false); w != 0 {
			t.Errorf("wait with all expected transactions = %v, want 0", w)
		}
		if w := g.wait(999, now, now, false); w != flightTime {
			t.Errorf("999 of 1000 txns wait %v, want %v", w, flightTime)
		}
	})
}

// Two groups of clients alternate. If they are large, the leader briefly delays the next log entry,
// so that the group that has just committed can join it.
func TestGroupCommitWaitsForPreviousClientsUnderHeavyLoad(t *testing.T) {
	for _, test := range []struct {
		group int // transactions in each of two groups of clients
		want  time.Duration
	}{{mergeTxns/2 - 1, 0}, {mergeTxns / 2, flightTime}} {
		var g groupCommit
		proposed := time.Unix(1, 0)
		g.proposed(test.group, proposed)
		g.arrivedLate(test.group)
		commit := proposed.Add(flightTime)
		g.committed(commit)
		if got := g.wait(test.group, proposed, commit, false); got != test.want {
			t.Errorf("a group of %d waits %v after the commit, want %v", test.group, got, test.want)
		}
		if got := g.wait(2*test.group, proposed, commit, false); got != 0 {
			t.Errorf("both groups of %d wait %v, want 0", test.group, got)
		}
		if got := g.wait(test.group, proposed, commit.Add(flightTime), false); got != 0 {
			t.Errorf("a group of %d waits %v after the limit, want 0", test.group, got)
		}
	}
}
