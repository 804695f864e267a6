package mirror

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// observer is one way for a client to learn of a change that q shows. It is called before the
// change, and returns the function that learns of it, or nil if that needs no call.
type observer func(ctx context.Context, t *testing.T, tier *Tier, q tiers.Query) (learn func())

func feedObserver(cached bool) observer {
	return func(ctx context.Context, t *testing.T, tier *Tier, _ tiers.Query) func() {
		f, err := tier.Feed(tiers.FeedQuery{Path: "/fast", Cached: cached})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(f.Close)
		nextChanges(t, f)
		return func() {
			for changed := false; !changed; {
				b, err := f.Next(ctx)
				if err != nil {
					t.Fatal(err)
				}
				changed = len(b.Changes) > 0
			}
		}
	}
}

// eventObserver learns of the change as soon as the cache has it.
func eventObserver(_ context.Context, t *testing.T, tier *Tier, _ tiers.Query) func() {
	if err := tier.AddWatch("/fast", tiers.ScopeRecursive, new(events)); err != nil {
		t.Fatal(err)
	}
	<-time.After(time.Second)
	return nil
}

var readObservers = map[string]observer{
	"cached read": func(ctx context.Context, _ *testing.T, tier *Tier, q tiers.Query) func() {
		return func() { tier.Read(ctx, q) }
	},
	"part of a cached read": func(ctx context.Context, _ *testing.T, tier *Tier, q tiers.Query) func() {
		whole := tiers.Query{Path: "/fast/other", Session: q.Session, Want: tiers.WantParts,
			Parts: []tiers.Part{{Path: "/fast/other", Want: tiers.WantData}, {Path: q.Path, Want: q.Want}}}
		return func() { tier.Read(ctx, whole) }
	},
	"uncached read": func(ctx context.Context, _ *testing.T, tier *Tier, q tiers.Query) func() {
		return func() { tier.Uncopied().Read(ctx, q) }
	},
	"uncached ordered read": func(ctx context.Context, _ *testing.T, tier *Tier, q tiers.Query) func() {
		return func() { tier.Uncopied().Follow(ctx, q, nil).Wait(ctx) }
	},
}

// A client learns of a change to one subtree, whose cache is current. Its next read of another
// subtree, whose cache lags, must include the write that preceded that change.
func TestReadIncludesWritesBeforeAnyChangeThatClientHasSeen(t *testing.T) {
	acl := tiers.Op{Kind: tiers.OpSetACL, Path: "/fast/dir/x", Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}}
	changes := map[string]struct {
		path string
		ops  []tiers.Op
	}{
		"data":           {"/fast/dir/x", []tiers.Op{set("/fast/dir/x", "new")}},
		"ACL":            {"/fast/dir/x", []tiers.Op{acl}},
		"creation":       {"/fast/dir/y", []tiers.Op{create("/fast/dir/y")}},
		"children":       {"/fast/dir", []tiers.Op{remove("/fast/dir/x")}},
		"deletion":       {"/fast/dir/x", []tiers.Op{remove("/fast/dir/x")}},
		"deleted parent": {"/fast/dir/x", []tiers.Op{remove("/fast/dir/x"), remove("/fast/dir")}},
		"deleted subtree": {"/fast/dir/x", []tiers.Op{
			remove("/fast/dir/x"), remove("/fast/dir"), remove("/fast/other"), remove("/fast"),
		}},
	}
	type client struct {
		learns, reads tiers.SessionID
		remote        bool
	}
	run := func(t *testing.T, observe observer, c client, path string, ops []tiers.Op) {
		faketime.Test(t, func(t *testing.T) {
			contract := memtier.Full
			contract.Tier, contract.Linearizable = "readonly", false
			tree := memtier.New(memtier.Options{Contract: contract})
			defer tree.Close()
			applyOps(t, tree, create("/slow"), create("/fast"), create("/fast/other"), create("/fast/dir"),
				create("/fast/dir/x"))
			up := &unevenUpstream{fakeUpstream: &fakeUpstream{Tier: tree, tree: tree}, slowPath: "/slow"}
			tier := Over(up, Options{Keep: []string{"/fast", "/slow"}, Own: true})
			defer tier.Close()
			<-time.After(time.Second)
			ctx := t.Context()
			if c.remote {
				ctx = sideband.ForClient(ctx)
			}
			read := func() string {
				v, err := tier.Read(ctx, tiers.Query{Path: "/slow", Session: c.reads, Want: tiers.WantData})
				if err != nil {
					t.Fatal(err)
				}
				return string(v.Data)
			}
			read() // a session that is first seen later starts at the mark of all clients
			learn := observe(ctx, t, tier, tiers.Query{Path: path, Session: c.learns, Want: tiers.WantData})
			applyOps(t, tree, set("/slow", "new"))
			synctest.Wait()
			applyOps(t, tree, ops...)
			<-time.After(100 * time.Millisecond)
			if learn != nil {
				if got := read(); got != "" {
					t.Fatalf("Read(/slow) before the client has seen a change = %q, want the cached value", got)
				}
				learn()
			}
			if got := read(); got != "new" {
				t.Errorf("Read(/slow) after the client has seen a later change = %q, want new", got)
			}
		})
	}
	for change, x := range changes {
		for name, observe := range readObservers {
			for _, c := range []client{{learns: 1}, {learns: 1, reads: 2}, {learns: 1, reads: 1, remote: true}} {
				t.Run(fmt.Sprintf("%s/%s/%+v", change, name, c), func(t *testing.T) {
					run(t, observe, c, x.path, x.ops)
				})
			}
		}
		if change != "ACL" { // which has no event
			t.Run(change+"/event", func(t *testing.T) { run(t, eventObserver, client{reads: 1}, x.path, x.ops) })
		}
		for name, cached := range map[string]bool{"feed from the cache": true, "feed from the member": false} {
			t.Run(change+"/"+name, func(t *testing.T) {
				run(t, feedObserver(cached), client{reads: 1}, x.path, x.ops)
			})
		}
	}
}
