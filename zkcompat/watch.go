package zkcompat

import (
	"errors"

	"github.com/strata-coord/strata/internal/sideband"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/tiers"
)

var _ tiers.SessionWatcher = (*conn)(nil)

// Session implements [tiers.SessionWatcher].
func (c *conn) Session() tiers.SessionID { return c.session() }

// WatchesLost closes the connection, which is how ZooKeeper clients learn that they must reread.
// It implements [tiers.SessionWatcher].
func (c *conn) WatchesLost(cause error) { c.abort(cause) }

// confirmDigest delays an agent's reply to an addauth request until the upstream cluster member has
// seen the new password digest. The member filters the watch events that it sends to the agent by
// the digests it knows, so the client could otherwise miss events. To transmit the digest,
// confirmDigest reads an ACL, which is never served from a cache, and ignores the result.
func confirmDigest(c *conn, s *slot) error {
	host := &c.srv.host
	if !host.Agent || c.out.lastInFlight() == nil && host.WatchesOf(c) == 0 {
		return c.reply(s, jute.CodeOK)
	}
	q := tiers.Query{Path: "/", Want: tiers.WantACL, Caller: c.out.caller, Prefix: true}
	p := c.srv.cfg.Tier.Follow(c.srv.ctx, q, nil)
	if host.Alone() { // the agent presents the digest when it rearms the watches
		return c.reply(s, jute.CodeOK)
	}
	if !c.open(s) {
		return errGone
	}
	p.Then(func(tiers.Receipt, error) {
		c.out.fill(s, func() { s.code, s.receipt.Zxid = jute.CodeOK, s.floor })
	})
	return nil
}

// addWatch handles requests for a persistent watch.
func (c *conn) addWatch(s *slot, d *jute.Decoder) error {
	var q jute.PathInt
	if q.Decode(d) != nil || q.Value != jute.AddPersistent && q.Value != jute.AddRecursive {
		return c.replyMalformed(s)
	}
	path, scope := c.tierPath(rooted(q.Path)), tiers.ScopePersistent
	if q.Value == jute.AddRecursive {
		scope = tiers.ScopeRecursive
		c.out.resetReplay(path)
	}
	s.subject.watch = true
	if !c.open(s) {
		return errGone
	}
	if c.out.lastInFlight() == nil {
		c.complete(s, &tiers.Receipt{Zxid: s.floor}, c.srv.cfg.Tier.AddWatch(path, scope, c))
		return nil
	}
	// The watch must not fire for the connection's earlier requests, so set it in request order
	// with an ordered read. The subsequent AddWatch covers trees mounted below the path, and paths
	// that cannot currently be read.
	at := tiers.Query{
		Path:  path,
		Want:  tiers.WantNothing,
		Watch: &tiers.WatchSpec{Watcher: c, Scope: scope},
	}
	c.follow(s, at, func(r tiers.Receipt, err error) {
		r.Zxid = max(r.Zxid, r.View.Zxid, s.floor)
		if err == nil || !c.out.followsRequestInFlight(s) { // otherwise the read failed ahead of its turn
			// Without the read, the watch is in order only if no later request has started.
			if added := c.srv.cfg.Tier.AddWatch(path, scope, c); err == nil || c.out.isLatest(s) {
				err = added
			}
		}
		c.complete(s, &r, err)
	})
	return nil
}

// findWatches handles checkWatches and removeWatches. Both fail if the connection has no such
// watch.
func (c *conn) findWatches(s *slot, d *jute.Decoder) error {
	var q jute.PathInt
	scope, known := tiers.Scope(0), false
	if q.Decode(d) == nil {
		scope, known = scopeOfType(q.Value)
	}
	if !known {
		return c.replyMalformed(s)
	}
	path := c.tierPath(rooted(q.Path)) // an empty path would make Unwatch remove all watches
	// Tiers cannot order this request among others, so earlier ones must complete first, and later
	// ones must wait.
	run := func() error {
		c.out.awaitResults()
		if !c.open(s) {
			return errGone
		}
		var found bool
		if s.op == jute.OpRemoveWatches {
			found = c.removeWatches(s, path, scope)
		} else {
			found = c.srv.cfg.Tier.HasWatch(c, path, scope)
		}
		// A hidden event may have consumed the child watch, on which the client still relies.
		if c.hidesChildren(path) && (scope == tiers.ScopeChildren || scope == tiers.ScopeAny) {
			found = true
		}
		var err error
		if !found {
			err = tiers.ErrNoWatcher
		}
		c.complete(s, &tiers.Receipt{Zxid: s.floor}, err)
		return nil
	}
	if c.out.hasPending() {
		return c.mayBlock(run)
	}
	return run()
}

