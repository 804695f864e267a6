package tiers_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// hookedTier calls a function for the result of each read, and can change its contract.
type hookedTier struct {
	*memtier.Tier
	parts    bool
	contract func(*tiers.Contract)
	onRead   func(tiers.Query, *tiers.View)
}

func (h *hookedTier) ReadsParts() bool { return h.parts }

func (h *hookedTier) Contract(path string) tiers.Contract {
	c := h.Tier.Contract(path)
	if h.contract != nil {
		h.contract(&c)
	}
	return c
}

func (h *hookedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := h.Tier.Read(ctx, q)
	if h.onRead != nil {
		h.onRead(q, &v)
	}
	return v, err
}

func (h *hookedTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return tiers.FollowAnswered(ctx, h, q, after)
}

// sharedHook is a hookedTier that shares the tree of another.
type sharedHook struct {
	*hookedTier
	tree tiers.Tier
}

func (s sharedHook) TreeOf() tiers.Tier { return s.tree }

func newHooked(t *testing.T, mounts ...string) *hookedTier {
	h := &hookedTier{Tier: memtier.New(memtier.Options{Mounts: mounts}), parts: true}
	t.Cleanup(func() { h.Close() })
	return h
}

func dataParts(paths ...string) (parts []tiers.Part) {
	for _, path := range paths {
		parts = append(parts, tiers.Part{Path: path, Want: tiers.WantData})
	}
	return parts
}

func followParts(t *testing.T, tier tiers.Tier, q tiers.Query) []tiers.PartResult {
	t.Helper()
	results := make([]tiers.PartResult, len(q.Parts))
	p := tiers.FollowParts(t.Context(), tier, q, nil, func(i int, v tiers.View, err error) {
		results[i] = tiers.PartResult{View: v, Err: err}
	})
	if _, err := p.Wait(t.Context()); err != nil {
		t.Fatalf("FollowParts: %v", err)
	}
	return results
}

