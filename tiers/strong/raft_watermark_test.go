package strong

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestWatermarkRunsCallbacksWhenReached(t *testing.T) {
	var w watermark
	var ran []uint64
	for _, level := range []uint64{0, 3, 5, 4} {
		w.onReach(level, func() { ran = append(ran, level) })
	}
	if len(ran) != 1 {
		t.Errorf("callbacks run at level 0 = %v, want [0]", ran)
	}
	w.advance(4)
	w.advance(2)
	if len(ran) != 3 || w.load() != 4 {
		t.Errorf("level = %d with callbacks %v, want level 4 and 3 callbacks", w.load(), ran)
	}
	for level, want := range map[uint64]bool{4: true, 6: false} {
		got := false
		select {
		case <-w.reached(level):
			got = true
		default:
		}
		if got != want {
			t.Errorf("at level 4, reached(%d) is closed = %t, want %t", level, got, want)
		}
	}
}

// A ZooKeeper client that has seen another cluster's zxid requests it in every handshake.
func TestAbandonedWaitForZxidLeavesNoWaiter(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		m := c.members[0]
		next := m.tier.tree.Zxid() + 1
		other := m.tier.zxid.reached(uint64(next))

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := m.tier.Read(ctx, tiers.Query{Path: "/", AtLeast: next})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("read of a future zxid = %v, want a timeout", err)
		}

		m.tier.zxid.mu.Lock()
		waiters := len(m.tier.zxid.waiters)
		m.tier.zxid.mu.Unlock()
		if waiters != 1 {
			t.Errorf("%d waiters remain, want only the one that has not given up", waiters)
		}
		m.do(t, 0, create("/a", "", tiers.Persistent))
		select {
		case <-other:
		case <-time.After(time.Second):
			t.Error("the other waiter is still blocked after its zxid was applied")
		}
	})
}
