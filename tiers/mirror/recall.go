package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

// homeOf tells whose state up shows.
func homeOf(up Upstream, d *disk.Disk) (at disk.Cluster) {
	at.Name, at.Members = up.Whereabouts()
	at.Who = d.Who()
	prefixes := up.Prefixes()
	at.Contracts = make(map[string]tiers.Contract, len(prefixes))
	for _, prefix := range prefixes {
		at.Contracts[prefix] = up.Contract(prefix)
	}
	return at
}

// Staleness is the age of the oldest copy that answers reads now; known is false if none does.
func (t *Tier) Staleness() (age time.Duration, known bool) {
	for _, c := range t.mirror.Copies() {
		c.mu.RLock()
		if c.counts() {
			age, known = max(age, c.m.clock.Now().Sub(c.fresh)), true
		}
		c.mu.RUnlock()
	}
	return age, known
}

// adrift tells that no member can be reached. Then a copy answers also where another one, or an
// answer from before, has shown a later state: copies are up to half a second behind each other,
// and what a program has written last elsewhere must not keep it from all that it has in memory.
func (t *Tier) adrift() bool { return t.up.Cut() || t.up.FeedsOnly() }

// mayRecall reports whether a cache may serve a read that failed upstream with err. That includes
// reads which only went to the member to arm a watch.
func (t *Tier) mayRecall(q *tiers.Query, err error) bool {
	if !errors.Is(err, tiers.ErrUnavailable) && !errors.Is(err, tiers.ErrStale) {
		return false
	}
	var limited *tiers.LimitedError
	return !errors.As(err, &limited) && !t.up.Contract(q.Path).Linearizable &&
		(errors.Is(err, errOffline) || errors.Is(err, tiers.ErrStale) || t.offline() ||
			t.armsAtMember(q))
}

// recall answers a read from a copy that counts now, from the memory of who feeds this program, or
// else from what the disk has. If ok is false, that is nothing.
func (t *Tier) recall(ctx context.Context, q *tiers.Query) (v tiers.View, ok bool, err error) {
	c := t.up.Contract(q.Path) // it may not have been known before
	seen, _ := t.marks.of(q.Session)
	if v, ok, err = t.readCopy(q, &c, seen, true); ok || !t.adrift() {
		return v, ok, err
	}
	if t.up.FeedsOnly() && t.prepare(ctx, q.Path) {
		if v, ok, err = t.read(q, &c, seen); ok {
			return v, ok, err
		}
	}
	if t.disk == nil {
		return v, false, nil
	}
	x := t.mirror.Find(q.Path)
	if x == nil {
		top, ok := t.stored(q.Path)
		if !ok {
			return v, false, nil
		}
		if x = t.mirror.Use(top); x == nil {
			return v, false, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, firstState)
	defer cancel()
	if !x.remembers(ctx) {
		return v, false, nil
	}
	select {
	case <-x.ready:
	case <-x.ctx.Done():
	case <-ctx.Done():
	}
	return t.read(q, &c, seen)
}

// Memory returns the copy that has path, for others who are fed from it, and begins one if there is
// none. While no member can be reached, that is one that the disk has. Nil: there is no room.
func (t *Tier) Memory(path string) *Copy {
	if t.up.Cut() && t.mirror.Find(path) == nil {
		if top, ok := t.stored(path); ok {
			path = top
		}
	}
	t.coalesce(path)
	c := t.mirror.Use(path)
	if c != nil && c.path != path && !t.offline() {
		// A wider copy that is incomplete feeds nobody, but a copy of only path may be complete.
		if c.coalesced && !c.isReady() || c.isReady() && !c.Whole() {
			return t.mirror.split(path, true)
		}
	}
	return c
}
