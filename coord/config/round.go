package config

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
)

// round is the tree as this host is to have it, for one call in a Reader's Read. It notes what was
// read. Its methods may be called concurrently.
type round struct {
	tiers.Tier

	r      *Reader
	number int        // how many rounds there were before, in this Read
	plan   stage.Plan // does not change
	at     tiers.Zxid // of plan

	mu sync.Mutex
	// seen is what was read, with the commit that has changed it last; 0: it is missing. Guarded by
	// mu.
	seen  map[sight]tiers.Zxid
	first tiers.Zxid // the earliest state that was read; 0: none. Guarded by mu
	ended bool       // a release has ended while it was read. Guarded by mu

	inputs []string // the paths that were read, on any route; guarded by mu
}

// sight is something that was read.
type sight struct {
	path string
	want tiers.Want
}

// whole tells whether all that was read is of one state. It is if nothing of it has changed since
// the earliest one, or since the round before: so it was there between the two.
func (n *round) whole(before *round) bool {
	last := tiers.Zxid(0)
	for _, at := range n.seen {
		if at == 0 { // since when, nobody knows
			at = math.MaxInt64
		}
		last = max(last, at)
	}
	return !n.ended && (last <= n.first || before != nil && maps.Equal(n.seen, before.seen))
}

// Read implements tiers.Tier.
func (n *round) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := n.Tier.Read(ctx, q)
	missing := errors.Is(err, tiers.ErrNoNode)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil && !tiers.AtOrBelow(q.Path, tiers.OwnPath) {
		n.inputs = append(n.inputs, q.Path)
	}
	if missing && q.Want == tiers.WantACL {
		if x, i := n.plan.Find(q.Path); x != nil && !x.Changes[i].Deleted && n.has(x) {
			// A staged creation carries the ACL that the znode will have.
			q.Path, q.AtLeast = stage.ValuePath(x.Name, q.Path), n.at
			return tiers.Uncopied(n.Tier).Read(ctx, q)
		}
	}
	if err != nil && !missing || q.Want > tiers.WantChildren ||
		tiers.AtOrBelow(q.Path, tiers.OwnPath) || !n.Contract(q.Path).ReplicatedZxids {
		return v, err
	}
	s := sight{q.Path, q.Want}
	switch {
	case missing:
		n.seen[s] = 0
	case q.Want == tiers.WantChildren:
		n.seen[s] = v.Stat.Pzxid
	default:
		n.seen[s] = v.Stat.Mzxid
	}
	if n.first == 0 || v.Zxid < n.first {
		n.first = v.Zxid
	}
	if q.Want == tiers.WantChildren {
		return n.children(q.Path, v, err)
	}
	x, change := n.plan.Find(q.Path)
	switch {
	case x == nil && missing && n.makes(q.Path):
		return tiers.View{Zxid: v.Zxid}, nil
	case x == nil || !n.has(x):
		return v, err
	case x.Changes[change].Deleted:
		return tiers.View{Zxid: v.Zxid},
			&tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	data, err := n.r.plans.value(ctx, n.Tier, x, change, n.at)
	if errors.Is(err, tiers.ErrNoNode) {
		n.ended = true
		err = tiers.ErrUnavailable
	}
	if err != nil {
		return tiers.View{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	if q.Want == tiers.WantData {
		v.Data = data
	}
	return v, nil
}

// has tells whether this host has the new values of a release, some of which were asked for.
// Callers hold mu.
func (n *round) has(x *stage.Release) bool {
	u := n.r.uses[x.Name]
	if u == nil {
		u = &use{reports: n.r.plans.newReports(n.r.host, x.Name), release: x}
		n.r.uses[x.Name] = u
	}
	has := x.State == stage.Staged && u.failed == nil && !u.denied && x.Has.Has(x.Name, n.r.host)
	u.shown = u.shown || has
	return has
}

// below yields what releases that this host has change below path: the name of the child, and
// whether it is there afterwards. Callers hold mu.
func (n *round) below(path string, yield func(child string, there bool)) {
	for i := range n.plan.Releases {
		x := &n.plan.Releases[i]
		for _, c := range x.Changes {
			rest, ok := strings.CutPrefix(c.Path, strings.TrimSuffix(path, "/")+"/")
			if !ok || !n.has(x) {
				continue
			}
			name, _, deeper := strings.Cut(rest, "/")
			if !c.Deleted || !deeper {
				yield(name, !c.Deleted)
			}
		}
	}
}

// makes tells whether a release makes a missing znode, as a parent of others.
func (n *round) makes(path string) (made bool) {
	n.below(path, func(_ string, there bool) { made = made || there })
	return made
}

func (n *round) children(path string, v tiers.View, err error) (tiers.View, error) {
	names := slices.Clone(v.Children)
	n.below(path, func(name string, there bool) {
		if names = slices.DeleteFunc(names, func(x string) bool { return x == name }); there {
			names, err = append(names, name), nil
		}
	})
	slices.Sort(names)
	v.Children = names
	return v, err
}
