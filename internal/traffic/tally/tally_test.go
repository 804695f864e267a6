package tally

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
	"github.com/strata-coord/strata/traffic"
)

// sink stores the recorded requests.
type sink struct{ requests []traffic.Request }

func (s *sink) Sample(uint32) (weight int, whole, wanted bool) { return 1, true, true }
func (s *sink) Record(r *traffic.Request) {
	s.requests = append(s.requests, *r)
}
func (s *sink) RecordEvent(*traffic.Event) {}
func (s *sink) RecordLeft(*traffic.Left)   {}

// slow delays each read by a second and records its caller.
type slow struct {
	tiers.Tier
	callers [][]tiers.Identity
}

func (s *slow) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	s.callers = append(s.callers, q.Caller)
	<-time.After(time.Second)
	return s.Tier.Read(ctx, q)
}

func TestWrapperRecordsAndTagsApplicationRequests(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		records, below := new(sink), &slow{Tier: memtier.New(memtier.Options{})}
		m := New(Config{Tag: "shop", Sink: records, Sums: true})
		tree := m.Over(below)
		if Below(tree) != tiers.Tier(below) || Below(below) != tiers.Tier(below) {
			t.Error("Below() did not return the unwrapped tier")
		}
		ctx := traffic.WithTag(t.Context(), "night job")
		for range 2 {
			_, _ = tiers.Do(ctx, tree, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: "/a",
				Data: []byte("1"), Mode: tiers.Persistent, ACL: tiers.OpenACL}}}) // the second one fails
		}
		for _, q := range []tiers.Query{{Path: "/a", Want: tiers.WantData}, {Path: "/b"},
			{Path: "/b", Want: tiers.WantChildren, Caller: []tiers.Identity{tiers.Anyone}},
			{Path: "/a", Caller: []tiers.Identity{{Scheme: "digest", ID: "joe:secret"}}}} {
			_, _ = tree.Read(t.Context(), q) // some fail
		}
		unrecorded := traffic.WithCaller(t.Context(), traffic.Caller{Untold: true})
		_, _ = tree.Read(unrecorded, tiers.Query{Path: "/a"}) // must not be recorded
		want := []traffic.Request{
			{Op: "create", Path: "/a", Tag: "night job"},
			{Op: "create", Path: "/a", Tag: "night job", Error: "NodeExists"},
			{Op: "getData", Path: "/a", Tag: "shop", Took: time.Second},
			{Op: "exists", Path: "/b", Tag: "shop", Took: time.Second},
			{Op: "getChildren", Path: "/b", Tag: "shop", Took: time.Second, Error: "NoNode"},
			{Op: "exists", Path: "/a", Tag: "shop", Took: time.Second, Identity: "digest:joe"},
		}
		for i, r := range records.requests {
			if w := want[i]; r.Op != w.Op || r.Path != w.Path || r.Tag != w.Tag ||
				r.Took != w.Took || r.Error != w.Error || r.Identity != w.Identity {
				t.Errorf("request %d = %+v, want %+v", i, r, w)
			}
		}
		if r := records.requests; len(r) != len(want) || r[0].Value == 0 || r[0].Value != r[1].Value {
			t.Errorf("recorded %+v, want %d requests, and equal value hashes for the two creates",
				r, len(want))
		}
		// The tag is added to each caller, except to the anonymous one.
		if tag := []tiers.Identity{tiers.Tag("shop")}; !slices.Equal(below.callers[0], tag) ||
			!tiers.IsAnyone(below.callers[2]) || len(below.callers[3]) != 2 {
			t.Errorf("callers = %v, want the tag added to all but the anonymous caller", below.callers)
		}
		s := m.Stats()
		if s.Reads.Count != 4 || s.Reads.Errors != 1 || s.Writes.Count != 2 ||
			s.Writes.Errors != 1 ||
			s.Reads.Mean() != time.Second || s.Reads.Quantile(0.99) < time.Second ||
			s.Reads.Quantile(0.99) > 1100*time.Millisecond {
			t.Errorf("Stats() = %+v, want 4 reads of 1s and 2 writes, with one error each", s)
		}
	})
}

func TestLatenciesAtHistogramBoundsFallIntoCorrectBuckets(t *testing.T) {
	for i := range traffic.LatencyBuckets - 1 {
		if b := traffic.LatencyBound(i); bucketOf(b-1) != i || bucketOf(b) != i+1 {
			t.Errorf("buckets below and at %v = %d and %d, want %d and the next", b, bucketOf(b-1),
				bucketOf(b), i)
		}
	}
	if bucketOf(-1) != 0 || bucketOf(time.Hour) != traffic.LatencyBuckets-1 {
		t.Errorf("bucketOf(-1) = %d, bucketOf(1h) = %d; want the first and last bucket",
			bucketOf(-1), bucketOf(time.Hour))
	}
}

// File sync rereads its znodes after each event of a persistent watch, and every "strata lock
// --no-wait" lists the lock's queue. Neither is polling that an operator should limit.
func TestAdviceIgnoresReadsOfRecipes(t *testing.T) {
	queue := tiers.Query{Path: "/a", Want: tiers.WantChildren, Contender: "end"}
	for name, c := range map[string]struct {
		query    tiers.Query
		findings int
	}{
		"an application's read":          {tiers.Query{Path: "/", Want: tiers.WantData}, 1},
		"file sync":                      {tiers.Query{Path: "/", Want: tiers.WantData, Fresh: true}, 0},
		"a watcher":                      {tiers.Query{Path: "/", Want: tiers.WantData, Prefix: true}, 0},
		"a lock whose parent is missing": {queue, 0},
		"the status of a shard group":    {tiers.Query{Path: "/", Want: tiers.WantData, Local: true}, 0},
		"a read-only ZooKeeper client": {tiers.Query{Path: "/", Want: tiers.WantData, Local: true,
			Session: 7}, 1},
		"a snapshot of configuration": {tiers.Query{Path: "/", Want: tiers.WantParts, Fresh: true,
			Parts: []tiers.Part{{Path: "/", Want: tiers.WantData}}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			below, live := memtier.New(memtier.Options{}), advice.Beside(new(sink))
			defer below.Close()
			tree := New(Config{Sink: live}).Over(below)
			for range 50 {
				_, _ = tree.Read(t.Context(), c.query) // errors are part of the traffic
			}
			if got := live.Findings(time.Minute, 10); len(got) != c.findings {
				t.Errorf("Findings() = %+v, want %d", got, c.findings)
			}
		})
	}
}
