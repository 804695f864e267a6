package tiers

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
)

// table is one version of the routes. Only busy changes.
type table struct {
	busy   atomic.Int64    // txns that it has routed and that have not reached their tier
	routes map[string]Tier // by prefix; the root is "/"
	root   Tier            // of "/"
	// search has the prefixes below the root, longest first. Comparing a few prefixes is faster
	// than hashing the path at each level.
	search []Route
	tiers  []Tier // each once
	trees  []Tier // the tiers that keep the trees, each once
	former []Tier // earlier trees, which may still have watches
	// virtual has the names to add to the children of a path, sorted.
	virtual map[string][]string
	deepest int // length of the longest path in virtual
}

func (r *table) idle() bool { return r.busy.Load() == 0 }

func newTable(root Tier, routes []Route) (*table, error) {
	if err := checkTier(root); err != nil {
		return nil, fmt.Errorf("router: route %q: %w: every path needs a tier", "/", err)
	}
	r := &table{root: root, routes: map[string]Tier{"/": root}, virtual: make(map[string][]string)}
	r.add(root)
	for _, route := range routes {
		if err := CheckPrefix(route.Prefix); err != nil {
			return nil, fmt.Errorf("router: route %q: %w", route.Prefix, err)
		}
		if err := checkTier(route.Tier); err != nil {
			return nil, fmt.Errorf("router: route %q: %w", route.Prefix, err)
		}
		if _, twice := r.routes[route.Prefix]; twice {
			return nil, fmt.Errorf("router: route %q is given twice", route.Prefix)
		}
		r.routes[route.Prefix] = route.Tier
		r.add(route.Tier)
	}
	r.search = slices.SortedFunc(slices.Values(routes),
		func(a, b Route) int { return len(b.Prefix) - len(a.Prefix) })
	for prefix, t := range r.routes {
		if prefix == "/" {
			continue
		}
		parent, name := SplitPath(prefix)
		if _, above := r.route(parent); !sameTree(above, t) {
			r.virtual[parent] = append(r.virtual[parent], name)
		}
	}
	for parent, names := range r.virtual {
		r.deepest = max(r.deepest, len(parent))
		slices.Sort(names)
	}
	return r, nil
}

func checkTier(t Tier) error {
	switch v := reflect.ValueOf(t); {
	case !v.IsValid(), v.Kind() == reflect.Pointer && v.IsNil():
		return errors.New("no tier")
	case !v.Comparable():
		return fmt.Errorf("a %v cannot be told from other tiers: use a pointer", v.Type())
	}
	return nil
}

func (r *table) add(t Tier) {
	if !slices.Contains(r.tiers, t) {
		r.tiers = append(r.tiers, t)
	}
	if t = treeOf(t); !slices.Contains(r.trees, t) {
		r.trees = append(r.trees, t)
	}
}

func treeOf(t Tier) Tier {
	for {
		s, ok := t.(SharedTree)
		if !ok {
			return t
		}
		t = s.TreeOf()
	}
}

func sameTree(a, b Tier) bool { return treeOf(a) == treeOf(b) }

// route returns the prefix that decides about path, and its tier.
func (r *table) route(path string) (prefix string, t Tier) {
	for i := range r.search {
		if x := &r.search[i]; AtOrBelow(path, x.Prefix) {
			return x.Prefix, x.Tier
		}
	}
	return "/", r.root
}

// merge adds the mounts below q.Path to the tier's answer.
func (r *table) merge(q *Query, v *View) {
	names := r.mounts(q.Path)
	if len(names) == 0 || q.Want == WantNothing || q.Want == WantEphemerals ||
		q.Want == WantLosses {
		return
	}
	if q.Want != WantChildren {
		v.Stat.NumChildren += int32(len(names))
		return
	}
	all := make([]string, 0, len(v.Children)+len(names))
	all = append(append(all, v.Children...), names...)
	slices.Sort(all)
	v.Children = slices.Compact(all)
	v.Stat.NumChildren = int32(len(v.Children))
}

// mounts returns the names to add to path's children.
func (r *table) mounts(path string) []string {
	switch {
	case len(path) > r.deepest: // nearly every read
		return nil
	case path == "":
		path = "/"
	}
	return r.virtual[path]
}

// tierOf returns the one tier for all ops, or a refusal. For tiers of one tree, that is the one
// that keeps it.
func (r *table) tierOf(txn *Txn) (t Tier, refused *Pending) {
	_, t = r.route(firstPath(txn))
	for i := range txn.Ops {
		op := &txn.Ops[i]
		_, u := r.route(op.Path)
		switch {
		case t == u:
		case sameTree(t, u):
			t = treeOf(t)
		default:
			return nil, refusal(txn, i, &ContractError{
				Tier: "router", Path: op.Path,
				What: fmt.Sprintf("a txn together with %s", txn.Ops[0].Path),
				Hint: "keep the paths of one txn in one tier, or route them to the same one",
			})
		}
		if op.Kind == OpDelete && op.Path != "/" && len(r.virtual[op.Path]) > 0 {
			return nil, refusal(txn, i,
				&OpError{Op: op.Kind.String(), Path: op.Path, Err: ErrNotEmpty})
		}
	}
	return t, nil
}

func firstPath(txn *Txn) string {
	if len(txn.Ops) == 0 {
		return "/"
	}
	return txn.Ops[0].Path
}

// refusal returns the answer to a txn whose op at index i is wrong.
func refusal(txn *Txn, i int, err error) *Pending {
	return Completed(Receipt{Results: FailedResults(len(txn.Ops), i, err)}, err)
}

// watched returns the tiers whose events a watch of that scope on path needs: one per tree.
func (r *table) watched(path string, scope Scope) []Tier {
	_, t := r.route(path)
	ts := []Tier{t}
	if scope != ScopeRecursive {
		return ts
	}
	below := strings.TrimSuffix(path, "/") + "/"
	for prefix, t := range r.routes {
		if strings.HasPrefix(prefix, below) &&
			!slices.ContainsFunc(ts, func(u Tier) bool { return sameTree(t, u) }) {
			ts = append(ts, t)
		}
	}
	return ts
}