func TestMultiReadOfOneTreeUsesItsStrictestRoute(t *testing.T) {
	root := newHooked(t)
	var queries []string
	record := func(name string) func(tiers.Query, *tiers.View) {
		return func(q tiers.Query, _ *tiers.View) {
			queries = append(queries, fmt.Sprint(name, " ", q.Path, " ", len(q.Parts)))
		}
	}
	root.onRead = record("strong")
	local := func(prefix string, bound time.Duration) tiers.Route {
		return tiers.Route{Prefix: prefix, Tier: sharedHook{&hookedTier{
			Tier: root.Tier, parts: true, onRead: record(prefix),
			contract: func(c *tiers.Contract) { c.Linearizable, c.MaxStaleness = false, bound },
		}, root}}
	}
	r, err := tiers.NewRouter(root,
		local("/any", 0), local("/minute", time.Minute), local("/second", time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for want, paths := range map[string][]string{
		"/any /any/a 2":       {"/any/a", "/any/b"},
		"/minute /minute/a 3": {"/any/a", "/minute/a", "/any/b"},
		"/second /second/a 3": {"/minute/a", "/second/a", "/minute/b"},
		"strong /a 3":         {"/second/a", "/a", "/any/a"},
	} {
		queries = nil
		followParts(t, r, tiers.Query{Parts: dataParts(paths...)})
		if !slices.Equal(queries, []string{want}) {
			t.Errorf("parts %v: queries = %q, want %q", paths, queries, want)
		}
	}
}

func TestRouterSplitsMultiReadByTree(t *testing.T) {
	for _, together := range []bool{true, false} {
		root, mounted := newHooked(t), newHooked(t, "/mount")
		mounted.parts = together
		mounted.onRead = func(q tiers.Query, _ *tiers.View) {
			if (q.Want == tiers.WantParts) != together {
				t.Errorf("tier with ReadsParts = %v received Want %d", together, q.Want)
			}
		}
		r, err := tiers.NewRouter(root, tiers.Route{Prefix: "/mount", Tier: mounted})
		if err != nil {
			t.Fatal(err)
		}
		secret := create("/secret", "s")
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll,
			Who: tiers.Identity{Scheme: "ip", ID: "10.0.0.1"}}}
		do(t, r, create("/a", "a"), secret)
		do(t, r, create("/mount/b", "b"))
		q := tiers.Query{Want: tiers.WantParts, Parts: append(
			dataParts("/mount/b", "/a", "/mount/none", "/secret"),
			tiers.Part{Path: "/", Want: tiers.WantChildren}, tiers.Part{Path: "/"})}
		v, err := r.Read(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		for name, got := range map[string][]tiers.PartResult{
			"Read": v.Parts, "FollowParts": followParts(t, r, q),
		} {
			if string(got[0].View.Data) != "b" || string(got[1].View.Data) != "a" {
				t.Errorf("%s: data = %q, %q; want b, a", name, got[0].View.Data, got[1].View.Data)
			}
			if !errors.Is(got[2].Err, tiers.ErrNoNode) || !errors.Is(got[3].Err, tiers.ErrNoAuth) {
				t.Errorf("%s: errors = %v, %v; want ErrNoNode, ErrNoAuth", name, got[2].Err, got[3].Err)
			}
			if z := got[1].View.Zxid; z == 0 || got[3].View.Zxid != z {
				t.Errorf("%s: zxid of a denied part = %v, want %v", name, got[3].View.Zxid, z)
			}
			children, count := got[4].View.Children, got[5].View.Stat.NumChildren
			if !slices.Contains(children, "mount") || int(count) != len(children) {
				t.Errorf("%s: root has %d children %v, want the mount point", name, count, children)
			}
		}
		if got := followParts(t, tiers.As(r, secret.ACL[0].Who), q); got[3].Err != nil {
			t.Errorf("part read with the owner's identity: %v", got[3].Err)
		}
	}
}

func TestMultiReadKeepsSessionRequestOrder(t *testing.T) {
	r, _, _ := newTestRouter(t)
	do(t, r, create("/a", "0"))
	do(t, r, create("/services/a", "0"))
	session, _ := tiers.NewSessionID(1, 1, 1)
	paths := []string{"/a", "/services/a", "/a"}
	for _, tier := range []tiers.Tier{r, struct{ tiers.Tier }{r}} { // the second hides PartsReader
		var last *tiers.Pending
		var reads []*tiers.Pending
		for n := range 200 {
			want := fmt.Sprint(n)
			for _, path := range paths[:2] {
				last = r.Submit(t.Context(),
					tiers.Txn{Session: session, Ops: []tiers.Op{set(path, want)}})
			}
			q := tiers.Query{Session: session, Parts: dataParts(paths...)}
			last = tiers.FollowParts(t.Context(), tier, q, last, func(i int, v tiers.View, err error) {
				if err != nil || string(v.Data) != want {
					t.Errorf("%s = %q, %v; want %q", paths[i], v.Data, err, want)
				}
			})
			reads = append(reads, last)
		}
		for _, p := range reads {
			<-p.Done()
		}
	}
}

func TestInvalidMultiReadIsRejected(t *testing.T) {
	r, strong, _ := newTestRouter(t)
	for name, q := range map[string]tiers.Query{
		"no parts":     {},
		"too many":     {Parts: make([]tiers.Part, tiers.MaxParts+1)},
		"nested parts": {Parts: []tiers.Part{{Path: "/", Want: tiers.WantParts}}},
		"ephemerals":   {Parts: []tiers.Part{{Path: "/", Want: tiers.WantEphemerals}}},
		"watch":        {Parts: dataParts("/"), Watch: &tiers.WatchSpec{Scope: tiers.ScopeData}},
	} {
		q.Want = tiers.WantParts
		_, routed := r.Read(t.Context(), q)
		_, followed := r.Follow(t.Context(), q, nil).Wait(t.Context())
		_, direct := strong.Read(t.Context(), q)
		_, split := tiers.FollowParts(t.Context(), r, q, nil, nil).Wait(t.Context())
		for _, err := range []error{routed, followed, direct, split} {
			if !errors.Is(err, tiers.ErrBadArguments) {
				t.Errorf("%s: error = %v, want ErrBadArguments", name, err)
			}
		}
	}
}

func TestMultiReadIgnoredByTierFailsAsUnavailable(t *testing.T) {
	h := newHooked(t)
	h.onRead = func(_ tiers.Query, v *tiers.View) { v.Parts = nil }
	for _, got := range followParts(t, h, tiers.Query{Parts: dataParts("/", "/none")}) {
		if !errors.Is(got.Err, tiers.ErrUnavailable) {
			t.Errorf("error = %v, want ErrUnavailable", got.Err)
		}
	}
}

// A tree without replicated zxids reports the member's current zxid, which can be later than the
// state at which the same request read the replicated tree.
func TestReadAcrossTreesReportsZxidOfReplicatedTree(t *testing.T) {
	root, mounted := newHooked(t), newHooked(t, "/mount")
	mounted.contract = func(c *tiers.Contract) { c.Tier, c.ReplicatedZxids = "local", false }
	mounted.onRead = func(_ tiers.Query, v *tiers.View) { v.Zxid, v.Seq = 1<<50, 7 }
	r, err := tiers.NewRouter(root, tiers.Route{Prefix: "/mount", Tier: mounted})
	if err != nil {
		t.Fatal(err)
	}
	do(t, r, create("/a", ""))
	current, _ := root.Read(t.Context(), tiers.Query{Path: "/"})
	for _, c := range []struct {
		q    tiers.Query
		zxid tiers.Zxid
		seq  tiers.Seq
	}{
		{tiers.Query{Path: "/", Want: tiers.WantDescendants}, current.Zxid, 0},
		{tiers.Query{Want: tiers.WantEphemerals}, current.Zxid, 0},
		{tiers.Query{Path: "/mount", Want: tiers.WantEphemerals}, current.Zxid, 7},
		{tiers.Query{Path: "/mount/", Want: tiers.WantEphemerals}, 1 << 50, 7},
	} {
		got, err := r.Follow(t.Context(), c.q, nil).Wait(t.Context())
		if v := got.View; err != nil || v.Zxid != c.zxid || v.Seq != c.seq {
			t.Errorf("Want %d of %q: zxid %v, Seq %d, %v; want zxid %v, Seq %d",
				c.q.Want, c.q.Path, v.Zxid, v.Seq, err, c.zxid, c.seq)
		}
	}
}
