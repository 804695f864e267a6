package tiers

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
)

// table is one version of a Router's routes. It is immutable except for inFlight.
type table struct {
	inFlight atomic.Int64    // routed transactions that have not yet reached their tier
	routes   map[string]Tier // tiers by prefix, including the root "/"
	root     Tier            // the tier of "/"
	// longestFirst lists the routes other than the root, by descending prefix length. Comparing a
	// few prefixes is faster than a map lookup for each ancestor of a path.
	longestFirst  []Route
	tiers         []Tier // the distinct tiers
	trees         []Tier // the distinct tiers that store a tree (see TreeOf)
	previousTrees []Tier // trees of earlier tables, which may still have watches
	// mountNames maps a parent path to the sorted names of the mount points directly below it.
	mountNames        map[string][]string
	maxMountParentLen int // length of the longest key in mountNames

	guard func(path string) error // see Router.GuardWrites; usually nil
}

func (r *table) idle() bool { return r.inFlight.Load() == 0 }

func newTable(root Tier, routes []Route) (*table, error) {
	if err := checkTier(root); err != nil {
		return nil, fmt.Errorf("router: route %q: %w: every path needs a tier", "/", err)
	}
	r := &table{root: root, routes: map[string]Tier{"/": root},
		mountNames: make(map[string][]string)}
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
	r.longestFirst = slices.SortedFunc(slices.Values(routes),
		func(a, b Route) int { return len(b.Prefix) - len(a.Prefix) })
	for prefix, t := range r.routes {
		if prefix == "/" {
			continue
		}
		parent, name := SplitPath(prefix)
		if _, above := r.route(parent); !sameTree(above, t) {
			r.mountNames[parent] = append(r.mountNames[parent], name)
		}
	}
	for parent, names := range r.mountNames {
		r.maxMountParentLen = max(r.maxMountParentLen, len(parent))
		slices.Sort(names)
	}
	return r, nil
}

func checkTier(t Tier) error {
	switch v := reflect.ValueOf(t); {
	case !v.IsValid(), v.Kind() == reflect.Pointer && v.IsNil():
		return errors.New("no tier")
	case !v.Comparable():
		return fmt.Errorf("tier type %v is not comparable: use a pointer", v.Type())
	}
	return nil
}

func (r *table) add(t Tier) {
	if !slices.Contains(r.tiers, t) {
		r.tiers = append(r.tiers, t)
	}
	if t = TreeOf(t); !slices.Contains(r.trees, t) {
		r.trees = append(r.trees, t)
	}
}

func sameTree(a, b Tier) bool { return TreeOf(a) == TreeOf(b) }

// route returns the prefix and the tier of the route that serves path.
func (r *table) route(path string) (prefix string, t Tier) {
	for i := range r.longestFirst {
		if x := &r.longestFirst[i]; AtOrBelow(path, x.Prefix) {
			return x.Prefix, x.Tier
		}
	}
	return "/", r.root
}

// mounts returns the names of the mount points directly below path.
func (r *table) mounts(path string) []string {
	switch {
	case len(path) > r.maxMountParentLen: // fast path that avoids the map lookup for most reads
		return nil
	case path == "":
		path = "/"
	}
	return r.mountNames[path]
}

// tierOf returns the tier to which txn must be submitted. If the operations use several tiers that
// share one tree, that is the tier that stores the tree. If txn spans independent trees or deletes
// the parent of a mount point, tierOf returns a failed Pending instead.
func (r *table) tierOf(txn *Txn) (t Tier, refused *Pending) {
	if r.guard != nil {
		if refused = r.guarded(txn); refused != nil {
			return nil, refused
		}
	}
	_, t = r.route(firstPath(txn))
	for i := range txn.Ops {
		op := &txn.Ops[i]
		_, u := r.route(op.Path)
		switch {
		case t == u:
		case sameTree(t, u):
			t = TreeOf(t)
		default:
			return nil, rejectTxn(txn, i, &ContractError{
				Tier: "router", Path: op.Path,
				What: fmt.Sprintf("a transaction that combines this path with %s, which is on another tier,", txn.Ops[0].Path),
				Hint: "split the transaction, or route its paths to the same tier",
			})
		}
		if op.Kind.IsExtended() { // a custom tier may ignore a kind that it does not know
			c := u.Contract(op.Path)
			if err := c.checkExtended(op); err != nil {
				return nil, rejectTxn(txn, i, err)
			}
		}
		if op.Kind == OpDelete && op.Path != "/" && len(r.mountNames[op.Path]) > 0 {
			return nil, rejectTxn(txn, i,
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

// rejectTxn returns a completed Pending that reports err for the operation at index i.
func rejectTxn(txn *Txn, i int, err error) *Pending {
	return Completed(Receipt{Results: FailedResults(len(txn.Ops), i, err)}, err)
}

// tiersToWatch returns the tiers in which a watch with the given path and scope must be set, one
// for each tree that it covers.
func (r *table) tiersToWatch(path string, scope Scope) []Tier {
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
