package sessions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

func TestCloseOfResumedSessionSurvivesRestartOfAllMembers(t *testing.T) {
	for name, index := range map[string]int{"at its home": 0, "at another member": 1} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 2, func(t *testing.T, c *cluster) {
				host := c.members[index]
				l, _ := c.members[0].open(10 * time.Second)
				l, _ = host.mustAttach(l)
				_, err := host.Close(t.Context(), l).Wait(t.Context())
				wantErr(t, err, nil)
				c.restartWith(nil)
				_, _, err = host.attach(l)
				wantErr(t, err, tiers.ErrSessionExpired)
			})
		})
	}
}

func TestCloseOfLocalSessionIsConfirmedOnlyByMajority(t *testing.T) {
	for name, x := range map[string]struct {
		stopped, silent int
		confirmed       bool
	}{
		"two members are down":     {2, 0, true},
		"two members are silent":   {0, 2, true},
		"three members are down":   {3, 0, false},
		"three members are silent": {0, 3, false},
	} {
		t.Run(name, func(t *testing.T) {
			runClusterOnce(t, 5, false, func(t *testing.T, c *cluster) {
				host, others := c.members[0], c.members[1:]
				for _, m := range others[:x.stopped] {
					m.stop()
				}
				for _, m := range others[:x.silent] {
					c.net.Cut(host.ip(), m.ip())
				}
				c.net.SetLinkDelay(host.ip(), others[3].ip(), 10*time.Millisecond, 10*time.Millisecond)
				l, _ := host.open(10 * time.Second)
				r, err := host.Close(t.Context(), l).Wait(t.Context())
				if err != nil || lease.IsUnconfirmedClose(&r) == x.confirmed {
					t.Errorf("Close() = %+v, %v; want confirmed = %t", r, err, x.confirmed)
				}
			})
		})
	}
}

// The client closes its session at the previous host, which has missed the move.
func TestReportedCloseEndsOtherCopies(t *testing.T) {
	for name, installed := range map[string]bool{"attached": true, "being attached": false} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(t *testing.T, c *cluster) {
				home, other := c.members[0], c.members[1]
				l, _ := home.open(10 * time.Second)
				c.setAway(home, true)
				c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				var h *holder
				var err error
				attached := make(chan struct{})
				go func() {
					defer close(attached)
					_, h, err = other.attach(l)
				}()
				synctest.Wait()
				release := func() {}
				if !installed {
					release = other.occupy()
				}
				advance(100 * time.Millisecond)
				home.Close(t.Context(), l)
				advance(100 * time.Millisecond)
				release()
				<-attached
				if installed {
					h.expectDisconnect(t, tiers.ErrSessionExpired)
				} else {
					wantErr(t, err, tiers.ErrSessionExpired)
				}
				if _, found := other.Hosted(l.ID); found || other.eventual.has(l.ID) {
					t.Error("the other member still has the closed session, want it removed")
				}
			})
		})
	}
}
