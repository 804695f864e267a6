package config

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/batch"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/stagedread"
	"github.com/strata-coord/strata/tiers"
)

// round is one read attempt of Reader.Read, and is the tier that its callback reads from. It
// returns the new values of rollouts for which this host is a canary, and records every read for a
// consistency check. It is safe for concurrent use.
type round struct {
	tiers.Tier

	r      *Reader
	number int        // number of earlier attempts in the same Read
	plan   stage.Plan // immutable
	at     tiers.Zxid // zxid of plan

	mu sync.Mutex // also guards r.uses during the callback; not held across a request
	// seen maps each read to the zxid of the znode's last change, or to 0 if the znode is missing.
	// Guarded by mu.
	seen  map[readKey]tiers.Zxid
	first tiers.Zxid // zxid of the oldest state read, or 0; guarded by mu
	ended bool       // a release ended during the round; guarded by mu

	ahead map[tiers.Part]tiers.PartResult // the results of ReadAhead; guarded by mu

	inputs []string // the paths that were read, on any route; guarded by mu
	staged []string // the next result of TakeStaged, unsorted; guarded by mu
}

var _ stagedread.View = (*round)(nil)

// readKey identifies a read by its path and the requested information.
type readKey struct {
	path string
	want tiers.Want
}

// isConsistent reports whether all reads of this attempt reflect a single state of the cluster.
// That is the case if nothing that was read changed after the oldest read, or if the previous
// attempt saw exactly the same versions.
func (n *round) isConsistent(before *round) bool {
	last := tiers.Zxid(0)
	for _, at := range n.seen {
		if at == 0 { // the deletion time of a missing znode is unknown
			at = math.MaxInt64
		}
		last = max(last, at)
	}
	return !n.ended && (last <= n.first || before != nil && maps.Equal(n.seen, before.seen))
}

// Read implements tiers.Tier.
func (n *round) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := n.fetch(ctx, q)
	missing := errors.Is(err, tiers.ErrNoNode)
	if err == nil && !tiers.AtOrBelow(q.Path, tiers.OwnPath) {
		n.mu.Lock()
		n.inputs = append(n.inputs, q.Path)
		n.mu.Unlock()
	}
	x, change := n.plan.Find(q.Path)
	if missing && q.Want == tiers.WantACL && x != nil && !x.Changes[change].Deleted &&
		n.useRelease(x) {
		// The znode does not exist yet, because a rollout will create it. Return the ACL of the
		// znode that holds its new value for canaries, which is the ACL that it will have.
		q.Path, q.AtLeast = stage.ValuePath(x.Name, q.Path), n.at
		return tiers.Uncached(n.Tier).Read(ctx, q)
	}
	if err != nil && !missing || q.Want > tiers.WantChildren ||
		tiers.AtOrBelow(q.Path, tiers.OwnPath) || !n.Contract(q.Path).ReplicatedZxids {
		return v, err
	}
	n.record(readKey{q.Path, q.Want}, &v, missing)
	switch {
	case x != nil && x.Changes[change].Deleted && n.useRelease(x):
		return tiers.View{Zxid: v.Zxid},
			&tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	case q.Want == tiers.WantChildren:
		if missing && x != nil && n.useRelease(x) {
			err = nil // the release creates the znode
		}
		return n.children(q.Path, v, err)
	case x == nil && missing && n.createsParent(q.Path):
		return tiers.View{Zxid: v.Zxid}, nil
	case x == nil || !n.useRelease(x):
		return v, err
	}
	data, err := n.r.plans.value(ctx, n.Tier, x, change, n.at)
	if errors.Is(err, tiers.ErrNoNode) {
		n.mu.Lock()
		n.ended = true
		n.mu.Unlock()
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

// ReadAhead implements stagedread.View. Each result carries the zxid at which it was read, so
// isConsistent covers the batches as it covers single reads.
func (n *round) ReadAhead(ctx context.Context, parts []tiers.Part) {
	ahead := make(map[tiers.Part]tiers.PartResult, len(parts))
	for i, r := range batch.Read(ctx, n.Tier, tiers.Query{Parts: parts, Fresh: true}) {
		if batch.Failed(r.Err) {
			break // the callback may no longer need this part
		}
		ahead[parts[i]] = r
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ahead = ahead
}

// fetch returns the result that ReadAhead has stored for q, or else reads from the cluster.
func (n *round) fetch(ctx context.Context, q tiers.Query) (tiers.View, error) {
	n.mu.Lock()
	r, ok := n.ahead[tiers.Part{Path: q.Path, Want: q.Want}]
	n.mu.Unlock()
	if ok {
		return r.View, r.Err
	}
	return n.Tier.Read(ctx, q)
}

// record stores the version that a read has returned, for isConsistent.
func (n *round) record(s readKey, v *tiers.View, missing bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case missing:
		n.seen[s] = 0
	case s.want == tiers.WantChildren:
		n.seen[s] = v.Stat.Pzxid
	default:
		n.seen[s] = v.Stat.Mzxid
	}
	if n.first == 0 || v.Zxid < n.first {
		n.first = v.Zxid
	}
}

// useRelease records that this round depends on release x, and reports whether the round sees its
// staged values.
func (n *round) useRelease(x *stage.Release) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.r.uses[x.Name]
	if u == nil {
		u = &use{canary: n.r.plans.newCanary(n.r.host, x)}
		n.r.uses[x.Name] = u
	}
	staged := u.state() == canaryStaged
	u.shown = u.shown || staged
	if staged && !slices.Contains(n.staged, x.Name) {
		n.staged = append(n.staged, x.Name)
	}
	return staged
}

// InRollout implements stagedread.View.
func (n *round) InRollout(path string) bool {
	changesPath := func(c stage.Change) bool { return tiers.AtOrBelow(c.Path, path) }
	return slices.ContainsFunc(n.plan.Releases, func(x stage.Release) bool {
		return x.State == stage.Staged && slices.ContainsFunc(x.Changes, changesPath)
	})
}

// TakeStaged implements stagedread.View.
func (n *round) TakeStaged() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	names := n.staged
	n.staged = nil
	slices.Sort(names)
	return names
}

// ReportReverted implements stagedread.View.
func (n *round) ReportReverted(ctx context.Context) {
	for _, u := range n.r.uses {
		u.setApplied(ctx, false)
	}
}

// below calls yield for each child of path that is changed by a rollout for which this host is a
// canary. The second argument is whether the child exists after the change.
func (n *round) below(path string, yield func(child string, there bool)) {
	for i := range n.plan.Releases {
		x := &n.plan.Releases[i]
		for _, c := range x.Changes {
			rest, ok := strings.CutPrefix(c.Path, strings.TrimSuffix(path, "/")+"/")
			if !ok || !n.useRelease(x) {
				continue
			}
			name, _, deeper := strings.Cut(rest, "/")
			if !c.Deleted || !deeper {
				yield(name, !c.Deleted)
			}
		}
	}
}

// createsParent reports whether a staged release implicitly creates the missing znode at path, as
// the ancestor of another znode.
func (n *round) createsParent(path string) (made bool) {
	n.below(path, func(_ string, there bool) { made = made || there })
	return made
}

func (n *round) children(path string, v tiers.View, err error) (tiers.View, error) {
	names := slices.Clone(v.Children)
	n.below(path, func(name string, there bool) {
		names = slices.DeleteFunc(names, func(x string) bool { return x == name })
		if there {
			names, err = append(names, name), nil
		}
	})
	slices.Sort(names)
	v.Children = names
	return v, err
}
