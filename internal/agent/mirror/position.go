package mirror

import (
	"time"

	"github.com/strata-coord/strata/internal/store/feed"
	"github.com/strata-coord/strata/tiers"
)

// position is a state of a tree that a member has reported in a response or an event. Every cache
// has reached the zero position.
type position struct {
	zxid     tiers.Zxid // applies in the replicated tree; zero if unknown
	seq      tiers.Seq  // applies in other trees; zero if unknown
	received time.Time
}

// positionAt returns the position of a response or event that has just arrived.
func positionAt(zxid tiers.Zxid, seq tiers.Seq) position { return position{zxid, seq, time.Now()} }

// include raises p to at least q.
func (p *position) include(q position) {
	p.zxid, p.seq = max(p.zxid, q.zxid), max(p.seq, q.seq)
	if q.received.After(p.received) {
		p.received = q.received
	}
}

// hasReached reports whether the cache includes all changes up to p. The caller must hold c.mu.
//
// Feeds from custom tiers and from another member's replica have no comparable position. Such a
// cache has reached p once it contains all writes up to the time when p arrived.
func (c *Copy) hasReached(p position) bool {
	switch {
	case p.received.IsZero():
		return true
	case c.replicated && p.zxid != 0 && max(c.zxid, c.progress.Zxid) >= p.zxid:
		return true
	case !c.replicated && p.seq != 0 && c.progress.Seq >= p.seq:
		return true
	}
	return c.isFreshAfter(p.received)
}

// isFreshAfter reports whether the cache contains all writes up to t. The caller must hold c.mu.
func (c *Copy) isFreshAfter(t time.Time) bool { return c.fresh.After(t.Add(c.m.clock.Slept())) }

// zxidNow returns the zxid that cached reads report in View.Zxid. The caller must hold c.mu.
//
// A progress report can overtake the events of other subtrees, and a client that has seen a zxid
// never receives earlier events after a reconnect. The report therefore counts only up to the zxid
// of the latest response, which follows all those events.
func (c *Copy) zxidNow() tiers.Zxid {
	if c.replicated {
		return max(c.zxid, min(c.progress.Zxid, c.m.up.Zxid()))
	}
	return c.m.up.Zxid()
}

// advanceZxid raises c.zxid after an update whose latest change is last. The caller must hold c.mu.
func (c *Copy) advanceZxid(last tiers.Zxid) {
	c.zxid = max(c.zxidNow(), last)
	if c.progress.Zxid == 0 && c.hasReached(c.nextZxid) {
		c.zxid = max(c.zxid, c.nextZxid.zxid)
		c.nextZxid = positionAt(c.m.up.Zxid(), 0)
	}
}

// requestProgress requests a batch with the source's current position, unless one is outstanding or
// the source reports no positions. It does not block.
func (c *Copy) requestProgress() {
	if f := c.reporter.Load(); f != nil && !c.reportDue.Swap(true) {
		feed.RequestProgress(*f)
	}
}

// precedes reports whether p is an earlier position than q at the same member.
func precedes(p, q tiers.Progress) bool {
	return p.Instance == q.Instance && (p.Zxid < q.Zxid || p.MemberSeq < q.MemberSeq)
}

// skipUnchanged advances the position of the cache if its source has reported that the subtree has
// not changed since then.
func (c *Copy) skipUnchanged() {
	f := c.reporter.Load()
	if f == nil {
		return
	}
	since, through := feed.Unchanged(*f)
	var callbacks []func()
	c.mu.Lock()
	if !precedes(c.progress, since) && precedes(c.progress, through) {
		c.progress, c.lastUpdate = through, c.m.updates.Add(1)
		callbacks = c.releaseBarriers(false)
	}
	c.mu.Unlock()
	for _, notify := range callbacks {
		notify()
	}
}
