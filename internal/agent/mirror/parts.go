package mirror

import (
	"math"

	"github.com/strata-coord/strata/tiers"
)

// ReadsParts implements [tiers.PartsReader].
func (t *Tier) ReadsParts() bool { return t.up.ReadsParts() }

// readParts serves a WantParts query if the cache can show one state for all its parts.
//
// Each cached subtree holds one state, but subtrees are updated independently. Parts from several
// subtrees of the replicated tree show the state of the oldest one, unless a part from a newer
// subtree has changed since. Other trees have no positions that could prove that.
func (m *Mirror) readParts(
	q *tiers.Query, need *requirement,
) (v tiers.View, cached bool) {
	invalid := q.Watch != nil || len(q.Parts) == 0 || len(q.Parts) > tiers.MaxParts
	if invalid || q.Fresh {
		return v, miss
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	indexes := make(map[*Copy][]int)
	for i, p := range q.Parts {
		c := m.copyFor(readPath(p.Path))
		if c == nil || p.Want > tiers.WantChildren {
			return v, miss
		}
		indexes[c] = append(indexes[c], i)
	}
	v.Zxid, v.Parts = math.MaxInt64, make([]tiers.PartResult, len(q.Parts))
	spansSubtrees := len(indexes) > 1
	var changed tiers.Zxid
	for c, some := range indexes {
		last, cached := c.answerParts(q, some, need, &v)
		lacksPositions := spansSubtrees && !c.replicated
		if !cached || lacksPositions {
			return tiers.View{}, miss
		}
		changed = max(changed, last)
	}
	mixesStates := spansSubtrees && changed > v.Zxid
	if mixesStates {
		return tiers.View{}, miss
	}
	return v, hit
}

// answerParts executes the parts of q with the given indexes on one state of c. It stores their
// results in v, and lowers v.Zxid to that state. It returns an upper bound on the zxid of their
// last change, or a miss if c cannot serve them all.
func (c *Copy) answerParts(
	q *tiers.Query, indexes []int, need *requirement, v *tiers.View,
) (changed tiers.Zxid, cached bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	var state tiers.View
	if !c.isRecent(q, need, &state) {
		return 0, miss
	}
	v.Zxid, v.Staleness = min(v.Zxid, state.Zxid), max(v.Staleness, state.Staleness)
	for _, i := range indexes {
		one := tiers.Query{Path: q.Parts[i].Path, Want: q.Parts[i].Want, Caller: q.Caller}
		p := &v.Parts[i]
		p.View = state
		if cached, p.Err = c.answer(&one, readPath(one.Path), &p.View); !cached {
			return 0, miss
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
	return changed, hit
}

// readFallbackParts performs a fallback read for each part of a WantParts query. The parts show one
// state if readParts finds one. Otherwise availability takes precedence, and each shows the state of
// its own subtree, unless Query.Prefix demands a prefix of the commit order. Once the member has
// failed, a part that is not cached fails by itself. Before that, the whole query misses.
func (t *Tier) readFallbackParts(q *tiers.Query, r *readAttempt) (v tiers.View, cached bool) {
	served := 0
	parts, err := q.ReadParts(func(one tiers.Query) (tiers.View, error) {
		attempt := r
		if r.memberFailed {
			attempt = t.secondAttempt(&one, r.holder)
		}
		part, cached, err := t.readFallback(&one, attempt)
		if !cached {
			return tiers.View{}, &tiers.OpError{Op: "read", Path: one.Path, Err: errOffline}
		}
		v.Zxid, v.Staleness = max(v.Zxid, part.Zxid), max(v.Staleness, part.Staleness)
		served++
		return part, err
	})
	tooFewCached := served == 0 || !r.memberFailed && served < len(q.Parts)
	if err != nil || tooFewCached {
		return tiers.View{}, miss
	}

	c, seen := t.up.Contract(q.Path), t.marks.of(q.Session)
	if whole, isOneState := t.mirror.readParts(q, t.fallbackNeed(&c, &seen, r.holder)); isOneState {
		t.position(q, &c, &seen, &whole, nil)
		whole.Unchecked = true
		return whole, hit
	}
	if q.Prefix {
		return tiers.View{}, miss
	}
	v.Parts, v.Unchecked = parts, true
	return v, hit
}
