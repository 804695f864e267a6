package strong

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// sessionAtFollower starts three members, and opens a session at one that does not lead. The caller
// stops them.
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
		t.Context(), host.now(),
		tiers.Txn{Session: id, Ops: []tiers.Op{{Kind: tiers.OpOpenSession, Timeout: timeout}}},
	); err != nil {
		t.Fatal(err)
	}
	return c, leader, host
}

// A renewal that is promised counts, also when the leader has decided before it to expire the
// session and the entry is still on its way to a slow disk.
func TestNoRenewalBehindADecidedExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		tier := host.now()
		ended := make(chan time.Time, 1)
		tier.OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		<-time.After(timeout - 100*time.Millisecond)
		leader.disk.Set(simdisk.Faults{Stall: true})
		<-time.After(600 * time.Millisecond) // the leader decides, and can't write
		if leader.disk.Flying() == 0 {
			t.Error("the leader writes nothing: this shows nothing")
		}
		tier.Touch(id)
		<-time.After(300 * time.Millisecond)
		promised := tier.Renewed(id)
		leader.disk.Set(simdisk.Faults{})
		if at := <-ended; !promised.IsZero() && at.Before(promised.Add(timeout)) {
			t.Errorf("it ended %v before what was promised", promised.Add(timeout).Sub(at))
		}
	})
}

// No voter takes a session to be older than what its host is promised, not by a part of a
// millisecond either.
func TestPromisesAreHeardInFull(t *testing.T) {
	onDisks(t, 3, nil, func(t *testing.T, c *faultCluster) {
		const id = tiers.SessionID(5)
		host := c.others(c.leads(t))[0].now()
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
				t, "it is renewed", time.Second,
				func() bool { return !host.Renewed(id).Before(begun) },
			)
			heard := 0
			for _, m := range c.members {
				if !m.now().heartbeats.times.lastSeen(id).Before(host.Renewed(id)) {
					heard++
				}
			}
			if heard < 2 {
				t.Errorf(
					"the promise counts from %v, and only %d of 3 voters have heard of the session since",
					host.Renewed(id), heard,
				)
			}
		}
	})
}

// Renewals go on under every leader, also after an expiry that was not committed.
func TestRenewalsAfterALostExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
		tier := host.now()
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
			t, "the leader decides, and writes", time.Second,
			func() bool { return old.disk.Flying() > 0 },
		)
		c.Kill(old.name, simdisk.TailLost) // before anybody has heard of it
		c.net.SetDelay(0, 0)
		begun := time.Now()
		for tier.Renewed(id).IsZero() && time.Since(begun) < timeout {
			tier.Touch(id)
			<-time.After(100 * time.Millisecond)
		}
		if _, state := tier.Lookup(id); state != SessionLive || tier.Renewed(id).IsZero() {
			t.Errorf(
				"under the next leader the session is %v, renewed at %v", state, tier.Renewed(id),
			)
		}
	})
}

// A host that has not heard yet that the leader has expired a session is not promised anything for
// it.
func TestNoRenewalOfAnEndedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		tier := host.now()
		host.disk.Set(simdisk.Faults{Stall: true}) // it hears of nothing any more
		ended := make(chan struct{})
		leader.now().OnSessionEnd(func(tiers.SessionID) { close(ended) })
		<-ended
		before := tier.Renewed(id)
		tier.Touch(id)
		<-time.After(time.Second)
		if now := tier.Renewed(id); now != before {
			t.Errorf("renewed %v after its end", now.Sub(before))
		}
		host.disk.Set(simdisk.Faults{})
	})
}

// The next leader knows nothing of a renewal that was heard by a sole voter, with all others back
// in their places since: the session lives for its timeout all the same.
func TestRenewalOutlivesItsVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 3, nil)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		host := c.member(c.Leader())
		tier := host.now()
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
		others[0].now().OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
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
				t.Context(), Server{Name: m.name, Address: m.host + ":7400", Voter: true},
			); err != nil {
				t.Fatal(err)
			}
		}
		promised := tier.Renewed(id).Add(timeout)
		c.Kill(host.name, simdisk.TailLost)
		if at := <-ended; at.Before(promised) {
			t.Errorf("it ended %v before what was promised", promised.Sub(at))
		}
	})
}

// The leader's word is about its own voters: a host that has not heard yet that they are others
// goes by the wrong majority.
func TestRenewalIsCountedAmongTheLeadersVoters(t *testing.T) {
	before, now := voterSetHash([]string{"a", "b", "c"}), voterSetHash([]string{"c", "d", "e"})
	if before == now || before != voterSetHash([]string{"c", "a", "b"}) {
		t.Fatal("electorates are not told apart")
	}
	r := renewal{need: 2, voterSet: before}
	r.add(heartbeatReply{Term: 3})
	if _, ok := r.add(heartbeatReply{Term: 3, Leads: true, Electorate: now}); ok {
		t.Error("renewed by a majority of the voters before")
	}
	r = renewal{need: 2, voterSet: now}
	r.add(heartbeatReply{Term: 3})
	if _, ok := r.add(heartbeatReply{Term: 3, Leads: true, Electorate: now}); !ok {
		t.Error("not renewed")
	}
}

// A voter that has just started may have heard of any session before. The others are a majority
// without it.
func TestRestartsDelayNoExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id, timeout = tiers.SessionID(5), 4 * time.Second
		c, leader, host := sessionAtFollower(t, id, timeout)
		defer c.stop()
		begun, ended := time.Now(), make(chan time.Time, 1)
		leader.now().OnSessionEnd(func(tiers.SessionID) { ended <- time.Now() })
		for _, m := range c.members {
			if m != leader && m != host { // its answers come last
				c.net.SetLinkDelay(m.host, leader.host, 50*time.Millisecond, 50*time.Millisecond)
			}
		}
		<-time.After(timeout - 500*time.Millisecond)
		c.Kill(host.name, simdisk.TailKept)
		if err := c.Start(host.name); err != nil {
			t.Fatal(err)
		}
		if took := (<-ended).Sub(begun); took > timeout+time.Second {
			t.Errorf("it ended after %v, with a timeout of %v", took, timeout)
		}
	})
}
