package lock_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/history"
)

const grace = 30 * time.Second

func (l *ledger) granted() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grants
}

// TestRollingRestart: each member goes for less than the grace, the leader of the shards too, and
// finds what it had; nothing else moves.
func TestRollingRestart(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		const count = 10
		l := newLedger()
		keep := lock.KeepShards(grace)
		members, leave := make(map[string]*member), make(map[string]func())
		for _, name := range []string{"a", "b", "c"} {
			members[name] = c.member(nil)
			defer members[name].Leave()
			leave[name] = l.join(t, members[name], name, count, 1, forever, keep)
		}
		<-time.After(time.Minute)
		before := l.owned()
		if len(before["a"])+len(before["b"])+len(before["c"]) != count {
			t.Fatalf("owned: %v", before)
		}
		for _, name := range []string{"a", "b", "c"} {
			grants := l.granted()
			leave[name]()
			members[name].Leave()
			<-time.After(grace - 5*time.Second)
			if now := l.owned(); len(now[name]) != 0 || len(now) != 2 {
				t.Errorf("while %s is away: %v; before: %v", name, now, before)
			}
			leave[name] = l.join(t, members[name], name, count, 1, forever, keep)
			<-time.After(time.Minute)
			if now := l.owned(); fmt.Sprint(now) != fmt.Sprint(before) {
				t.Errorf("after the restart of %s: %v; before: %v", name, now, before)
			}
			if n := l.granted() - grants; n != len(before[name]) {
				t.Errorf("%d shards were granted for the restart of %s, which has %v", n,
					name, before[name])
			}
		}

		leave["a"]() // and does not come back
		<-time.After(grace - 5*time.Second)
		if now := l.owned(); len(now["b"])+len(now["c"]) != count-len(before["a"]) {
			t.Errorf("within the grace: %v", now)
		}
		<-time.After(10 * time.Second)
		if now := l.owned(); len(now["b"]) != 5 || len(now["c"]) != 5 {
			t.Errorf("after the grace: %v", now)
		}

		leave["b"]()
		leave["b"] = l.join(t, members["b"], "b", count, 0, forever, keep) // for good
		<-time.After(5 * time.Second)
		if now := l.owned(); len(now["c"]) != count {
			t.Errorf("when b wants none any more: %v", now)
		}
		leave["b"]()
		leave["c"]()
		c.noShardIsLeft(count)
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}

// mortal is the tier as a process sees it that can be killed: then nothing that it does reaches the
// cluster.
type mortal struct {
	tiers.Tier
	dead atomic.Bool
}

func (m *mortal) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if m.dead.Load() {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return m.Tier.Submit(ctx, txn)
}

// TestKilledOwnerIsBackBeforeItsSessionEnds: it gets its shards again, each when the old session
// has let go of it.
func TestKilledOwnerIsBackBeforeItsSessionEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		const count = 6
		l := newLedger()
		keep := lock.KeepShards(grace)
		other, old, back := c.member(nil), c.timed(), c.member(nil)
		defer other.Leave()
		defer old.Leave()
		defer back.Leave()
		process := &mortal{Tier: old.Backend}
		old.Backend = process
		leaveOther := l.join(t, other, "other", count, 1, forever, keep)
		leaveOld := l.join(t, old, "killed", count, 1, forever, keep)
		<-time.After(time.Minute)
		before, grants := l.owned(), l.granted()
		process.dead.Store(true)
		old.renewals.cut(true)
		buried := make(chan struct{})
		go func() { defer close(buried); leaveOld() }()
		leaveBack := l.join(t, back, "killed", count, 1, forever, keep)
		<-time.After(5 * time.Second)
		if now := l.owned(); len(now["killed"]) != 0 || l.granted() != grants {
			t.Errorf("while the old session lives: %v", now)
		}
		<-time.After(20 * time.Second)
		if now := l.owned(); len(before["killed"]) != 3 || fmt.Sprint(now) != fmt.Sprint(before) ||
			l.granted() != grants+3 {
			t.Errorf("%v, then %v, with %d grants", before, now, l.granted()-grants)
		}
		<-buried
		leaveBack()
		leaveOther()
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}

func TestKeepShardsNeedsAName(t *testing.T) {
	inBubble(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		err := lock.NewShards(m, path, 1, lock.KeepShards(grace)).Join(t.Context(), 1,
			func(context.Context, int, int64) {})
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("without an Identifier: %v", err)
		}
	})
}
