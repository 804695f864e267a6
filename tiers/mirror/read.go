package mirror

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Need is what an answer must keep to.
type Need struct {
	Zxid tiers.Zxid    // the reader has seen this state of the replicated tree
	Age  time.Duration // how old it may be at most; 0: it does not matter
}

// Read answers q from a copy, and arms its watch in the same step. If ok is false, only the tree
// itself can answer, and nothing was done. Error: tiers.ErrNoNode.
func (m *Mirror) Read(q *tiers.Query, need Need) (v tiers.View, ok bool, err error) {
	return m.read(q, need, time.Time{}, true)
}

// read implements Read. Unless freshAfter is zero, the copy must have been confirmed after it. If
// arm is false, View.Armed only reports that the watch is due to be armed.
func (m *Mirror) read(
	q *tiers.Query, need Need, freshAfter time.Time, arm bool,
) (v tiers.View, ok bool, err error) {
	path := reading(q.Path)
	if q.Want > tiers.WantNothing || q.Want == tiers.WantACL || q.Fresh || path[0] != '/' {
		return v, false, nil
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	c, ok := m.copies.Nearest(path)
	if !ok {
		return v, false, nil
	}
	if !c.used.Load() {
		c.used.Store(true)
	}
	c = m.answering(c)
	c.mu.RLock()
	defer c.mu.RUnlock()
	at := c.zxidNow()
	if !c.counts() || len(c.facts) > 0 || c.replicated && at < max(q.AtLeast, need.Zxid) {
		return v, false, nil
	}
	v.Zxid, v.Staleness = at, max(m.clock.Now().Sub(c.fresh), 1)
	if need.Age > 0 && v.Staleness > need.Age {
		return v, false, nil
	}
	if !freshAfter.IsZero() && !c.fresh.After(freshAfter.Add(m.clock.Slept())) {
		return v, false, nil
	}
	if ok, err = c.answer(q, path, &v); v.Armed && arm {
		m.hub.Add(path, q.Watch.Scope, q.Watch.Watcher)
	}
	return v, ok, err
}

// zxidNow is what reads tell as View.Zxid. Callers hold mu.
func (c *Copy) zxidNow() tiers.Zxid {
	if c.replicated {
		return c.zxid
	}
	return c.m.cfg.Zxid()
}

// answer fills in v. Callers hold mu.
func (c *Copy) answer(q *tiers.Query, path string, v *tiers.View) (ok bool, err error) {
	if q.Want == tiers.WantNothing {
		return c.checkWatch(q.Watch, path, nil, v), nil
	}
	n := c.nodes[path]
	if n == nil {
		if !c.lacks(path) || strings.IndexByte(path, 0) >= 0 {
			return false, nil
		}
		if q.Want == tiers.WantStat && !c.checkWatch(q.Watch, path, nil, v) {
			return false, nil
		}
		return true, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	if tiers.IsAnyone(q.Caller) && q.Want != tiers.WantStat && !n.shows(q.Caller) {
		return true, &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoAuth}
	}
	if !c.m.cfg.Own && !n.shows(q.Caller) {
		return false, nil // the tree may know more of the caller
	}
	v.Stat = n.Stat
	switch q.Want {
	case tiers.WantData:
		v.Data = n.Data
	case tiers.WantChildren:
		if l := c.lists[path]; l != nil {
			v.Children = l.sorted()
		}
		if len(v.Children) != int(n.Stat.NumChildren) { // some are not for this program
			return false, nil
		}
	}
	return c.checkWatch(q.Watch, path, n, v), nil
}

// checkWatch sets v.Armed if the read that found n has a watch to arm. It returns false if the copy
// cannot determine whether the watch would have fired. Callers hold mu.
func (c *Copy) checkWatch(w *tiers.WatchSpec, path string, n *node, v *tiers.View) bool {
	if w == nil || w.Watcher == nil {
		return true
	}
	if w.Rearm {
		if c.replicated && w.Since > c.zxid {
			return false
		}
		if (n == nil) != w.ExpectMissing || n != nil && !c.replicated {
			return true
		}
		if n != nil && w.Since < lastChange(n, w.Scope) {
			return true
		}
	}
	v.Armed = true
	return true
}

func lastChange(n *node, s tiers.Scope) tiers.Zxid {
	if s == tiers.ScopeChildren {
		return n.Stat.Pzxid
	}
	return n.Stat.Mzxid
}

// lacks tells whether the tree has no znode at path, which the copy does not have: it could be one
// that this program may not read. Callers hold mu.
func (c *Copy) lacks(path string) bool {
	if c.whole {
		return true
	}
	for path != c.path {
		path = tiers.ParentPath(path)
		if up := c.nodes[path]; up != nil {
			known := 0
			if l := c.lists[path]; l != nil {
				known = l.count
			}
			return known == int(up.Stat.NumChildren)
		}
	}
	return false
}

// addWatch arms a watch from now on. It returns false while the copy has no state, or is not whole.
func (c *Copy) addWatch(path string, scope tiers.Scope, w tiers.Watcher) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.state == 0 || !c.whole {
		return false
	}
	c.m.hub.Add(path, scope, w)
	return true
}
