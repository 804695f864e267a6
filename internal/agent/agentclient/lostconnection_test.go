package agentclient

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// No member can look up the outcome of a write outside the replicated tree.
func TestUnansweredEventualWriteIsResentOnlyIfThatIsHarmless(t *testing.T) {
	set := tiers.Op{Kind: tiers.OpSetData, Path: "/dir", Version: tiers.AnyVersion}
	for name, x := range map[string]struct {
		op        tiers.Op
		pipelined bool
		want      error
	}{
		"update":            {op: set},
		"pipelined update":  {op: set, pipelined: true, want: tiers.ErrUnknownOutcome},
		"sequential create": {op: create("/dir/x-", tiers.PersistentSequential), want: tiers.ErrUnknownOutcome},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				contract := memtier.Full
				contract.Linearizable, contract.ReplicatedZxids = false, false
				h := newTestCluster(t, 1, memtier.Options{Contract: contract})
				c := h.client()
				l := openSessions(t, c, 1)[0]
				txn := tiers.Txn{Session: l.ID, Ops: []tiers.Op{create("/dir", tiers.Persistent)}}
				if _, err := tiers.Do(t.Context(), c, txn); err != nil {
					t.Fatal(err)
				}
				h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				txn.Ops = []tiers.Op{x.op}
				if x.pipelined {
					txn.Pipeline = l.Pipeline
				}
				p := c.Submit(t.Context(), txn)
				<-time.After(15 * time.Millisecond) // the response is in flight
				h.net.Reset("10.0.0.1", "10.0.1.1")
				<-time.After(5 * time.Second)
				if _, err, done := p.Result(); !done || !errors.Is(err, x.want) {
					t.Errorf("result = %v, done %t; want %v", err, done, x.want)
				}
				v, err := h.Tier.Read(t.Context(), tiers.Query{Path: "/dir"})
				if n := v.Stat.Version + v.Stat.NumChildren; err != nil || x.want != nil && n != 1 {
					t.Errorf("the write was applied %d times, %v; want once", n, err)
				}
			})
		})
	}
}

// The new member of a readonly route may lag behind the previous one.
func TestReadAfterFailoverRequiresWhatClientHasSeen(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		contract := memtier.Full
		contract.Linearizable = false
		h := newTestCluster(t, 1, memtier.Options{Contract: contract})
		c := h.client()
		c.seen.Store(int64(h.Tier.Zxid()) + 1) // a commit that the new member lacks
		h.kill(0)
		h.start(0)
		<-time.After(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if v, err := c.Read(ctx, tiers.Query{Path: "/"}); err == nil {
			t.Errorf("Read() = zxid %d, want an error until the member has zxid %d", v.Zxid, c.Zxid())
		}
	})
}

func TestClosedConnectionLeavesNoWatchesAtMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		if err := c.AddWatch("/a", tiers.ScopeRecursive, new(eventCounter)); err != nil {
			t.Fatal(err)
		}
		h.net.Down("10.0.1.1")
		<-time.After(time.Minute)
		if _, _, n := h.Tier.WatchStats(); n != 0 {
			t.Errorf("the member has %d watches, want 0", n)
		}
	})
}
