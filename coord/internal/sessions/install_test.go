package sessions_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Only a log entry can stop the host from accepting the writes of a lock holder.
func TestHostWithoutQuorumDoesNotHandOverLockHolder(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		l, h := from.open(10 * time.Second)
		from.mustCreate(l.ID, "/locks/a")
		from.strong.setReadOnly(true)
		to.strong.setReadOnly(true)
		to.strong.mu.Lock()
		to.strong.stale = true
		to.strong.mu.Unlock()
		_, _, err := to.attach(l)
		wantErr(t, err, tiers.ErrUnavailable)
		h.expectDisconnect(t, nil)
	})
}

// Its host has crashed before it could register the session.
func TestArrivingOwnerOfEventualZnodesIsRegistered(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		l, _ := from.open(10 * time.Second)
		from.crash()
		to.eventual.owners[l.ID] = true
		if r := to.attachAll(l)[0]; r.Err != nil || r.Local {
			t.Errorf("result = %+v, want success without Local", r)
		}
		if at, _ := c.hostOf(l.ID); at.member != to.number {
			t.Errorf("host = member %d, want member %d", at.member, to.number)
		}
	})
}

func TestSessionEndsInAllTreesOnlyIfEventualTierHasExpiredIt(t *testing.T) {
	failures := map[string]error{"expired": tiers.ErrSessionExpired, "down": tiers.ErrUnavailable}
	for name, failure := range failures {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				from, to := c.members[0], c.members[1]
				l, _ := from.open(10 * time.Second)
				from.mustCreate(l.ID, "/locks/a")
				to.eventual.down = failure
				_, _, err := to.attach(l)
				wantErr(t, err, failure)
				if _, live := c.hostOf(l.ID); live != (failure == tiers.ErrUnavailable) {
					t.Errorf("the session is live in the replicated tree = %t, want %t", live, !live)
				}
			})
		})
	}
}

func TestConcurrentAttachesShareOneFetch(t *testing.T) {
	runCluster(t, 2, func(t *testing.T, c *cluster) {
		from, to := c.members[0], c.members[1]
		l, _ := from.open(10 * time.Second)
		from.mustCreate(l.ID, "/locks/a")
		release := to.strong.hold()
		var clients sync.WaitGroup
		defer clients.Wait()
		defer release()
		for range 3 {
			clients.Go(func() { wantErr(t, to.attachAll(l)[0].Err, nil) })
		}
		advance(100 * time.Millisecond)
		if got := to.strong.submitted(); len(got) != 1 {
			t.Errorf("submitted %q during the first move, want only that move", got)
		}
	})
}

// The registration fences the writes of the previous connection.
func TestResumedSessionIsRegisteredBeforeItsFirstWrite(t *testing.T) {
	for name, index := range map[string]int{"at its home": 0, "at another member": 1} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				host := c.members[index]
				l, _ := c.members[0].open(10 * time.Second)
				host.mustAttach(l)
				release := host.strong.hold()
				write := func(path string) {
					host.Tier().Submit(t.Context(),
						tiers.Txn{Session: l.ID, Ops: []tiers.Op{{Kind: tiers.OpSetData, Path: path}}})
				}
				write("/services/a")
				if got := host.strong.submitted(); len(got) > 0 {
					t.Errorf("an eventual write submitted %q to the log, want nothing", got)
				}
				write("/a")
				write("/b")
				release()
				write("/c")
				want := []string{"openSession ", "setData /a", "setData /b", "setData /c"}
				if got := host.strong.submitted(); !slices.Equal(got, want) {
					t.Errorf("submitted %q, want %q", got, want)
				}
				before := host.strong.touches(l.ID)
				host.Touch(l.ID)
				if host.strong.touches(l.ID) == before {
					t.Error("Touch did not reach the replicated tree, which would expire the session")
				}
			})
		})
	}
}