// removeWatches removes the matching watches, and reports whether there were any. It places the
// reply in s among the events that arrive meanwhile.
//
// The client relies on a watch until that reply, which must therefore precede the event of every
// change after the removal: the watch may have missed an earlier one. Only the tier knows when the
// removal takes effect, and a built-in tier marks that point with MarkWatchRemoval. Without a mark,
// the reply follows all events that have arrived when Unwatch returns. In both cases, the event of
// a change that the tier matched before the removal may arrive later.
func (c *conn) removeWatches(s *slot, path string, scope tiers.Scope) bool {
	q := &c.out.events
	c.out.mu.Lock()
	q.sinceMark.Store(0) // an agent also removes a watch when it transfers it to a member
	c.out.mu.Unlock()

	found := c.srv.cfg.Tier.Unwatch(c, path, scope)

	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	s.subject.arrivalsAtRequest = q.arrivals
	if n := q.sinceMark.Swap(0); n > 0 {
		s.subject.arrivalsAtRequest -= uint64(n - 1)
	}
	return found
}

var _ sideband.WatchRemovalMarker = (*conn)(nil)

// MarkWatchRemoval records the position of a removal among the connection's events. If a watch
// spans several trees, the first removal counts. Tiers call it with their locks held, so it must
// not lock output.mu.
func (c *conn) MarkWatchRemoval() { c.out.events.sinceMark.CompareAndSwap(0, 1) }

func scopeOfType(t int32) (s tiers.Scope, known bool) {
	switch t {
	case jute.WatchChildren:
		return tiers.ScopeChildren, true
	case jute.WatchData:
		return tiers.ScopeData, true
	case jute.WatchAny:
		return tiers.ScopeAny, true
	case jute.WatchPersistent:
		return tiers.ScopePersistent, true
	case jute.WatchRecursive:
		return tiers.ScopeRecursive, true
	}
	return 0, false
}

// rearm is a one-shot watch that a reconnecting client asks to restore.
type rearm struct {
	query tiers.Query
	// found is the event to send if the znode exists but the watch could not be restored. The lost
	// field is the event to send if the znode does not exist. Either is 0 for no event.
	found, lost tiers.EventType
}

// rearmBatch is how many watches of a setWatches request are decoded and restored at a time.
const rearmBatch = 1000

// setWatches restores the watches of a client that has reconnected, and sends the events that it
// missed. A long list is split into batches, each with its own slot in the reply queue, so that it
// needs no more memory than other requests.
func (c *conn) setWatches(s *slot, d *jute.Decoder) error {
	p, err := jute.NewWatchParts(d, s.op == jute.OpSetWatches2)
	if err != nil {
		return c.replyMalformed(s)
	}
	if p.Paths <= rearmBatch {
		q, _ := p.Next(p.Paths)
		return rearmWatches(c, s, &q)
	}
	size := d.Len()
	arm := func() error {
		c.srv.memory.pin(size)
		defer c.srv.memory.pin(-size)
		for last := false; !last; {
			var q jute.SetWatches
			q, last = p.Next(rearmBatch)
			part := s
			if !last {
				part = &slot{conn: c, op: s.op, noReply: true}
			}
			part.cost, part.weight = 0, rearmBatch*readWeight
			if err := rearmWatches(c, part, &q); err != nil {
				return err
			}
		}
		return nil
	}
	if c.stream == nil && c.borrowed { // the event loop reuses its buffer meanwhile
		p.Own()
	}
	return c.mayBlock(arm) // each batch can wait for the earlier ones
}

