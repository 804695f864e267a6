package strong

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// sessionAtFollower starts three members and opens a session at a follower. The caller must stop
// the cluster.
func sessionAtFollower(
	t *testing.T, id tiers.SessionID, timeout time.Duration,
) (c *faultCluster, leader, host *faultMember) {
	t.Helper()
	c = newFaultCluster(t, 1, 3, nil)
	if err := c.form(t.Context()); err != nil {
		t.Fatal(err)
	}
	leader, host = c.member(c.Leader()), c.members[0]
	if host == leader {
		host = c.members[1]
	}
	if _, err := tiers.Do(
		t.Context(), host.currentTier(),
		tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: timeout}}},
	); err != nil {
		t.Fatal(err)
	}
	return c, leader, host
}

// A confirmed renewal must hold, even if the leader had already decided to expire the session and
// is still writing that entry to a slow disk.
func TestPendingExpiryDoesNotBreakConfirmedRenewal(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		tier := host.currentTier()
		ended := make(chan time.Time, 1)
		tier.OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		<-time.After(timeout - 100*time.Millisecond)
		leader.disk.Set(simdisk.Faults{Stall: true})
		<-time.After(600 * time.Millisecond) // the leader decides to expire the session
		if leader.disk.Flying() == 0 {
			t.Error("the leader has no write in flight, want the stalled expiry entry")
		}
		tier.Touch(id)
		<-time.After(300 * time.Millisecond)
		confirmed := tier.Renewed(id)
		leader.disk.Set(simdisk.Faults{})
		if at := <-ended; !confirmed.IsZero() && at.Before(confirmed.Add(timeout)) {
			t.Errorf("the session expired %v before the end of its confirmed lease",
				confirmed.Add(timeout).Sub(at))
		}
	})
}

// A quorum must record a heartbeat time no earlier than the renewal that the host reports, even by
// less than a millisecond.
func TestQuorumRecordsRenewalTimeWithoutRoundingDown(t *testing.T) {
	runWithSimDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		const id = tiers.SessionID(5)
		host := c.others(c.awaitLeader(t))[0].currentTier()
		if _, err := tiers.Do(
			t.Context(), host,
			tiers.Txn{
				Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: time.Minute}},
			},
		); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			<-time.After(time.Second + time.Duration(i)*57*time.Microsecond)
			begun := time.Now()
			host.Touch(id)
			until(
				t, "the session is renewed", time.Second,
				func() bool { return !host.Renewed(id).Before(begun) },
			)
			recorded := 0
			for _, m := range c.members {
				if !m.currentTier().heartbeats.times.lastSeen(id).Before(host.Renewed(id)) {
					recorded++
				}
			}
			if recorded < 2 {
				t.Errorf("Renewed() = %v, but %d of 3 voters recorded a heartbeat since then, want at least 2",
					host.Renewed(id), recorded)
			}
		}
	})
}

// The next leader renews a session whose expiry was proposed but never committed.
func TestRenewalsResumeAfterUncommittedExpiry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		old := c.member(c.Leader())
		host := c.members[0]
		if host == old {
			host = c.members[1]
		}
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		tier := host.currentTier()
		if _, err := tiers.Do(
			t.Context(), tier,
			tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: timeout}}},
		); err != nil {
			t.Fatal(err)
		}
		<-time.After(timeout - 100*time.Millisecond)
		old.disk.Set(simdisk.Faults{Stall: true})
		c.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
		until(
			t, "the leader writes the expiry", time.Second,
			func() bool { return old.disk.Flying() > 0 },
		)
		c.Kill(old.name, simdisk.TailLost) // before the entry is replicated
		c.net.SetDelay(0, 0)
		begun := time.Now()
		for tier.Renewed(id).IsZero() && time.Since(begun) < timeout {
			tier.Touch(id)
			<-time.After(100 * time.Millisecond)
		}
		if _, state := tier.Lookup(id); state != SessionLive || tier.Renewed(id).IsZero() {
			t.Errorf("under the next leader, the session is %v and renewed at %v; want it live and renewed",
				state, tier.Renewed(id))
		}
	})
}

