package data_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// scanMeter counts the reads of a listing, and the entries of its pages.
type scanMeter struct {
	tiers.Tier
	wants            map[tiers.Want]int
	entries, largest int
	// before, if set, is called before each read, and may change the query.
	before func(q *tiers.Query)
}

func newScanMeter(t tiers.Tier) *scanMeter { return &scanMeter{Tier: t, wants: map[tiers.Want]int{}} }

func (m *scanMeter) ReadsParts() bool       { return tiers.ReadsParts(m.Tier) }
func (m *scanMeter) Scans(path string) bool { return tiers.Scans(m.Tier, path) }

func (m *scanMeter) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	m.wants[q.Want]++
	if m.before != nil {
		m.before(&q)
	}
	v, err := m.Tier.Read(ctx, q)
	if v.Page != nil {
		m.entries, m.largest = m.entries+len(v.Page.Entries), max(m.largest, v.Page.Size(0))
	}
	return v, err
}

func (m *scanMeter) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	return tiers.FollowAnswered(ctx, m, q, after)
}

func TestListScansOnEachBuiltInRoute(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		for i, n := range nodes[2:] {
			for _, route := range []string{"/app", "/config", "/services"} {
				dir := fmt.Sprint(route, "/", i)
				for _, name := range []string{"a", "b", "c", "d"} {
					mustPut(t, n, dir+"/"+name, []byte(name))
				}
				for range 3 { // an agent starts to cache the directory
					m := newScanMeter(n.Tier())
					got := listed(t, memNode{m}, dir, data.WithValues(), data.From("b"), data.Limit(2))
					if !slices.Equal(got, []string{"b=b", "c=c"}) || len(m.wants) != 1 || m.entries != 2 {
						t.Errorf("page of %s = %q from the reads %v with %d entries, want one scan of b and c",
							dir, got, m.wants, m.entries)
					}
					m = newScanMeter(n.Tier())
					got = listed(t, memNode{m}, dir, data.WithValues())
					if len(got) != 4 || len(m.wants) != 2 || m.wants[tiers.WantChildren] != 1 || m.entries != 4 {
						t.Errorf("List(%s) = %q from the reads %v, want one listing and a scan", dir, got, m.wants)
					}
				}
			}
		}
	})
}

func TestListPagesDirectoryThatContainsRoutes(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		for _, n := range nodes[2:] {
			m := newScanMeter(n.Tier())
			got := listed(t, memNode{m}, "/", data.WithValues(), data.Prefix("serv"), data.Limit(1))
			if !slices.Equal(got, []string{"services="}) || m.wants[tiers.WantScan] != 0 {
				t.Errorf("page of / = %q from the reads %v, want the mount point and no scan", got, m.wants)
			}
			_, err := n.Tier().Read(t.Context(),
				tiers.Query{Path: "/", Want: tiers.WantScan, Scan: &tiers.Scan{Want: tiers.WantData}})
			if !errors.Is(err, tiers.ErrContract) {
				t.Errorf("scan of / = %v, want ErrContract", err)
			}
		}
	})
}

func TestListIsTheSameWithAndWithoutScans(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		const children = 1200 // more than one batch
		rng := rand.New(rand.NewPCG(1, 2))
		name := func() string { return fmt.Sprint(rng.IntN(10 * children)) }
		private := []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
		tr.put("/t", "")
		for range children {
			op := tiers.Op{Kind: tiers.OpCreate, Path: "/t/" + name(), Data: []byte(name()), ACL: tiers.OpenACL}
			if rng.IntN(5) == 0 {
				op.ACL = private
			}
			if _, err := tiers.Do(t.Context(), tr.memory, tiers.Txn{Ops: []tiers.Op{op}}); err != nil &&
				!errors.Is(err, tiers.ErrNodeExists) {
				t.Fatal(err)
			}
		}

		for trial := range 48 {
			var opts []data.Option
			for bit, o := range []data.Option{
				data.WithValues(), data.From(name()), data.Prefix(name()[:1]), data.Limit(1 + rng.IntN(200)),
			} {
				if trial&(1<<bit) != 0 {
					opts = append(opts, o)
				}
			}
			want := listed(t, memNode{&responseMeter{Tier: tr.memory}}, "/t", opts...)
			if got := listed(t, tr, "/t", opts...); !slices.Equal(got, want) {
				t.Fatalf("trial %d: List = %q with scans, but %q without", trial, got, want)
			}

			// After its first page, the listing reaches a member that returns only the Stat.
			m := newScanMeter(tr.memory)
			m.before = func(q *tiers.Query) {
				if q.Want == tiers.WantScan && m.wants[tiers.WantScan] > 1 {
					q.Want = tiers.WantStat
				} else if q.Want == tiers.WantScan {
					q.Scan.Limit = 1
				}
			}
			if got := listed(t, memNode{m}, "/t", opts...); !slices.Equal(got, want) {
				t.Fatalf("trial %d: List = %q across a failover, want %q", trial, got, want)
			}
		}
	})
}