// rearmWatches restores one batch of watches. A watch whose znode cannot be read is deferred: it
// stays with the client, which restores it again after the connection closes; see closeInterrupted.
func rearmWatches(c *conn, s *slot, q *jute.SetWatches) error {
	var all []rearm
	since := tiers.Zxid(q.Since)
	add := func(paths []string, want tiers.Want, missing bool, found, lost tiers.EventType) {
		for _, p := range paths {
			watch := &tiers.WatchSpec{
				Watcher: c, Scope: scopeOf(want), Rearm: true, Since: since, ExpectMissing: missing,
			}
			query := tiers.Query{Path: c.tierPath(rooted(p)), Want: want, Watch: watch}
			w := rearm{query: query, found: found, lost: lost}
			if c.hidesEvent(&tiers.Event{Type: found, Path: query.Path}) {
				w.found = 0
			}
			all = append(all, w)
		}
	}
	add(q.Data, tiers.WantStat, false, tiers.NodeDataChanged, tiers.NodeDeleted)
	add(q.Exist, tiers.WantStat, true, tiers.NodeCreated, 0)
	add(q.Children, tiers.WantChildren, false, tiers.NodeChildrenChanged, tiers.NodeDeleted)
	s.subject.watch = true
	s.late, s.waiting = make([]lateEvent, len(all)), int32(len(all))
	if !c.open(s) {
		return errGone
	}
	err := restorePersistentWatches(c, q)
	if err != nil && s.noReply {
		return err
	}
	if len(all) == 0 || err != nil {
		s.late = nil
		c.complete(s, &tiers.Receipt{Zxid: s.floor}, err)
		return nil
	}
	for i := range all {
		follow := (*conn).follow
		if all[i].query.Path == configPath {
			follow = (*conn).followImplicit
		}
		follow(c, s, all[i].query, func(r tiers.Receipt, err error) {
			missed, known := missedEvent(c, &all[i], &r.View, err)
			s.late[i] = lateEvent{missed, requestedPath(all[i].query.Path)}
			if !known || c.isUnchecked(all[i].query.Path, &r.View) {
				c.out.mu.Lock()
				if known {
					c.out.markUnchecked(s, since)
				} else {
					c.out.markUnrestored(s, all[i].query.Path, since)
				}
				c.out.mu.Unlock()
			}
			at := max(r.Zxid, r.View.Zxid)
			if r.View.Unchecked {
				at = 0
			}
			if !c.out.fillPart(s, at) {
				// The connection closed while the watch was being restored. Remove its watches
				// again, so that this one does not leak.
				c.srv.cfg.Tier.Unwatch(c, "", tiers.ScopeAny)
			}
		})
	}
	return nil
}

// restorePersistentWatches restores the persistent and recursive watches in q. As in ZooKeeper,
// missed events are not replayed for them.
func restorePersistentWatches(c *conn, q *jute.SetWatches) error {
	for _, p := range q.Persistent {
		if err := c.srv.cfg.Tier.AddWatch(c.tierPath(rooted(p)), tiers.ScopePersistent, c); err != nil {
			return err
		}
	}
	for _, p := range q.Recursive {
		// Skip a watch that is too deep. No connection could restore it, and an error would cost the
		// client its other watches.
		err := c.srv.cfg.Tier.AddWatch(c.tierPath(rooted(p)), tiers.ScopeRecursive, c)
		if err != nil && !errors.Is(err, tiers.ErrBadArguments) {
			return err
		}
	}
	return nil
}

// missedEvent returns the event that the client missed for watch w while it was disconnected, or 0
// if the watch was restored. known is false if the read that restores the watch failed.
func missedEvent(c *conn, w *rearm, v *tiers.View, err error) (_ tiers.EventType, known bool) {
	switch {
	case err == nil && v.Armed:
		return 0, true
	case err == nil:
		return w.found, true
	case errors.Is(err, tiers.ErrNoNode):
		return w.lost, true
	case errors.Is(err, tiers.ErrNoAuth):
		// The client cannot read the znode now, but may be able to later, and setWatches cannot
		// report that. Set the watch anyway; its events are filtered by the ACL.
		return 0, c.srv.cfg.Tier.AddWatch(w.query.Path, w.query.Watch.Scope, c) == nil
	case errors.Is(err, tiers.ErrBadArguments), errors.Is(err, tiers.ErrContract):
		return 0, true // no connection could restore this watch
	}
	return 0, false
}