// A host that has not yet applied a session's expiry must not obtain a renewal for it.
func TestExpiredSessionIsNotRenewedAtLaggingHost(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		tier := host.currentTier()
		host.disk.Set(simdisk.Faults{Stall: true}) // the host applies no more entries
		ended := make(chan struct{})
		leader.currentTier().OnSessionEnd(func(tiers.SessionID) { close(ended) })
		<-ended
		before := tier.Renewed(id)
		tier.Touch(id)
		<-time.After(time.Second)
		if now := tier.Renewed(id); now != before {
			t.Errorf("Renewed() advanced by %v after the expiry, want no change", now.Sub(before))
		}
		host.disk.Set(simdisk.Faults{})
	})
}

// A sole voter confirms a renewal, promotes the other members and fails. The next leader has no
// record of the renewal, but must still honor it.
func TestRenewalSurvivesChangeOfVoters(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		host := c.member(c.Leader())
		tier := host.currentTier()
		var others []*faultMember
		for _, m := range c.members {
			if m != host {
				others = append(others, m)
			}
		}
		const id, timeout = tiers.SessionID(5), 4 * time.Second
		if _, err := tiers.Do(
			t.Context(), tier,
			tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: timeout}}},
		); err != nil {
			t.Fatal(err)
		}
		ended := make(chan time.Time, 1)
		others[0].currentTier().OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		for _, m := range others {
			if err := tier.Demote(m.name); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(timeout - time.Second)
		touched := time.Now()
		tier.Touch(id)
		for tier.Renewed(id).Before(touched) {
			<-time.After(10 * time.Millisecond)
		}
		for _, m := range others {
			if err := tier.Add(
				t.Context(), Server{Name: m.name, Address: m.ip + ":7400", Voter: true},
			); err != nil {
				t.Fatal(err)
			}
		}
		confirmed := tier.Renewed(id).Add(timeout)
		c.Kill(host.name, simdisk.TailLost)
		if at := <-ended; at.Before(confirmed) {
			t.Errorf("the session expired %v before the end of its confirmed lease",
				confirmed.Sub(at))
		}
	})
}

// A host with an outdated configuration would count the wrong quorum, so a renewal requires that
// its voter set matches the leader's.
func TestRenewalRequiresLeadersVoterSet(t *testing.T) {
	before, now := voterSetHash([]string{"a", "b", "c"}), voterSetHash([]string{"c", "d", "e"})
	if before == now || before != voterSetHash([]string{"c", "a", "b"}) {
		t.Fatal("voterSetHash must depend on the voters, but not on their order")
	}
	r := renewal{need: 2, voterSet: before}
	r.add(heartbeatReply{Term: 3})
	if _, ok := r.add(heartbeatReply{Term: 3, Leads: true, Electorate: now}); ok {
		t.Error("renewal with an outdated voter set = true, want false")
	}
	r = renewal{need: 2, voterSet: now}
	r.add(heartbeatReply{Term: 3})
	if _, ok := r.add(heartbeatReply{Term: 3, Leads: true, Electorate: now}); !ok {
		t.Error("renewal with the leader's voter set = false, want true")
	}
}

// A restarted voter has forgotten its heartbeats and cannot confirm an expiry, but the other voters
// form a quorum without it.
func TestVoterRestartDoesNotDelayExpiry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 4 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		begun, ended := time.Now(), make(chan time.Time, 1)
		leader.currentTier().OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		for _, m := range c.members {
			if m != leader && m != host { // make the third member respond last
				c.net.SetLinkDelay(m.ip, leader.ip, 50*time.Millisecond, 50*time.Millisecond)
			}
		}
		<-time.After(timeout - 500*time.Millisecond)
		c.Kill(host.name, simdisk.TailKept)
		if err := c.Start(host.name); err != nil {
			t.Fatal(err)
		}
		if took := (<-ended).Sub(begun); took > timeout+time.Second {
			t.Errorf("the session expired after %v, want at most a second more than %v",
				took, timeout)
		}
	})
}
