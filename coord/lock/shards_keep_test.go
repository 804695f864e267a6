package lock_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/history"
	"github.com/strata-coord/strata/tiers"
)

const grace = 30 * time.Second

func (l *ownershipLog) granted() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.grants
}

// Each member, including the coordinator, restarts within the grace period and gets its shards
// back. No other shard moves.
func TestKeepShardsSurvivesRollingRestart(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const count = 10
		l := newOwnershipLog()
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
			t.Fatalf("owned shards = %v, want %d in total", before, count)
		}
		for _, name := range []string{"a", "b", "c"} {
			grants := l.granted()
			leave[name]()
			members[name].Leave()
			<-time.After(grace - 5*time.Second)
			if now := l.owned(); len(now[name]) != 0 || len(now) != 2 {
				t.Errorf("while %s is down, owned shards = %v, want the others unchanged from %v",
					name, now, before)
			}
			leave[name] = l.join(t, members[name], name, count, 1, forever, keep)
			<-time.After(time.Minute)
			if now := l.owned(); fmt.Sprint(now) != fmt.Sprint(before) {
				t.Errorf("after the restart of %s, owned shards = %v, want %v", name, now, before)
			}
			if n := l.granted() - grants; n != len(before[name]) {
				t.Errorf("%d grants after the restart of %s, want one for each of %v", n,
					name, before[name])
			}
		}

		leave["a"]() // permanently
		<-time.After(grace - 5*time.Second)
		if now := l.owned(); len(now["b"])+len(now["c"]) != count-len(before["a"]) {
			t.Errorf("within the grace period, owned shards = %v, want those of a unassigned", now)
		}
		<-time.After(10 * time.Second)
		if now := l.owned(); len(now["b"]) != 5 || len(now["c"]) != 5 {
			t.Errorf("after the grace period, owned shards = %v, want 5 each for b and c", now)
		}

		leave["b"]()
		leave["b"] = l.join(t, members["b"], "b", count, 0, forever, keep) // weight 0 ends the reservation
		<-time.After(5 * time.Second)
		if now := l.owned(); len(now["c"]) != count {
			t.Errorf("after b rejoined with weight 0, owned shards = %v, want all on c", now)
		}
		leave["b"]()
		leave["c"]()
		c.expectNoShardZnodes(count)
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}

// killableTier simulates a killed process: once dead is set, no write reaches the cluster.
type killableTier struct {
	tiers.Tier
	dead atomic.Bool
}

func (m *killableTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if m.dead.Load() {
		return tiers.Completed(tiers.Receipt{}, tiers.ErrUnavailable)
	}
	return m.Tier.Submit(ctx, txn)
}

// The restarted member gets its shards back, but only after its previous session has expired.
func TestKeepShardsWhenMemberRejoinsBeforeSessionExpires(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		const count = 6
		l := newOwnershipLog()
		keep := lock.KeepShards(grace)
		other, old, back := c.member(nil), c.partitionableMember(), c.member(nil)
		defer other.Leave()
		defer old.Leave()
		defer back.Leave()
		process := &killableTier{Tier: old.Backend}
		old.Backend = process
		leaveOther := l.join(t, other, "other", count, 1, forever, keep)
		leaveOld := l.join(t, old, "killed", count, 1, forever, keep)
		<-time.After(time.Minute)
		before, grants := l.owned(), l.granted()
		process.dead.Store(true)
		old.renewals.setPartitioned(true)
		oldExited := make(chan struct{})
		go func() { defer close(oldExited); leaveOld() }()
		leaveBack := l.join(t, back, "killed", count, 1, forever, keep)
		<-time.After(5 * time.Second)
		if now := l.owned(); len(now["killed"]) != 0 || l.granted() != grants {
			t.Errorf("while the old session is alive, owned shards = %v, want no new grants", now)
		}
		<-time.After(20 * time.Second)
		if now := l.owned(); len(before["killed"]) != 3 || fmt.Sprint(now) != fmt.Sprint(before) ||
			l.granted() != grants+3 {
			t.Errorf("owned shards changed from %v to %v with %d grants, want no change and 3 grants",
				before, now, l.granted()-grants)
		}
		<-oldExited
		leaveBack()
		leaveOther()
		if err := l.rec.Check(history.Options{}); err != nil {
			t.Error(err)
		}
	})
}

func TestKeepShardsRequiresIdentifier(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		m := c.member(nil)
		defer m.Leave()
		err := lock.NewShards(m, path, 1, lock.KeepShards(grace)).Join(t.Context(), 1,
			func(context.Context, int, int64) {})
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Join without an Identifier = %v, want ErrBadArguments", err)
		}
	})
}
