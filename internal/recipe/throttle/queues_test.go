package throttle

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic"
)

// Pipelined writes are applied in order, at the limit's rate. A request that must not wait, such as
// a lock release or a read, flushes the writes queued before it.
func TestWriteQueuesThrottleInOrder(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, g := memtier.New(memtier.Options{}), new(gate.Gate)
		defer tree.Close()
		p := Over(tree, g, netip.MustParseAddr("10.0.0.7"), "").(*limitedTier)
		if err := g.Set([]traffic.Limit{{Client: "10.0.0.7", Op: "create", Rate: 5}}); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		since := func() time.Duration { return time.Since(start).Round(time.Second) }
		created := 0
		create := func(n int) (all []*tiers.Pending) {
			for range n {
				all = append(all, p.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpCreate, Path: fmt.Sprint("/", created), ACL: tiers.OpenACL}}}))
				created++
			}
			return all
		}
		// inOrder waits for the transactions, and checks that their zxids increase.
		inOrder := func(all []*tiers.Pending) {
			t.Helper()
			last := tiers.Zxid(0)
			for i, x := range all {
				r, err := x.Wait(t.Context())
				if err != nil || r.Zxid <= last {
					t.Errorf("transaction %d has zxid %v after %v with error %v, want a higher zxid and no error",
						i, r.Zxid, last, err)
				}
				last = r.Zxid
			}
		}
		inOrder(create(51))
		if since() != 10*time.Second {
			t.Errorf("51 writes at 5 per second took %v, want 10s", since())
		}

		start = time.Now()
		sent := create(20)
		sent = append(sent, p.Submit(t.Context(), tiers.Txn{Waited: true, Ops: []tiers.Op{{
			Kind: tiers.OpDelete, Path: fmt.Sprint("/", created-1), Version: -1}}}))
		if inOrder(sent); since() > 0 {
			t.Errorf("an awaited transaction was delayed by %v, want 0s", since())
		}
		sent = create(20)
		view, err := p.Follow(t.Context(), tiers.Query{Path: fmt.Sprint("/", created-1)}, nil).
			Wait(t.Context())
		if err != nil || view.View.Stat.Czxid == 0 || since() > 0 {
			t.Errorf("read after queued writes = %+v, %v after %v, want the last write without a delay",
				view, err, since())
		}
		inOrder(sent)

		// The queue is bounded, and rejects the writes that do not fit.
		sent = create(maxQueued + 10)
		refusals := 0
		for _, x := range sent {
			if _, err, done := x.Result(); done && err != nil {
				var limited *tiers.LimitedError
				if refusals++; !errors.As(err, &limited) || limited.Limit == "" || limited.After == 0 {
					t.Errorf("rejected write = %v, want a LimitedError with a limit and a delay", err)
				}
			}
		}
		if refusals != 10 {
			t.Errorf("%d writes were rejected, want 10", refusals)
		}
		// The client disconnects, and may resend its writes to another member.
		p.Drop(0)
		for _, x := range sent {
			if _, err := x.Wait(t.Context()); err == nil {
				t.Error("a queued write was applied after Drop, want an error")
			}
		}
		if p.queues.any.Load() || p.queues.txns != 0 || p.queues.bytes != 0 {
			t.Errorf("%d transactions of %d bytes remain queued, want none",
				p.queues.txns, p.queues.bytes)
		}

		// No write waits more than five seconds at the head of the queue, however low the rate.
		if err := g.Set([]traffic.Limit{{Client: "10.0.0.7", Rate: 0.001}}); err != nil {
			t.Fatal(err)
		}
		start = time.Now()
		if inOrder(create(4)); since() != 15*time.Second {
			t.Errorf("4 writes took %v, want 15s", since())
		}
	})
}

// hookedTier calls a function in place of a validation.
type hookedTier struct {
	tiers.Tier
	validate func()
}

func (h *hookedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	h.validate()
	return h.Tier.Submit(ctx, txn)
}

func TestQueueCannotBeBypassedWhileItsLastWriteIsValidated(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tree, g := memtier.New(memtier.Options{}), new(gate.Gate)
		defer tree.Close()
		if err := g.Set([]traffic.Limit{{Client: "10.0.0.7", Op: "create", Rate: 1}}); err != nil {
			t.Fatal(err)
		}
		hooked := &hookedTier{Tier: tree}
		p := Over(hooked, g, netip.MustParseAddr("10.0.0.7"), "").(*limitedTier)
		var mayBypass bool
		hooked.validate = func() { mayBypass = !p.queues.any.Load() }
		var last *tiers.Pending
		for i := range 3 {
			last = p.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{{
				Kind: tiers.OpCreate, Path: fmt.Sprint("/", i), ACL: tiers.OpenACL}}})
		}
		if _, err := last.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if mayBypass {
			t.Error("a later request could bypass the last queued write during its validation")
		}
	})
}
