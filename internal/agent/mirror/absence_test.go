package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const transitTime = 100 * time.Millisecond

// eventualUpstream has no replicated zxids, and its feeds deliver each change after transitTime.
type eventualUpstream struct {
	*fakeUpstream
	memberReads atomic.Int32
}

func (*eventualUpstream) Contract(string) tiers.Contract {
	c := memtier.Full
	c.Linearizable, c.ReplicatedZxids = false, false
	return c
}

func (u *eventualUpstream) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	u.memberReads.Add(1)
	return u.tree.Read(ctx, q)
}

func (u *eventualUpstream) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := u.tree.Feed(q)
	return transitFeed{f}, err
}

type transitFeed struct{ tiers.Feed }

func (f transitFeed) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := f.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 {
		<-time.After(transitTime)
	}
	return b, err
}

// newCacheBeforeCreate returns a cache of /a for which the creation of /a/x is in transit.
func newCacheBeforeCreate(t *testing.T) (*Tier, *eventualUpstream) {
	tree := memtier.New(memtier.Options{})
	up := &eventualUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}}
	tier := Over(up, Options{Keep: []string{"/a"}})
	t.Cleanup(func() {
		tier.Close()
		tree.Close()
	})
	expectWrite(t, tree, create("/a"), nil)
	<-time.After(2200 * time.Millisecond)
	expectWrite(t, tree, create("/a/x"), nil)
	<-time.After(transitTime / 2)
	return tier, up
}

func expectWrite(t *testing.T, tier tiers.Tier, op tiers.Op, want error) {
	t.Helper()
	if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}}); !errors.Is(err, want) {
		t.Fatalf("%v %s: %v, want %v", op.Kind, op.Path, err, want)
	}
}

func TestDeletedZnodeDoesNotReappearInLaggingCache(t *testing.T) {
	expectMissing := func(t *testing.T, tier tiers.Tier, fresh bool) {
		t.Helper()
		_, err := tier.Read(t.Context(), tiers.Query{Path: "/a/x", Fresh: fresh})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Fatalf("read /a/x: %v, want ErrNoNode", err)
		}
	}
	for name, observe := range map[string]func(t *testing.T, agent, member tiers.Tier){
		"delete": func(t *testing.T, agent, _ tiers.Tier) { expectWrite(t, agent, remove("/a/x"), nil) },
		"failed write": func(t *testing.T, agent, member tiers.Tier) {
			expectWrite(t, member, remove("/a/x"), nil)
			expectWrite(t, agent, set("/a/x", ""), tiers.ErrNoNode)
		},
		"read": func(t *testing.T, agent, member tiers.Tier) {
			expectWrite(t, member, remove("/a/x"), nil)
			expectMissing(t, agent, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				tier, up := newCacheBeforeCreate(t)
				observe(t, tier, up.tree)
				for range 40 {
					expectMissing(t, tier, false)
					<-time.After(transitTime / 10)
				}
				up.memberReads.Store(0)
				if expectMissing(t, tier, false); up.memberReads.Load() > 0 {
					t.Error("the member served a read after the cache had caught up")
				}
			})
		})
	}
}

func TestSessionReadsParentAfterDeleteOfUncachedChild(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier, _ := newCacheBeforeCreate(t)
		id := tiers.SessionID(1)
		txn := tiers.Txn{Session: id, Ops: []tiers.Op{remove("/a/x")}}
		if _, err := tiers.Do(t.Context(), tier, txn); err != nil {
			t.Fatalf("delete /a/x: %v", err)
		}
		r, err := tier.Follow(t.Context(), tiers.Query{Path: "/a", Session: id}, nil).Wait(t.Context())
		if got := r.View.Stat.Cversion; got != 2 {
			t.Errorf("cversion of /a = %d, %v, want 2", got, err)
		}
	})
}
