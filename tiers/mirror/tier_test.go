package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// far is a tree in memory as if it were at the far end of a connection.
type far struct {
	tiers.Tier // with sessions

	tree  *memtier.Tier
	reads atomic.Int64
}

func (f *far) Zxid() tiers.Zxid                           { return f.tree.Zxid() }
func (f *far) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return f.tree.Feed(q) }

func (f *far) Whereabouts() (string, []string) { return "", nil }
func (f *far) Cut() bool                       { return false }
func (f *far) FeedsOnly() bool                 { return false }

func (f *far) Prefixes() []string { return []string{"/other/route", "/"} }

func (f *far) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	f.reads.Add(1)
	return f.Tier.Read(ctx, q)
}

// A tree that is mirrored keeps its contract.
func TestConformance(t *testing.T) {
	local := memtier.Full
	local.Tier, local.Linearizable = "readonly", false
	for name, o := range map[string]Options{
		"what is used": {}, "everything": {Keep: []string{"/"}}, "nothing": {Room: -1},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Run(t, tiertest.Harness{
				Bubble: synctest.Test,
				New: func(t *testing.T, _ int) *tiertest.Cluster {
					tree := memtier.New(memtier.Options{Contract: local})
					sessions := memtier.NewSessions(tree, time.Second, time.Minute)
					up := &far{Tier: sessions.Tier(), tree: tree}
					tier := Over(up, o)
					t.Cleanup(func() {
						tier.Close()
						sessions.Stop()
						tree.Close()
						t.Logf("%d reads went up", up.reads.Load())
					})
					// With a watch, writes are answered behind the copies: what is fed from them is
					// then as new as the suite expects of a tree.
					tier.mirror.hub.Add("/elsewhere", tiers.ScopeData, new(events))
					m := tiertest.Member{Tier: tier, Sessions: tier.Sessions(sessions)}
					if o.Room >= 0 {
						m.Feeder = tier.Mirror()
					}
					return &tiertest.Cluster{Members: []tiertest.Member{m}}
				},
			})
		})
	}
}

// slow is a far tree whose feeds tell changes late.
type slow struct {
	*far
	by time.Duration
}

func (s slow) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f, err := s.far.Feed(q)
	return late{f, s.by}, err
}

type late struct {
	tiers.Feed
	by time.Duration
}

func (l late) Next(ctx context.Context) (*tiers.Batch, error) {
	b, err := l.Feed.Next(ctx)
	if err == nil && len(b.Changes) > 0 {
		<-time.After(l.by)
	}
	return b, err
}

// No read shows a change before those who watch have heard of it, however late the copy is. If that
// takes too long, the read says so.
func TestReadBehindTheEvent(t *testing.T) {
	for _, by := range []time.Duration{2 * time.Second, 15 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			local := memtier.Full
			local.Tier, local.Linearizable = "readonly", false
			tree := memtier.New(memtier.Options{Contract: local})
			defer tree.Close()
			do := func(op tiers.Op) tiers.Zxid {
				r, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
				return r.Zxid
			}
			do(create("/a"))
			tier := Over(slow{&far{Tier: tree, tree: tree}, by}, Options{Keep: []string{"/a"}})
			defer tier.Close()
			for tier.Mirror().Find("/a") == nil || !tier.Mirror().Find("/a").Wait(t.Context()) {
				<-time.After(time.Second)
			}
			heard := new(events)
			if err := tier.AddWatch("/a", tiers.ScopePersistent, heard); err != nil {
				t.Fatal(err)
			}
			q := tiers.Query{Path: "/a", Want: tiers.WantData, AtLeast: do(set("/a", "new"))}
			v, err := tier.Read(t.Context(), q)
			switch told := heard.take(); {
			case by < readBarrierTimeout && (err != nil || string(v.Data) != "new" || len(told) != 1):
				t.Errorf("read %q, %v, behind the events %q", v.Data, err, told)
			case by > readBarrierTimeout && (!errors.Is(err, tiers.ErrUnavailable) || v.Data != nil):
				t.Errorf("read %q, %v, without an event", v.Data, err)
			}
		})
	}
}

// An answer from above that waits for the copy, where there are watches, grows older meanwhile.
func TestAgesWhileItWaits(t *testing.T) {
	for _, bound := range []time.Duration{0, 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			local := memtier.Full
			local.Tier, local.Linearizable, local.MaxStaleness = "readonly", false, bound
			tree := memtier.New(memtier.Options{Contract: local})
			defer tree.Close()
			do := func(op tiers.Op) tiers.Zxid {
				r, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}})
				if err != nil {
					t.Fatal(err)
				}
				return r.Zxid
			}
			do(create("/a"))
			up := slow{&far{Tier: tree, tree: tree}, 300 * time.Millisecond}
			tier := Over(up, Options{Keep: []string{"/a"}})
			defer tier.Close()
			if err := tier.AddWatch("/a", tiers.ScopePersistent, new(events)); err != nil {
				t.Fatal(err)
			}
			z, begun := do(set("/a", "new")), time.Now()
			v, err := tier.Read(t.Context(), tiers.Query{Path: "/a", Want: tiers.WantData,
				AtLeast: z})
			if took := time.Since(begun); bound == 0 &&
				(err != nil || v.Staleness < took || took == 0) {
				t.Errorf("%v old after %v: %v", v.Staleness, took, err)
			}
			if bound > 0 && !errors.Is(err, tiers.ErrStale) {
				t.Errorf("beyond the bound of %v: %v old, %v", bound, v.Staleness, err)
			}
		})
	}
}

// Who is told that a version is not the znode's has heard of the change before, if it watches.
func TestRefusedBehindTheEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := memtier.Full
		local.Tier, local.Linearizable = "readonly", false
		tree := memtier.New(memtier.Options{Contract: local})
		defer tree.Close()
		for _, op := range []tiers.Op{create("/a"), set("/a", "1")} {
			if _, err := tiers.Do(t.Context(), tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
		}
		up := slow{&far{Tier: tree, tree: tree}, 300 * time.Millisecond}
		tier := Over(up, Options{Keep: []string{"/a"}})
		defer tier.Close()
		heard := new(events)
		if err := tier.AddWatch("/a", tiers.ScopePersistent, heard); err != nil {
			t.Fatal(err)
		}
		mine := set("/a", "mine")
		mine.Version = 1
		if _, err := tiers.Do(t.Context(), tree,
			tiers.Txn{Ops: []tiers.Op{set("/a", "2")}}); err != nil {
			t.Fatal(err)
		}
		_, err := tiers.Do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{mine}})
		if told := heard.take(); !errors.Is(err, tiers.ErrBadVersion) || len(told) != 1 {
			t.Errorf("%v, behind the events %q", err, told)
		}
	})
}
