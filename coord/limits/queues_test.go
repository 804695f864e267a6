package limits

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// TestLines: what a program sends without waiting for answers comes in its order, and no faster
// than a limit allows; until somebody may wait for what stands behind.
func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tree, g := memtier.New(memtier.Options{}), new(Gate)
		defer tree.Close()
		p := Over(tree, g, netip.MustParseAddr("10.0.0.7"), "").(*limitedTier)
		if err := g.Set([]Limit{{Client: "10.0.0.7", Op: "create", Rate: 5}}); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		since := func() time.Duration { return time.Since(begun).Round(time.Second) }
		made := 0
		create := func(n int) (all []*tiers.Pending) {
			for range n {
				all = append(all, p.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpCreate, Path: fmt.Sprint("/", made), ACL: tiers.OpenACL}}}))
				made++
			}
			return all
		}
		// inOrder waits for all, and tells whether each comes behind the one before.
		inOrder := func(all []*tiers.Pending) {
			t.Helper()
			last := tiers.Zxid(0)
			for i, x := range all {
				r, err := x.Wait(t.Context())
				if err != nil || r.Zxid <= last {
					t.Errorf("%d: %v behind %v, %v", i, r.Zxid, last, err)
				}
				last = r.Zxid
			}
		}
		inOrder(create(51))
		if since() != 10*time.Second {
			t.Errorf("51 at 5 a second took %v", since())
		}

		begun = time.Now()
		sent := create(20)
		sent = append(sent, p.Submit(t.Context(), tiers.Txn{Waited: true, Ops: []tiers.Op{{
			Kind: tiers.OpDelete, Path: fmt.Sprint("/", made-1), Version: -1}}}))
		if inOrder(sent); since() > 0 {
			t.Errorf("a release has waited for %v", since())
		}
		sent = create(20)
		view, err := p.Follow(t.Context(), tiers.Query{Path: fmt.Sprint("/", made-1)}, nil).
			Wait(t.Context())
		if err != nil || view.View.Stat.Czxid == 0 || since() > 0 {
			t.Errorf("a read has overtaken a write: %+v, %v, after %v", view, err, since())
		}
		inOrder(sent)

		// There are bounds, and what is beyond them was not done.
		sent = create(maxQueued + 10)
		refusals := 0
		for _, x := range sent {
			if _, err, done := x.Result(); done && err != nil {
				var no *tiers.LimitedError
				if refusals++; !errors.As(err, &no) || no.Limit == "" || no.After == 0 {
					t.Error(err)
				}
			}
		}
		if refusals != 10 {
			t.Errorf("%d were refused", refusals)
		}
		// The program has gone, and sends it again elsewhere.
		p.Drop(0)
		for _, x := range sent {
			if _, err := x.Wait(t.Context()); err == nil {
				t.Error("it was done although the program has gone")
			}
		}
		if p.queues.any.Load() || p.queues.txns != 0 || p.queues.bytes != 0 {
			t.Errorf("%d txns of %d bytes are left", p.queues.txns, p.queues.bytes)
		}

		// Nobody waits for longer than five seconds for each, whatever the limit.
		if err := g.Set([]Limit{{Client: "10.0.0.7", Rate: 0.001}}); err != nil {
			t.Fatal(err)
		}
		begun = time.Now()
		if inOrder(create(4)); since() != 15*time.Second {
			t.Errorf("4 took %v", since())
		}
	})
}
