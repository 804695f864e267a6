package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// withLockTxn runs f on fake time with a new session and a transaction that makes it an owner.
func withLockTxn(t *testing.T, f func(*testing.T, *testCluster, *Client, tiers.Txn)) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		l, err := c.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		f(t, h, c, tiers.Txn{Session: l.ID, Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/lock", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}})
	})
}

func TestOnlyConclusiveReportsClearLeaseDeadline(t *testing.T) {
	withLockTxn(t, func(t *testing.T, h *testCluster, c *Client, lock tiers.Txn) {
		id, beforeCreate := lock.Session, time.Now()
		if _, err := tiers.Do(t.Context(), c, lock); err != nil {
			t.Fatal(err)
		}
		want := c.sessions.SafeUntil(id)
		report := func(name string, sent time.Time, s protocol.LeaseReport) {
			c.sessions.applyReport(id, sent, s)
			<-time.After(time.Second)
			if got := c.sessions.SafeUntil(id); !got.Equal(want) {
				t.Errorf("%s: deadline %v, want %v", name, got, want)
			}
		}
		report("overtaken report", beforeCreate,
			protocol.LeaseReport{Certainty: protocol.CertaintyKnown})
		report("stale member", time.Now(),
			protocol.LeaseReport{Certainty: protocol.CertaintyUnknown})
		report("empty report", time.Now(), protocol.LeaseReport{})
		unlock := tiers.Op{Kind: tiers.OpDelete, Path: "/lock", Version: tiers.AnyVersion}
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{unlock}}); err != nil {
			t.Fatal(err)
		}
		want = time.Time{}
		report("current member", time.Now(), protocol.LeaseReport{Certainty: protocol.CertaintyKnown})
	})
}

func TestInFlightEphemeralCreateStartsLease(t *testing.T) {
	withLockTxn(t, func(t *testing.T, h *testCluster, c *Client, lock tiers.Txn) {
		defer h.Tier.Hold()()
		c.Submit(t.Context(), lock)
		if got := c.sessions.SafeUntil(lock.Session); got.IsZero() ||
			time.Until(got) > 10*time.Second {
			t.Errorf("SafeUntil() = %v, want a deadline within 10s", got)
		}
	})
}

func TestUnconfirmedHeartbeatIsRetriedUntilConfirmed(t *testing.T) {
	withLockTxn(t, func(t *testing.T, h *testCluster, c *Client, lock tiers.Txn) {
		if _, err := tiers.Do(t.Context(), c, lock); err != nil {
			t.Fatal(err)
		}
		<-time.After(3 * time.Second)
		lost := time.Now()
		c.sessions.mu.Lock()
		c.sessions.byID[lock.Session].heartbeat = lost
		c.sessions.mu.Unlock()
		c.sessions.retryUnconfirmed([]int64{int64(lock.Session)})
		<-time.After(5 * time.Second)
		got := c.sessions.SafeUntil(lock.Session).Sub(lost)
		if got < 10*time.Second || got > 11*time.Second {
			t.Errorf("deadline is %v after the heartbeat, want one timeout", got)
		}
	})
}

// The member measured the remaining lease at an unknown time after the request was sent.
func TestReportedLeaseCountsFromWhenRequestWasSent(t *testing.T) {
	withLockTxn(t, func(t *testing.T, _ *testCluster, c *Client, lock tiers.Txn) {
		const left = 8 * time.Second
		sent := time.Now()
		<-time.After(time.Second)
		c.sessions.applyReport(lock.Session, sent, protocol.LeaseReport{
			Certainty: protocol.CertaintyKnown, Owns: true, For: int64(left),
		})
		if got := c.sessions.SafeUntil(lock.Session).Sub(sent); got != left {
			t.Errorf("SafeUntil() is %v after the request, want %v", got, left)
		}
	})
}
