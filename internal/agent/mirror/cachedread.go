package mirror

import (
	"context"

	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// read tries to serve q from the cache, for a session with the given mark. It returns false if q
// must go to the member.
func (t *Tier) read(
	ctx context.Context, q *tiers.Query, c *tiers.Contract, seen *mark,
) (tiers.View, bool, error) {
	if c.Linearizable {
		return tiers.View{}, false, nil
	}
	v, ok, err := t.readCurrent(q, c, seen)
	if !ok && !t.up.online() && !t.loadsBeforeRestore(q, c) {
		v, ok, err = t.readFallback(q, c, seen, t.isHolder(ctx, q))
	}
	if !ok {
		t.recordMisses(q)
	}
	return v, ok, err
}

// recordMisses calls recordMiss for each path that q reads.
func (t *Tier) recordMisses(q *tiers.Query) {
	if q.Want != tiers.WantParts {
		t.recordMiss(q.Path, q.Watch != nil)
	}
	for _, p := range q.Parts {
		t.recordMiss(p.Path, false)
	}
}

// readCurrent serves q from the cache if that reflects exactly the events that the session has
// received. A watch that belongs on the member must be able to share one that is already set there.
func (t *Tier) readCurrent(
	q *tiers.Query, c *tiers.Contract, seen *mark,
) (v tiers.View, ok bool, err error) {
	atMember := t.armsAtMember(q)
	need := requirement{zxid: seen.zxid, maxAge: c.MaxStaleness, freshness: seen.fresh}
	if atMember {
		// The shared watch proves that the znode reflects the session's events, but not that it
		// reaches the start of a new persistent watch.
		need.freshness = freshness{watch: need.watch}
	}
	if v, ok, err = t.mirror.read(q, &need, !atMember); !ok {
		return v, false, nil
	}
	// If an event has arrived during the read, it is unknown whether the result reflects it. A watch
	// in the cache is already set, but is not ordered with that event anyway.
	exact := t.position(q, c, seen, &v, err)
	if atMember {
		return v, exact && v.Armed && t.join(q, &v, err), err
	}
	return v, exact || v.Armed, err
}

// join sets the one-shot watch of a cached read by sharing one that is set on the member.
func (t *Tier) join(q *tiers.Query, v *tiers.View, err error) bool {
	return err == nil && watch.OneShot(q.Watch.Scope) && t.up.JoinWatch(*q, v.Stat)
}

// position sets the position of a cached result, and records that the session has seen it. It
// returns false if the session has received an event since its mark was taken.
//
// The cache applies a change only after its events, and serves a session only once it reflects the
// events of that session. Outside the replicated tree, a result is therefore positioned at the
// session's last event.
func (t *Tier) position(
	q *tiers.Query, c *tiers.Contract, seen *mark, v *tiers.View, err error,
) bool {
	var shown tiers.Zxid
	if c.ReplicatedZxids {
		shown = t.shownByCache(q, v, err)
		t.up.RecordServed(v.Zxid)
	} else {
		v.Seq = max(seen.fresh.other.seq, 1)
	}
	v.Unchecked = !t.up.Covers(v.Zxid)
	for i := range v.Parts {
		p := &v.Parts[i].View
		p.Zxid, p.Seq = v.Zxid, v.Seq
	}
	return t.marks.observe(q.Session, shown) == seen.events
}
