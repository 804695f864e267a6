package tiers

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// MaxParts is the maximum number of parts in one query.
const MaxParts = 1 << 17

// Part is one of the reads of a [WantParts] query.
type Part struct {
	Path string
	Want Want // WantStat, WantData, WantChildren or WantACL
}

// PartResult is the result of a [Part]. View.Zxid and View.Seq identify the state that was read.
type PartResult struct {
	View View
	Err  error
}

// PartsReader is an optional capability of a tier that executes [WantParts] queries. A wrapper may
// forward it only if it treats each part as it treats a single read. A wrapper that hides it
// receives the parts as separate reads.
type PartsReader interface {
	// ReadsParts reports whether the tier currently accepts WantParts queries.
	ReadsParts() bool
}

// ReadsParts reports whether t is a [PartsReader] that currently accepts [WantParts] queries.
func ReadsParts(t Tier) bool {
	r, ok := t.(PartsReader)
	return ok && r.ReadsParts()
}

// FollowParts reads all of q.Parts, like ZooKeeper's multiRead. It is ordered like [Tier.Follow],
// and ignores q.Path and q.Want. It passes the index and the result of each part to store, one call
// at a time, and then completes the Pending. store must not block. The Pending fails only with
// [ErrBadArguments], if q has a watch or invalid parts.
//
// The parts that belong to one tree show one state of that tree, with the guarantees of their
// strictest route. If a tree's tier is not a [PartsReader], its parts are read one after another
// instead, and may show different states.
func FollowParts(
	ctx context.Context, t Tier, q Query, after *Pending, store func(i int, v View, err error),
) *Pending {
	if err := q.checkParts(); err != nil {
		return Completed(Receipt{}, err)
	}
	together := ReadsParts(t)
	groups := groupParts(&q, func(path string) partRoute {
		r := partRoute{tier: t, contract: t.Contract(path)}
		switch {
		case !together:
		case r.contract.ReplicatedZxids:
			r.tree = replicatedTree{}
		default:
			r.tree = r.contract.Tier
		}
		return r
	})
	follow := func(g *partGroup, after *Pending) *Pending { return t.Follow(ctx, g.q, after) }
	return followGroups(groups, after, follow, &partResults{store: store})
}

// ReadParts executes a [WantParts] query by calling read for each part, and returns the value for
// View.Parts. It is intended for tier implementations, which must prevent changes during the call.
func (q *Query) ReadParts(read func(Query) (View, error)) ([]PartResult, error) {
	if err := q.checkParts(); err != nil {
		return nil, err
	}
	results := make([]PartResult, len(q.Parts))
	for i, p := range q.Parts {
		results[i].View, results[i].Err = read(q.single(p))
	}
	return results, nil
}

// single returns the query that reads only p, with the caller and the options of q.
func (q *Query) single(p Part) Query {
	one := *q
	one.Path, one.Want, one.Parts = p.Path, p.Want, nil
	return one
}

// checkParts returns ErrBadArguments unless q is a valid WantParts query.
func (q *Query) checkParts() error {
	invalid := func(path, reason string) error {
		return &OpError{Op: "read", Path: path, Err: fmt.Errorf("%w: %s", ErrBadArguments, reason)}
	}
	switch {
	case q.Watch != nil:
		return invalid(q.Path, "a query with parts cannot set a watch")
	case len(q.Parts) == 0 || len(q.Parts) > MaxParts:
		return invalid(q.Path,
			fmt.Sprintf("the query has %d parts, want 1 to %d", len(q.Parts), MaxParts))
	}
	for _, p := range q.Parts {
		if p.Want != WantStat && p.Want != WantData && p.Want != WantChildren && p.Want != WantACL {
			return invalid(p.Path, "a part can read only a znode's Stat, data, children or ACL")
		}
	}
	return nil
}

// replicatedTree identifies the tree of all routes that have Contract.ReplicatedZxids.
type replicatedTree struct{}

// partRoute describes the route that serves a part.
type partRoute struct {
	tier     Tier
	contract Contract
	tree     any // equal for parts that can be read together; nil if the part needs its own query
}

// partGroup is the query for those parts of a request that are read together.
type partGroup struct {
	partRoute       // the strictest route of any part
	q         Query // a WantParts query, or a single read if tree is nil
	indexes   []int // the position of each part in the request
}

