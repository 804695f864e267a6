package tiers

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
)

// Three kinds of read can span several trees: counting the descendants of a path that has mount
// points below it, listing a session's ephemeral znodes, and a query with parts. A Router queries
// each tree and combines the results. The combined result is not an atomic snapshot, because the
// trees share no commit order.

// subquery is the part of a multi-tree read that is sent to one tree.
type subquery struct {
	tier Tier
	q    Query
	add  func(to *View, answer View)
	// ignoreMissing treats ErrNoNode from this tree as an empty result.
	ignoreMissing bool
	// hidden is set if the subquery reads znodes that a mount point hides. Clients cannot observe
	// changes to them, so the result does not determine the position of the combined view.
	hidden bool
	own    bool // the subquery goes to the tree that serves the path of the original query
}

// subqueries splits a read that spans several mounted trees into reads of the individual trees. It
// returns nil if the tier that serves q.Path can execute q by itself.
func (r *table) subqueries(ctx context.Context, q *Query) []subquery {
	switch q.Want {
	case WantDescendants:
		return r.descendants(ctx, q)
	case WantEphemerals:
		return r.ephemerals(q)
	default:
		return nil
	}
}

// descendants returns the subqueries that count the znodes below q.Path. They count the descendants
// in the path's own tree, add those in the trees mounted below it, and subtract the znodes that the
// mount points hide.
func (r *table) descendants(ctx context.Context, q *Query) (ps []subquery) {
	path := q.Path
	if path == "" {
		path = "/"
	}
	_, own := r.route(path)
	mounts := 0
	for _, prefix := range r.mountsBelow(path) {
		parent, _ := SplitPath(prefix)
		_, hidden := r.route(parent)
		below := *q
		// Only the ACL of q.Path is checked, so the mounted trees are read as the superuser.
		below.Path, below.Caller = prefix, []Identity{{Scheme: "super"}}
		plus := func(to *View, v View) { to.Count += v.Count }
		minus := func(to *View, v View) { to.Count -= v.Count + 1 }
		ps = append(ps, subquery{tier: r.routes[prefix], q: below, ignoreMissing: true, add: plus},
			subquery{tier: hidden, q: below, ignoreMissing: true, hidden: true, add: minus})
		mounts++
	}
	if mounts == 0 {
		return nil
	}
	merge := r.mountMerger(ctx, q)
	return append([]subquery{{tier: own, q: *q, own: true, add: func(to *View, v View) {
		*to = v
		to.Count += int32(mounts)
		if merge != nil {
			merge(to)
		}
	}}}, ps...)
}

// mountsBelow returns the sorted paths of all mount points below path, at any depth.
func (r *table) mountsBelow(path string) (prefixes []string) {
	top := strings.TrimSuffix(path, "/") + "/"
	for parent, names := range r.mountNames {
		for _, name := range names {
			prefix := strings.TrimSuffix(parent, "/") + "/" + name
			if strings.HasPrefix(prefix, top) {
				prefixes = append(prefixes, prefix)
			}
		}
	}
	slices.Sort(prefixes)
	return prefixes
}

// ephemerals returns the subqueries that list a session's ephemeral znodes in every tree that can
// contain paths starting with q.Path. Znodes hidden by a mount point are omitted.
func (r *table) ephemerals(q *Query) (ps []subquery) {
	// A path that starts with the string q.Path is served either by the tier of the last complete
	// component of q.Path, or by a route whose prefix itself starts with q.Path.
	_, t := r.route(q.Path[:max(strings.LastIndexByte(q.Path, '/'), 0)])
	ts := []Tier{t}
	for prefix, t := range r.routes {
		if !strings.HasPrefix(prefix, q.Path) {
			continue
		}
		same := func(u Tier) bool { return sameTree(t, u) }
		switch i := slices.IndexFunc(ts, same); {
		case i < 0:
			ts = append(ts, t)
		case ts[i] != t:
			// Two tiers serve the same tree. Query only the one that stores it, because it has the
			// stronger consistency guarantees.
			ts[i] = TreeOf(t)
		}
	}
	_, own := r.route(q.Path)
	for _, t := range ts {
		ps = append(ps, subquery{tier: t, q: *q, own: sameTree(t, own), add: func(to *View, v View) {
			for _, path := range v.Children {
				if _, shown := r.route(path); sameTree(shown, t) {
					to.Children = append(to.Children, path)
				}
			}
			slices.Sort(to.Children)
		}})
	}
	return ps
}