func TestListOptionsSelectChildren(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		for _, name := range []string{"a", "b", "b1", "b2", "c"} {
			tr.put("/t/"+name, "")
		}
		for name, c := range map[string]struct {
			opts []data.Option
			want []string
		}{
			"prefix":             {[]data.Option{data.Prefix("b")}, []string{"b=", "b1=", "b2="}},
			"limit":              {[]data.Option{data.Limit(2)}, []string{"a=", "b="}},
			"limit past the end": {[]data.Option{data.From("b2"), data.Limit(9)}, []string{"b2=", "c="}},
			"from within prefix": {[]data.Option{data.Prefix("b"), data.From("b1"), data.Limit(9)}, []string{"b1=", "b2="}},
			"from after prefix":  {[]data.Option{data.Prefix("b"), data.From("c")}, nil},
		} {
			if got := listed(t, tr, "/t", c.opts...); !slices.Equal(got, c.want) {
				t.Errorf("%s: List = %q, want %q", name, got, c.want)
			}
		}
		if err := firstError(data.List(t.Context(), tr, "/t", data.Limit(0))); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("List with Limit(0) = %v, want ErrBadArguments", err)
		}
		if err := firstError(data.List(t.Context(), tr, "/none", data.Limit(1))); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("page of a missing directory = %v, want ErrNoNode", err)
		}
	})
}

func TestListWithoutLimitKeepsItsNames(t *testing.T) {
	for name, c := range map[string]struct {
		change func(tr *tree) // between the reads of the names and of the values
		want   []string
	}{
		"children change": {func(tr *tree) {
			tr.put("/t/b", "2")
			tr.put("/t/b2", "2")
			tr.put("/t/f", "2")
			tr.remove("/t/c")
		}, []string{"a=1", "e=1"}},
		"directory is deleted": {func(tr *tree) {
			for _, path := range []string{"/t/a", "/t/c", "/t/e", "/t"} {
				tr.remove(path)
			}
		}, nil},
		"directory is protected": {func(tr *tree) {
			acl := []tiers.ACL{{Perms: tiers.PermAdmin, Who: tiers.Anyone}}
			op := tiers.Op{Kind: tiers.OpSetACL, Path: "/t", ACL: acl, Version: tiers.AnyVersion}
			if _, err := tiers.Do(tr.t.Context(), tr.memory, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				tr.t.Fatal(err)
			}
		}, []string{"a=1", "c=1", "e=1"}},
	} {
		t.Run(name, func(t *testing.T) {
			onStrong(t, func(t *testing.T, tr *tree) {
				for _, path := range []string{"/t/a", "/t/c", "/t/e"} {
					tr.put(path, "1")
				}
				m := newScanMeter(tr.memory)
				m.before = func(q *tiers.Query) {
					if q.Want == tiers.WantScan {
						m.before = nil
						c.change(tr)
					}
				}
				if got := listed(t, memNode{m}, "/t", data.WithValues()); !slices.Equal(got, c.want) {
					t.Errorf("List = %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestListPagesAreBoundedInBytes(t *testing.T) {
	const children, limit = 12, 10
	onStrong(t, func(t *testing.T, tr *tree) {
		for i := range children {
			tr.put(fmt.Sprint("/t/", i), string(make([]byte, 1_000_000)))
		}
		m := newScanMeter(tr.memory)
		got := listed(t, memNode{m}, "/t", data.WithValues(), data.Limit(limit))
		if len(got) != limit || m.entries != limit {
			t.Errorf("List yielded %d children and read %d, want %d", len(got), m.entries, limit)
		}
		if m.largest > tiers.MaxPageBytes {
			t.Errorf("the largest page has %d bytes, want at most %d", m.largest, tiers.MaxPageBytes)
		}
	})
}