// groupParts splits q into one query for each tree.
func groupParts(q *Query, routeOf func(path string) partRoute) (groups []partGroup) {
	byTree := make(map[any]int)
	for i, p := range q.Parts {
		r := routeOf(p.Path)
		n, found := byTree[r.tree]
		if !found {
			n, groups = len(groups), append(groups, partGroup{partRoute: r, q: q.single(p)})
		}
		g := &groups[n]
		g.indexes = append(g.indexes, i)
		if r.tree == nil {
			continue
		}
		byTree[r.tree] = n
		g.q.Want, g.q.Parts = WantParts, append(g.q.Parts, p)
		if r.contract.stricterThan(&g.contract) {
			g.partRoute, g.q.Path = r, p.Path
		}
	}
	return groups
}

// stricterThan reports whether c guarantees fresher reads than d.
func (c *Contract) stricterThan(d *Contract) bool {
	if c.Linearizable || d.Linearizable {
		return !d.Linearizable
	}
	return c.MaxStaleness > 0 && (d.MaxStaleness == 0 || c.MaxStaleness < d.MaxStaleness)
}

var errPartsIgnored = fmt.Errorf("%w: the tier or member did not execute the query's parts",
	ErrUnavailable)

// partResults combines the results of a request's groups.
type partResults struct {
	all   View // the result of the whole request
	store func(i int, v View, err error)
	added int // the number of groups so far
}

// collectParts returns a partResults that stores the results of n parts in all.Parts.
func collectParts(n int) *partResults {
	parts := make([]PartResult, n)
	return &partResults{
		all:   View{Parts: parts},
		store: func(i int, v View, err error) { parts[i] = PartResult{v, err} },
	}
}

// add records the result of g's query. If the query failed, each of its parts gets the error.
func (r *partResults) add(g *partGroup, v *View, err error) {
	// These results come from a tier that does not know WantParts and has read only Query.Path. An
	// agent gets them if it fails over to a member with such a tier while the query is in flight.
	if g.q.Want == WantParts && len(v.Parts) != len(g.indexes) && (err == nil ||
		errors.Is(err, ErrNoNode) || errors.Is(err, ErrNoAuth) || errors.Is(err, ErrBadArguments)) {
		err = &OpError{Op: "read", Path: g.q.Path, Err: errPartsIgnored}
	}
	r.all.Zxid, r.all.Staleness = max(r.all.Zxid, v.Zxid), max(r.all.Staleness, v.Staleness)
	r.all.Seq, r.all.Unchecked = v.Seq, r.all.Unchecked || v.Unchecked
	r.added++
	if r.added > 1 {
		r.all.Seq = 0 // only the parts have exact positions
	}
	for n, i := range g.indexes {
		switch {
		case g.q.Want != WantParts:
			r.store(i, *v, err)
		case err != nil:
			r.store(i, View{Zxid: v.Zxid, Seq: v.Seq}, err)
		default:
			p := v.Parts[n]
			p.View.Staleness = max(p.View.Staleness, v.Staleness)
			r.store(i, p.View, p.Err)
		}
	}
}

// followGroups starts the query of each group after the previous one, and combines the results.
func followGroups(
	groups []partGroup, after *Pending, follow func(*partGroup, *Pending) *Pending,
	results *partResults,
) *Pending {
	p := new(Pending)
	started := make([]*Pending, len(groups))
	for i := range groups {
		started[i] = follow(&groups[i], after)
		if p.takePlaceOf(started[i]) {
			after = started[i]
		}
	}
	var mu sync.Mutex // guards results
	for i, in := range started {
		in.Then(func(r Receipt, err error) {
			r.View.Zxid = max(r.View.Zxid, r.Zxid)
			mu.Lock()
			results.add(&groups[i], &r.View, err)
			last := results.added == len(groups)
			mu.Unlock()
			if all := &results.all; last {
				p.Complete(Receipt{Zxid: all.Zxid, Seq: all.Seq, View: *all}, nil)
			}
		})
	}
	return p
}

// takePlaceOf gives p, which is not shared yet, the position of in in the request order. It returns
// false and does nothing if in has completed.
func (p *Pending) takePlaceOf(in *Pending) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.done.Load() {
		return false
	}
	p.place, p.route = in.place, in.route
	// A reference to another Pending would keep its results in memory for as long as p. Without a
	// Place, later reads wait for p to complete.
	if _, ok := in.placeLocked().Order.(*Pending); ok {
		p.place, p.route.tier = Place{}, nil
	}
	return true
}
