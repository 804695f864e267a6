package coord

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

func appendTxn(session tiers.SessionID, xid tiers.RequestID) tiers.Txn {
	return tiers.Txn{Session: session, Request: xid, Ops: []tiers.Op{{
		Kind: tiers.OpCreate, Path: "/q/n-", Mode: tiers.PersistentSequential, ACL: tiers.OpenACL,
	}}}
}

// A client reconnects and reuses an xid for a new write. The agent's member crashes at various
// stages of that write.
func TestAgentAppliesWriteExactlyOnceDespiteReusedXid(t *testing.T) {
	t.Parallel()
	for i, from := range []string{"same agent", "other agent", "member"} {
		for _, xid := range []tiers.RequestID{0, 1} {
			for j, delay := range []time.Duration{5, 25, 45} {
				if longtest.Level1() && (i != j || xid == 0) {
					continue
				}
				t.Run(fmt.Sprintf("%s/xid %d/%d ms", from, xid, delay), func(t *testing.T) {
					faketime.Test(t, func(t *testing.T) {
						testWriteAfterReconnect(t, from, xid, delay*time.Millisecond)
					})
				})
			}
		}
	}
}

func testWriteAfterReconnect(t *testing.T, from string, xid tiers.RequestID, delay time.Duration) {
	c := newTestCluster(t, 1, 3, nil)
	defer c.close()
	ctx := t.Context()
	putValue(t, c.members[0].current(), "/q", "")
	a := c.openAgent("10.0.1.1", "", c.addresses()...)
	tier, sessions := a.Tier(), tiers.Sessions(a.Sessions())
	switch from {
	case "other agent":
		other := c.openAgent("10.0.1.2", "", c.addresses()...)
		tier, sessions = other.Tier(), other.Sessions()
	case "member":
		tier, sessions = c.members[0].current().Tier(), c.members[0].current().Sessions()
	}
	l, err := sessions.Open(ctx, 20*time.Second, func(error) {})
	failOnError(t, err)
	_, err = tiers.Do(ctx, tier, appendTxn(l.ID, xid))
	failOnError(t, err)
	sessions.Detach(l)
	_, err = a.Sessions().Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
	failOnError(t, err)

	c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
	p := a.Tier().Submit(ctx, appendTxn(l.ID, xid))
	<-time.After(delay)
	c.Kill(a.Member(), 0)
	r, err := p.Wait(ctx)
	failOnError(t, err)
	v, err := a.Tier().Read(ctx, tiers.Query{Path: "/q", Want: tiers.WantChildren})
	failOnError(t, err)
	if len(v.Children) != 2 || r.Results[0].Path != "/q/n-0000000001" {
		t.Errorf("the second write returned %s; children are %v", r.Results[0].Path, v.Children)
	}
}

func TestAgentWriteOutcomeCanBeQueriedByXid(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		ctx := t.Context()
		putValue(t, c.members[0].current(), "/q", "")
		a := c.openAgent("10.0.1.1", "", c.addresses()...)
		l, err := a.Sessions().Open(ctx, 20*time.Second, func(error) {})
		failOnError(t, err)
		expect := func(xid tiers.RequestID, want string) {
			t.Helper()
			o, err := c.member(a.Member()).current().OutcomeOf(ctx, l.ID, xid, time.Time{}, true)
			if err != nil || o.Fate.String() != want {
				t.Errorf("outcome of xid %d = %v, %v; want %s", xid, o.Fate, err, want)
			}
		}
		expect(2, "never")
		c.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		resent := a.Tier().Submit(ctx, appendTxn(l.ID, 1))
		sealed := a.Tier().Submit(ctx, appendTxn(l.ID, 2))
		<-time.After(5 * time.Millisecond)
		c.Kill(a.Member(), 0)
		_, err = resent.Wait(ctx)
		failOnError(t, err)
		if _, err := sealed.Wait(ctx); !errors.Is(err, tiers.ErrSealed) {
			t.Errorf("the sealed write returned %v, want ErrSealed", err)
		}
		expect(1, "applied")
		expect(2, "never")

		_, err = a.Sessions().Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
		failOnError(t, err)
		// The cluster has not seen a write of this connection yet.
		expect(3, "never")
		if _, err := tiers.Do(ctx, a.Tier(), appendTxn(l.ID, 3)); !errors.Is(err, tiers.ErrSealed) {
			t.Errorf("the sealed write of a resumed connection returned %v, want ErrSealed", err)
		}
		expect(3, "never")

		_, err = a.Sessions().Attach(ctx, l.ID, l.Password[:], l.Timeout, func(error) {})
		failOnError(t, err)
		for xid := range tiers.RequestID(3) { // the client restarts its xids
			_, err = tiers.Do(ctx, a.Tier(), appendTxn(l.ID, xid+1))
			failOnError(t, err)
		}
		expect(2, "ambiguous")
	})
}
