package data_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// listed returns "NAME=VALUE" for each child, and "NAME denied" for each unreadable one.
func listed(t *testing.T, tr data.Tree, path string, opts ...data.Option) (all []string) {
	t.Helper()
	for z, err := range data.List(t.Context(), tr, path, opts...) {
		switch {
		case errors.Is(err, tiers.ErrNoAuth):
			all = append(all, z.Name()+" denied")
		case err != nil:
			t.Fatalf("List(%s): %v", path, err)
		default:
			all = append(all, fmt.Sprintf("%s=%s", z.Name(), z.Value))
		}
	}
	return all
}

func TestListYieldsChildrenInOrderOnEachRoute(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		for i, n := range nodes[2:] {
			for _, route := range []string{"/app", "/config", "/services"} {
				dir := fmt.Sprint(route, "/", i)
				for _, name := range []string{"c", "a", "b-1", "b", "b/below", "private"} {
					mustPut(t, n, dir+"/"+name, []byte(name))
				}
				_, err := tiers.Do(t.Context(), n.Tier(), tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpSetACL, Path: dir + "/private", Version: tiers.AnyVersion,
					ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}},
				}}})
				if err != nil {
					t.Fatal(err)
				}
				mustPut(t, n, dir+"/z", nil)
				for _, test := range []struct {
					opts []data.Option
					want []string
				}{
					{nil, []string{"a=", "b=", "b-1=", "c=", "private=", "z="}},
					{[]data.Option{data.From("b\x00")}, []string{"b-1=", "c=", "private=", "z="}},
					{[]data.Option{data.From("zz"), data.WithValues()}, nil},
					{[]data.Option{data.From("b"), data.WithValues()},
						[]string{"b=b", "b-1=b-1", "c=c", "private denied", "z="}},
				} {
					if got := listed(t, n, dir, test.opts...); !slices.Equal(got, test.want) {
						t.Errorf("List(%s) = %q, want %q", dir, got, test.want)
					}
				}
			}
		}
	})
}

func TestListReadsLargeValues(t *testing.T) {
	onCluster(t, func(t *testing.T, nodes []strata.Client) {
		value := bytes.Repeat([]byte("x"), 5<<20)
		mustPut(t, nodes[0], "/app/large", value)
		if got := listed(t, nodes[0], "/app", data.WithValues()); len(got) != 1 ||
			got[0] != "large="+string(value) {
			t.Errorf("List = %.40q, want one value of %d bytes", got, len(value))
		}
	})
}

// responseMeter records the most bytes of data that one read has returned, and counts the parts.
type responseMeter struct {
	tiers.Tier
	largest, parts int
}

func (m *responseMeter) ReadsParts() bool { return tiers.ReadsParts(m.Tier) }

func (m *responseMeter) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	r, err := m.Tier.Follow(ctx, q, after).Wait(ctx)
	v := &r.View
	size := len(v.Data)
	for _, part := range v.Parts {
		size += len(part.View.Data)
	}
	m.largest, m.parts = max(m.largest, size), m.parts+len(v.Parts)
	return tiers.Completed(r, err)
}

func TestListReadsFewValuesBeyondFirstPage(t *testing.T) {
	const children, page, maxParts = 2000, 10, 64
	onStrong(t, func(t *testing.T, tr *tree) {
		for i := range children {
			tr.put(fmt.Sprintf("/t/%04d", i), "1")
		}
		meter, count := &responseMeter{Tier: tr.memory}, 0
		for range data.List(t.Context(), memNode{meter}, "/t", data.WithValues()) {
			if count++; count == page {
				break
			}
		}
		if meter.parts < page || meter.parts > maxParts {
			t.Errorf("a page of %d read %d parts, want at most %d", page, meter.parts, maxParts)
		}
	})
}

func TestListReadsMoreThanOneResponseCanHold(t *testing.T) {
	const small, big, batchLimit = 3000, 40, 4 << 20
	onStrong(t, func(t *testing.T, tr *tree) {
		value := string(make([]byte, 1_000_000))
		for i := range small {
			tr.put(fmt.Sprintf("/t/a%04d", i), "1")
		}
		for i := range big {
			tr.put(fmt.Sprintf("/t/b%04d", i), value)
		}
		meter, count, total, last := &responseMeter{Tier: tr.memory}, 0, 0, ""
		for z, err := range data.List(t.Context(), memNode{meter}, "/t", data.WithValues()) {
			if err != nil || z.Path <= last {
				t.Fatalf("List yielded %s, %v after %s, want a later child", z.Path, err, last)
			}
			count, total, last = count+1, total+len(z.Value), z.Path
		}
		if want := small + big*len(value); count != small+big || total != want {
			t.Errorf("List yielded %d children with %d bytes, want %d with %d", count, total, small+big, want)
		}
		if meter.largest < 2*len(value) || meter.largest > batchLimit {
			t.Errorf("the largest response has %d bytes, want several values within %d", meter.largest, batchLimit)
		}
	})
}

func TestListSkipsChildThatIsDeletedBeforeItsBatch(t *testing.T) {
	onStrong(t, func(t *testing.T, tr *tree) {
		const children = 2000
		for i := range children {
			tr.put(fmt.Sprintf("/t/%04d", i), "")
		}
		count := 0
		for z, err := range data.List(t.Context(), tr, "/t", data.WithValues()) {
			if err != nil || z.Path == "/t/1500" {
				t.Fatalf("List yielded %s, %v, want only existing children", z.Path, err)
			}
			if count == 0 {
				tr.remove("/t/1500")
			}
			count++
		}
		if count != children-1 {
			t.Errorf("List yielded %d children, want %d", count, children-1)
		}
	})
}

// A loop that ends without an error must have seen the whole directory.
func TestListReportsWhyItEnds(t *testing.T) {
	onEachTier(t, func(t *testing.T, tr *tree) {
		tr.put("/t/a", "")
		tr.put("/t/b", "")
		for _, test := range []struct {
			name, path string
			option     data.Option
			want       error
		}{
			{"canceled after the first child", "/t", data.WithValues(), context.Canceled},
			{"missing directory", "/none", data.WithValues(), tiers.ErrNoNode},
			{"option of another call", "/t", data.Recursive(), tiers.ErrBadArguments},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			var last error
			for _, last = range data.List(ctx, tr, test.path, test.option) {
				cancel()
			}
			cancel()
			if !errors.Is(last, test.want) {
				t.Errorf("%s: List ended with %v, want %v", test.name, last, test.want)
			}
		}
		for range data.List(t.Context(), tr, "/t", data.WithValues()) {
			break // the runtime panics if List yields again
		}
	})
}
