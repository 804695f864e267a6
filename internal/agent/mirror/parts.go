package mirror

import (
	"math"
	"slices"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// ReadsParts implements [tiers.PartsReader].
func (t *Tier) ReadsParts() bool { return t.up.ReadsParts() }

// failureOf returns the error of a read from the member. A member that cannot serve a WantParts
// query at all reports that in each of its parts.
func failureOf(v *tiers.View, err error) error {
	served := func(p tiers.PartResult) bool { return !retry.Transient(p.Err) }
	if err != nil || len(v.Parts) == 0 || slices.ContainsFunc(v.Parts, served) {
		return err
	}
	return v.Parts[0].Err
}

// readParts serves a WantParts query if the cache can show one state for all its parts.
//
// Each cached subtree holds one state, but subtrees are updated independently. Parts from several
// subtrees of the replicated tree show the state of the oldest one, unless a part from a newer
// subtree has changed since. Other trees have no positions that could prove that.
func (m *Mirror) readParts(
	q *tiers.Query, need *requirement,
) (v tiers.View, ok bool) {
	if q.Fresh || q.Watch != nil || len(q.Parts) == 0 || len(q.Parts) > tiers.MaxParts {
		return v, false
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	indexes := make(map[*Copy][]int)
	for i, p := range q.Parts {
		c := m.copyFor(readPath(p.Path))
		if c == nil || p.Want > tiers.WantChildren {
			return v, false
		}
		indexes[c] = append(indexes[c], i)
	}
	v.Zxid, v.Parts = math.MaxInt64, make([]tiers.PartResult, len(q.Parts))
	spansSubtrees := len(indexes) > 1
	var changed tiers.Zxid
	for c, some := range indexes {
		last, ok := c.answerParts(q, some, need, &v)
		if !ok || !c.replicated && spansSubtrees {
			return tiers.View{}, false
		}
		changed = max(changed, last)
	}
	mixesStates := spansSubtrees && changed > v.Zxid
	if mixesStates {
		return tiers.View{}, false
	}
	return v, true
}

// answerParts executes the parts of q with the given indexes on one state of c. It stores their
// results in v, and lowers v.Zxid to that state. It returns an upper bound on the zxid of their
// last change, or false if c cannot serve them all.
func (c *Copy) answerParts(
	q *tiers.Query, indexes []int, need *requirement, v *tiers.View,
) (changed tiers.Zxid, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	var state tiers.View
	if !c.isRecent(q, need, &state) {
		return 0, false
	}
	v.Zxid, v.Staleness = min(v.Zxid, state.Zxid), max(v.Staleness, state.Staleness)
	for _, i := range indexes {
		one := tiers.Query{Path: q.Parts[i].Path, Want: q.Parts[i].Want, Caller: q.Caller}
		p := &v.Parts[i]
		p.View = state
		if ok, p.Err = c.answer(&one, readPath(one.Path), &p.View); !ok {
			return 0, false
		}
		changed = max(changed, c.lastChange(readPath(one.Path)))
		// The disk and feeds without positions do not date a deleted root or a changed ACL.
		n := c.nodes[readPath(one.Path)]
		rootMissing := c.nodes[c.path] == nil
		aclChanged := n != nil && !isDated(&n.Stat, nil)
		if c.undated == 0 && (rootMissing || aclChanged) {
			changed = max(changed, state.Zxid)
		}
	}
	return changed, true
}

// readPartsOffline serves a WantParts query while no member can, by calling read for each part. The
// parts show one state if readParts finds one. Otherwise availability takes precedence, and each
// shows the state of its own subtree, unless q.Prefix demands a prefix of the commit order. A part
// that is not cached fails, unless all is set, in which case ok is false.
func (t *Tier) readPartsOffline(
	q *tiers.Query, holder, all bool, read func(*tiers.Query) (tiers.View, bool, error),
) (v tiers.View, ok bool, err error) {
	served := 0
	v.Parts, err = q.ReadParts(func(one tiers.Query) (tiers.View, error) {
		part, cached, err := read(&one)
		if !cached {
			return tiers.View{}, &tiers.OpError{Op: "read", Path: one.Path, Err: errOffline}
		}
		v.Zxid, v.Staleness = max(v.Zxid, part.Zxid), max(v.Staleness, part.Staleness)
		served++
		return part, err
	})
	tooFewCached := served == 0 || all && served < len(q.Parts)
	if err != nil || tooFewCached {
		return tiers.View{}, false, nil
	}
	v.Unchecked = true
	c, seen := t.up.Contract(q.Path), t.marks.of(q.Session)
	if whole, ok := t.mirror.readParts(q, t.fallbackNeed(&c, &seen, holder)); ok {
		t.position(q, &c, &seen, &whole, nil)
		whole.Unchecked = true
		return whole, true, nil
	}
	if q.Prefix {
		return tiers.View{}, false, nil
	}
	return v, true, nil
}