// subqueryResult is one tree's result for a subquery.
type subqueryResult struct {
	view View
	err  error
}

// combineResults merges the results of the subqueries, in order, into one view. The view has the
// highest staleness of any result.
func combineResults(ps []subquery, as []subqueryResult) (v View, err error) {
	zxid, seq := combinedPosition(ps, as)
	for i, a := range as {
		switch {
		case a.err == nil:
			staleness := max(v.Staleness, a.view.Staleness)
			ps[i].add(&v, a.view)
			v.Staleness = staleness
		case ps[i].ignoreMissing && errors.Is(a.err, ErrNoNode):
		default:
			return View{Zxid: zxid, Seq: seq}, a.err
		}
	}
	v.Zxid, v.Seq = zxid, seq
	return v, nil
}

// combinedPosition returns the zxid at which the subqueries read the replicated tree, and the Seq
// at which they read the tree of the original query's path. Other trees report the member's current
// zxid, which may be later, so it counts only if no subquery read the replicated tree.
func combinedPosition(ps []subquery, as []subqueryResult) (zxid Zxid, seq Seq) {
	var current Zxid
	replicated := false
	for i := range ps {
		p, v := &ps[i], &as[i].view
		current = max(current, v.Zxid)
		if p.own {
			seq = v.Seq
		}
		if !p.hidden && p.tier.Contract(p.q.Path).ReplicatedZxids {
			zxid, replicated = max(zxid, v.Zxid), true
		}
	}
	if !replicated {
		return current, seq
	}
	return zxid, seq
}

// readAll executes the subqueries with Read and combines their results.
func readAll(ctx context.Context, ps []subquery) (View, error) {
	as := make([]subqueryResult, len(ps))
	for i := range ps {
		as[i].view, as[i].err = ps[i].tier.Read(ctx, ps[i].q)
	}
	return combineResults(ps, as)
}

// followAll executes the subqueries with Follow, so that each is ordered within its own tree, and
// combines their results.
func (o *order) followAll(
	ctx context.Context, session SessionID, ps []subquery, after *Pending,
) *Pending {
	p := new(Pending)
	p.track(route{session: session})
	var mu sync.Mutex
	as, left := make([]subqueryResult, len(ps)), len(ps) // guarded by mu
	for i := range ps {
		o.follow(ctx, ps[i].tier, ps[i].q, after, nil).Then(func(r Receipt, err error) {
			r.View.Zxid = max(r.View.Zxid, r.Zxid)
			mu.Lock()
			as[i] = subqueryResult{r.View, err}
			left--
			last := left == 0
			mu.Unlock()
			if last {
				v, err := combineResults(ps, as)
				p.Complete(Receipt{Zxid: v.Zxid, Seq: v.Seq, View: v}, err)
			}
		})
	}
	return p
}

// partRoute returns the route of one part of a WantParts query.
func (r *table) partRoute(path string) partRoute {
	_, t := r.route(path)
	route := partRoute{tier: t, contract: t.Contract(path)}
	if ReadsParts(t) {
		route.tree = TreeOf(t)
	}
	return route
}

// readParts executes a WantParts query with one Read for each tree.
func (r *table) readParts(ctx context.Context, q Query) (View, error) {
	if err := q.checkParts(); err != nil {
		return View{}, err
	}
	results := collectParts(len(q.Parts))
	for _, g := range groupParts(&q, r.partRoute) {
		v, err := g.tier.Read(ctx, g.q)
		if merge := r.mountMerger(ctx, &g.q); merge != nil && err == nil {
			merge(&v)
		}
		results.add(&g, &v, err)
	}
	return results.all, nil
}

// followParts executes a WantParts query with one Follow for each tree.
func (o *order) followParts(ctx context.Context, at *table, q Query, after *Pending) *Pending {
	if err := q.checkParts(); err != nil {
		return Completed(Receipt{}, err)
	}
	follow := func(g *partGroup, after *Pending) *Pending {
		return o.follow(ctx, g.tier, g.q, after, at.mountMerger(ctx, &g.q))
	}
	return followGroups(groupParts(&q, at.partRoute), after, follow, collectParts(len(q.Parts)))
}
