package strong

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

const (
	awaitedSession = tiers.SessionID(5)
	awaitedTimeout = 2 * time.Second
)

// withRenewer runs f with a follower that does not host awaitedSession.
func withRenewer(t *testing.T, f func(t *testing.T, c *faultCluster, leader, renewer *faultMember)) {
	faketime.Test(t, func(t *testing.T) {
		c, leader, host := sessionAtFollower(t, awaitedSession, awaitedTimeout)
		defer c.stop()
		for _, m := range c.members {
			if m != leader && m != host {
				if err := tiers.Sync(t.Context(), m.currentTier(), "/"); err != nil {
					t.Fatal(err)
				}
				f(t, c, leader, m)
			}
		}
	})
}

// A caller that joined a batch in flight would return with a heartbeat that precedes its call.
func TestRenewalsShareOnlyUnsentBatches(t *testing.T) {
	withRenewer(t, func(t *testing.T, c *faultCluster, leader, renewer *faultMember) {
		const calls, delay = 50, 20 * time.Millisecond
		c.net.SetDelay(delay, delay)
		tier := renewer.currentTier()
		var batches atomic.Int32
		record := tier.heartbeats.record
		tier.heartbeats.record = func(b []heartbeat, now time.Time, term uint64) []tiers.SessionID {
			batches.Add(1)
			return record(b, now, term)
		}

		var callers sync.WaitGroup
		for range calls {
			<-time.After(time.Millisecond)
			callers.Go(func() {
				called := time.Now()
				if timeout, err := tier.Renew(t.Context(), awaitedSession); timeout != awaitedTimeout {
					t.Errorf("Renew = %v, %v, want %v", timeout, err, awaitedTimeout)
				}
				for _, m := range []*faultMember{leader, renewer} {
					if seen := m.currentTier().heartbeats.times.lastSeen(awaitedSession); seen.Before(called) {
						t.Errorf("the heartbeat time at %s precedes the call by %v", m.name, called.Sub(seen))
					}
				}
			})
		}
		callers.Wait()
		if n := batches.Load(); n > calls/5 {
			t.Errorf("%d concurrent calls sent %d batches, want at most %d", calls, n, calls/5)
		}
	})
}

func TestRenewIsRefused(t *testing.T) {
	type disturbance func(t *testing.T, c *faultCluster, leader, renewer *faultMember)
	awaitExpiry := func(t *testing.T, m *faultMember) {
		until(t, "the session expires", 2*awaitedTimeout, func() bool {
			_, state := m.currentTier().Lookup(awaitedSession)
			return state == SessionEnded
		})
	}
	for name, x := range map[string]struct {
		disturb disturbance
		want    error
	}{
		"the expiry is being written": {func(t *testing.T, _ *faultCluster, leader, _ *faultMember) {
			<-time.After(awaitedTimeout - 100*time.Millisecond)
			leader.disk.Set(simdisk.Faults{Stall: true})
			until(t, "the leader writes the expiry", time.Second, func() bool { return leader.disk.Flying() > 0 })
		}, errRenewalRefused},
		"the member has not applied the expiry": {func(t *testing.T, _ *faultCluster, leader, m *faultMember) {
			m.disk.Set(simdisk.Faults{Stall: true})
			awaitExpiry(t, leader)
		}, tiers.ErrUnavailable},
		"the session has expired": {func(t *testing.T, _ *faultCluster, _, m *faultMember) {
			awaitExpiry(t, m)
		}, tiers.ErrSessionExpired},
		"a follower has applied the termination": {func(_ *testing.T, _ *faultCluster, _, m *faultMember) {
			m.currentTier().heartbeats.times.markTerminating(awaitedSession)
		}, errRenewalRefused},
		"a restore waits for leases": {func(_ *testing.T, _ *faultCluster, leader, _ *faultMember) {
			leader.currentTier().heartbeats.times.suspendRenewals(true)
		}, errRenewalRefused},
		"only the member itself is running": {func(_ *testing.T, c *faultCluster, _, m *faultMember) {
			for _, other := range c.others(m) {
				c.Kill(other.name, simdisk.TailKept)
			}
		}, tiers.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			withRenewer(t, func(t *testing.T, c *faultCluster, leader, renewer *faultMember) {
				defer leader.disk.Set(simdisk.Faults{})
				defer renewer.disk.Set(simdisk.Faults{})
				x.disturb(t, c, leader, renewer)
				if _, err := renewer.currentTier().Renew(t.Context(), awaitedSession); !errors.Is(err, x.want) {
					t.Errorf("Renew = %v, want %v", err, x.want)
				}
			})
		})
	}
}

func TestRenewRecordsNoUnknownSession(t *testing.T) {
	withRenewer(t, func(t *testing.T, _ *faultCluster, leader, renewer *faultMember) {
		const unknown = awaitedSession + 1
		<-time.After(time.Second)
		called := time.Now()
		if _, err := renewer.currentTier().Renew(t.Context(), unknown); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Renew = %v, want ErrUnavailable", err)
		}
		if !leader.currentTier().heartbeats.times.lastSeen(unknown).Before(called) {
			t.Error("the leader has recorded the heartbeat")
		}
	})
}

func TestLaggingMemberRefusesRenew(t *testing.T) {
	withRenewer(t, func(t *testing.T, _ *faultCluster, leader, renewer *faultMember) {
		tier := renewer.currentTier()
		renewer.disk.Set(simdisk.Faults{Stall: true})
		defer renewer.disk.Set(simdisk.Faults{})
		open := tiers.Txn{
			Session: awaitedSession, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: time.Hour}},
		}
		if _, err := tiers.Do(t.Context(), leader.currentTier(), open); err != nil {
			t.Fatal(err)
		}
		until(t, "the member abandons its sessions", 5*time.Minute, tier.heartbeats.lag.abandonsSessions)
		if _, err := tier.Renew(t.Context(), awaitedSession); !errors.Is(err, errLaggingRenewer) {
			t.Errorf("Renew = %v, want %v", err, errLaggingRenewer)
		}
	})
}

func TestQuarantinedMemberRefusesRenew(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		leader.do(t, awaitedSession, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		c.diverge([]*member{m}, set("/a", "wrong"))
		c.expectStates(divergence.Diverged, m)
		if _, err := m.tier.Renew(t.Context(), awaitedSession); !errors.Is(err, errDiverged) {
			t.Errorf("Renew = %v, want a quarantine error", err)
		}
	})
}
