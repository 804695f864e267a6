package agentclient

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

const (
	// restoreTimeout is how long responses wait for a member that cannot check a deferred watch.
	restoreTimeout = 2 * time.Second
	// deferredPoll is the interval between checks of whether such a member has caught up.
	deferredPoll = 250 * time.Millisecond
)

// deferredWatches holds the subscriptions that may have missed a change, because they have lost
// their connection or started from cached data. A member must check each of them. The client cannot
// simply wait for that or leave: a member that lags may lack a quorum indefinitely, and is still
// needed for eventual routes.
//
// A deferred watch needs no event until the client returns a later zxid to its callers, so every
// code path that does so calls resolve first. watchTable.mu guards the fields.
type deferredWatches struct {
	all map[*subscription]*baseline
	// covered is at most the lowest zxid of a baseline that must hold back later zxids. It may be
	// read without the lock.
	covered atomic.Int64
	untried []*subscription // deferred on the current connection, and not tried yet
	polled  *protocol.Link  // the connection on which a poll is scheduled or in flight
}

// baseline is the point up to which the watchers of a deferred subscription have seen all changes.
type baseline struct {
	cluster string
	zxid    int64
	blocks  bool // later zxids wait until the subscription has been checked
	// armFirst is set if a read cannot arm the watch, because it fails or lacks a position.
	armFirst bool
}

func (d *deferredWatches) init() {
	d.all = make(map[*subscription]*baseline)
	d.covered.Store(math.MaxInt64)
}

func (d *deferredWatches) remove(s *subscription) {
	if n := len(d.all); n > 0 {
		delete(d.all, s)
		if len(d.all) == 0 {
			d.all = make(map[*subscription]*baseline) // release the memory
		}
	}
}

// markDeferred defers s, whose watchers have seen the given zxid of the given cluster. The caller
// must hold ws.mu.
func (ws *watchTable) markDeferred(s *subscription, cluster string, zxid int64) {
	d, replicated := &ws.deferred, ws.treeOf(s.path) == replicatedTree
	if old := d.all[s]; old != nil && old.zxid < zxid {
		cluster, zxid = old.cluster, old.zxid
	}
	d.all[s] = &baseline{cluster, zxid, replicated, !replicated || !s.once()}
	if replicated {
		d.covered.Store(min(d.covered.Load(), zxid))
	}
}

// restoreSoon has the current member check the deferred subscription s. The caller must hold ws.mu.
func (ws *watchTable) restoreSoon(s *subscription) {
	d := &ws.deferred
	if d.untried = append(d.untried, s); len(d.untried) > 1 {
		return
	}
	ws.c.inbox.put(func() {
		ws.mu.Lock()
		fresh := d.untried
		d.untried = nil
		ws.mu.Unlock()
		ws.restore(ws.c.ctx, fresh, nil)
	})
}

// selectDeferred returns the deferred subscriptions for which f returns true.
func (ws *watchTable) selectDeferred(f func(*subscription, *baseline) bool) (all []*subscription) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for s, b := range ws.deferred.all {
		if f(s, b) {
			all = append(all, s)
		}
	}
	return all
}

// attach switches the table to the connection l, and defers all subscriptions. It runs in the inbox
// goroutine, after everything that the previous member has sent.
//
// An unanswered read is resent, and arms its watch even if that has fired. Its response would then
// have to precede the event because it sets the watch, and to follow the event because it shows the
// change. A SessionWatcher therefore loses its watches in that case.
func (ws *watchTable) attach(l *protocol.Link) {
	cluster, _ := ws.c.Whereabouts()
	ws.seq.restart(l.Instance)
	lost := make(map[tiers.SessionWatcher]bool)
	ws.mu.Lock()
	for _, s := range ws.byNumber {
		if s.session && s.firedUnconfirmed() {
			lost[s.watchers[0].watcher.(tiers.SessionWatcher)] = true
		}
		s.done = false
		s.since = ws.startZxid(s)
	}
	ws.each(func(s *subscription) {
		b := ws.deferred.all[s]
		if b == nil {
			b = &baseline{cluster: cluster, zxid: ws.c.floor.Load()}
		}
		s.link = nil
		ws.markDeferred(s, b.cluster, b.zxid)
	})
	ws.link, ws.latest = l, [2]change{}
	ws.mu.Unlock()

	for w := range lost { // unlike abandon, this notifies a watcher without confirmed watches
		ws.Unwatch(w, "", tiers.ScopeAny)
		w.WatchesLost(errEventsMissed)
	}
}

// rearm restores the watches on a new connection, before that takes requests. The persistent
// watches of other than SessionWatchers follow in activate.
func (rc *recovery) rearm(ctx context.Context) error {
	c, ws := rc.c, &rc.c.watches
	c.inbox.put(func() {
		ws.attach(rc.link)
		ws.presentCredentials(rc.link)
		// Clients that lose their persistent watches reconnect and set them again. Those wait for
		// activate, because each retry would disconnect the clients once more.
		persistent := func(s *subscription, _ *baseline) bool { return s.session && !s.once() }
		ws.restore(ctx, ws.selectDeferred(persistent), rc.progress)
		rc.rearmOneShot(ctx, replicatedTree)
		// A reread after an eventual event must wait for the member instead of using the offline
		// cache. These watches come last, so that a lagging member does not prolong that wait.
		if ctx.Err() == nil && rc.link.Err() == nil {
			c.rpc.resume()
		}
		// Without zxids, nothing shows when a response would overtake a missed event, so these
		// watches cannot stay deferred.
		ws.stopBlocking(rc.rearmOneShot(ctx, otherTrees))
	})
	if err := c.inbox.flush(ctx); err != nil {
		return err
	}
	return rc.link.Err()
}

// rearmOneShot restores the one-shot watches of a tree. It returns those that the member cannot
// check within restoreTimeout, or nil if the recovery has failed.
func (rc *recovery) rearmOneShot(ctx context.Context, tree int) []*subscription {
	ws := &rc.c.watches
	due := func(s *subscription, _ *baseline) bool { return s.once() && ws.treeOf(s.path) == tree }
	for begun := time.Now(); ctx.Err() == nil; _ = retry.Sleep(ctx, retryDelay) {
		left := ws.restore(ctx, ws.selectDeferred(due), rc.progress)
		if rc.link.Err() != nil || ctx.Err() != nil {
			break
		}
		if len(left) == 0 || time.Since(begun) > restoreTimeout {
			return left
		}
	}
	return nil
}

// activate lets a recovered connection take requests, and restores the remaining watches before
// their responses are delivered. Their watchers reread, which must not fail or fall back to the
// cache.
func (c *Client) activate(l *protocol.Link, w *protocol.Welcome) {
	ws, active := &c.watches, make(chan struct{})
	defer close(active)
	c.inbox.put(func() {
		<-active
		due := func(s *subscription, _ *baseline) bool { return !s.once() }
		ws.restore(c.ctx, ws.selectDeferred(due), nil)
	})
	c.rpc.activate(l, w)
	c.connected.Store(true)
}

// presentCredentials sends the digests that SessionWatchers have added since they set their
// watches, so that the new member also sends the events that those permit.
func (ws *watchTable) presentCredentials(l *protocol.Link) {
	var watchers []tiers.IdentifiedWatcher
	ws.mu.Lock()
	for w := range ws.owners {
		if _, session := w.(tiers.SessionWatcher); session {
			if who, ok := w.(tiers.IdentifiedWatcher); ok {
				watchers = append(watchers, who)
			}
		}
	}
	ws.mu.Unlock()
	sent := map[string]bool{"": true}
	for _, w := range watchers {
		caller := w.Identities()
		if digests := identityKey(caller, true); !sent[digests] {
			sent[digests] = true
			q := &protocol.Query{Path: "/", Caller: protocol.EncodeIdentities(caller), Prefix: true}
			ws.c.rpc.start(&call{
				kind: protocol.KindRead, link: l, record: q, done: func([]byte, error) {},
			})
		}
	}
}

// resolve restores the deferred watches whose watchers have not seen the given zxid, before that is
// returned to a caller. It runs in the inbox goroutine, and blocks it for a round trip.
func (d *deferredWatches) resolve(c *Client, zxid int64) {
	if zxid <= d.covered.Load() {
		return
	}
	ws := &c.watches
	due := ws.selectDeferred(func(_ *subscription, b *baseline) bool {
		return b.blocks && b.zxid < zxid
	})
	ws.stopBlocking(ws.restore(c.ctx, due, nil))
	ws.raiseCovered()
}

// raiseCovered recomputes deferredWatches.covered. It runs in the inbox goroutine, after the missed
// events of the restored subscriptions have been delivered.
func (ws *watchTable) raiseCovered() {
	d := &ws.deferred
	ws.mu.Lock()
	defer ws.mu.Unlock()
	covered := int64(math.MaxInt64)
	for _, b := range d.all {
		if b.blocks {
			covered = min(covered, b.zxid)
		}
	}
	d.covered.Store(covered)
}

// stopBlocking stops holding back responses for deferred subscriptions. SessionWatchers lose their
// watches. Other watchers receive their events late.
func (ws *watchTable) stopBlocking(all []*subscription) {
	var lost []subscriber
	ws.mu.Lock()
	for _, s := range all {
		if b := ws.deferred.all[s]; b != nil {
			b.blocks, lost = false, append(lost, s.watchers...)
		}
	}
	ws.mu.Unlock()
	ws.abandon(lost)
}

// poll retries the deferred watches once the member can check them, even if the client is idle. The
// caller must hold ws.mu.
func (ws *watchTable) poll() {
	d, l := &ws.deferred, ws.link
	if d.polled == l || l.Err() != nil {
		return
	}
	for s := range d.all { // an arbitrary one, so that each route is polled eventually
		d.polled = l
		probe := &protocol.Query{Path: s.path, Want: uint8(tiers.WantNothing), Prefix: true}
		receive := func(body []byte, err error) {
			if err != nil {
				return // the next connection restores all watches
			}
			var got protocol.Response
			if wire.Unmarshal(body, &got) == nil && got.Err.Decode() == nil {
				ws.restore(ws.c.ctx, ws.selectDeferred(func(s *subscription, b *baseline) bool {
					return b.armFirst || b.zxid <= int64(got.View.Zxid)
				}), nil)
			}
			ws.mu.Lock()
			defer ws.mu.Unlock()
			d.polled = nil
			ws.poll()
		}
		time.AfterFunc(deferredPoll, func() {
			if l.Err() == nil {
				ws.c.rpc.start(&call{kind: protocol.KindRead, record: probe, link: l, done: receive})
			}
		})
		return
	}
}

// attempt is one try to arm a deferred subscription and to find the changes that it has missed.
type attempt struct {
	s      *subscription
	from   baseline // its zxid is 0 if it is not comparable with the member's
	number uint64
	arm    bool // the watch is armed by a request of its own
	// armed and read are the responses to that request and to the read.
	armed, read protocol.Response
	outstanding int // the number of outstanding responses
}

// restore arms the deferred ones among the given subscriptions, and reports the changes that they
// have missed, in commit order. It returns those that remain deferred. It runs in the inbox
// goroutine, so that no response overtakes these events.
//
// If progress is nil, restore stops once the member has not responded for restoreTimeout. Otherwise
// it calls progress for each response.
func (ws *watchTable) restore(
	ctx context.Context, all []*subscription, progress func(),
) (left []*subscription) {
	l, attempts, lost := ws.prepareAttempts(all)
	if l == nil {
		return all
	}
	ws.abandon(lost)
	ws.sendAttempts(ctx, l, attempts, progress)
	// A cached result is positioned at its session's last event, although an offline cache may lack
	// that state. The changes that its watch has missed need a later position.
	ws.seq.skip()
	var missed []missedEvent
	lost = nil
	ws.mu.Lock()
	for _, k := range attempts {
		k.s.unsettled++
		missed, lost = ws.finishAttempt(l, k, missed, lost)
		if ws.deferred.all[k.s] != nil {
			left = append(left, k.s)
		}
	}
	lost = append(lost, ws.withPersistentWatches(missed)...)
	ws.poll()
	ws.mu.Unlock()
	ws.abandon(lost)
	ws.reportMissed(missed)
	ws.raiseCovered()
	if len(attempts) > 0 {
		ws.c.inbox.put(func() { // the responses have overtaken the inbox
			ws.mu.Lock()
			defer ws.mu.Unlock()
			for _, k := range attempts {
				k.s.unsettled--
				ws.merge(k.s)
			}
		})
	}
	return left
}

// prepareAttempts returns the current connection, or nil if it has failed, and the attempts for the
// deferred ones among the given subscriptions. It also returns the watchers that cannot be
// restored: members keep no log from which to replay every event of a SessionWatcher's persistent
// watch.
func (ws *watchTable) prepareAttempts(
	all []*subscription,
) (*protocol.Link, []*attempt, []subscriber) {
	cluster, _ := ws.c.Whereabouts()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.link == nil || ws.link.Err() != nil {
		return nil, nil, nil
	}
	var attempts []*attempt
	var lost []subscriber
	for _, s := range all {
		b := ws.deferred.all[s]
		if b == nil {
			continue
		}
		if s.session && !s.once() {
			lost = append(lost, s.watchers...)
			continue
		}
		k := &attempt{s: s, from: *b, arm: b.armFirst && s.link == nil}
		if b.cluster != cluster || ws.treeOf(s.path) != replicatedTree {
			k.from.zxid = 0
		}
		if s.link == nil {
			ws.renumber(s)
		}
		s.since = tiers.Zxid(k.from.zxid)
		k.number, attempts = s.number, append(attempts, k)
	}
	return ws.link, attempts, lost
}

// sendAttempts sends the requests of all attempts on l, and stores the responses that arrive in
// time.
func (ws *watchTable) sendAttempts(
	ctx context.Context, l *protocol.Link, all []*attempt, progress func(),
) {
	type response struct {
		of   *attempt
		to   *protocol.Response
		body []byte
	}
	if len(all) == 0 {
		return
	}
	ws.c.inbox.receipts.suspend()
	defer ws.c.inbox.receipts.resume()

	responses, open := make(chan response, 2*len(all)), 0
	send := func(k *attempt, kind protocol.Kind, q *protocol.Query, to *protocol.Response) {
		k.outstanding, open = k.outstanding+1, open+1
		ws.c.rpc.start(&call{kind: kind, record: q, link: l, urgent: true,
			done: func(body []byte, _ error) { responses <- response{k, to, body} }})
	}
	for _, k := range all {
		s := k.s
		q := protocol.Query{Path: s.path, Caller: protocol.EncodeIdentities(s.caller)}
		spec := protocol.WatchSpec{Number: k.number, Scope: uint8(s.scope), Loose: !s.session}
		if k.arm {
			add := q
			add.Watch = spec
			send(k, protocol.KindAddWatch, &add, &k.armed)
		}
		// Stale state suffices, because the watch reports later changes.
		q.Prefix = k.from.armFirst || !ws.c.Contract(s.path).Linearizable
		if !k.from.armFirst {
			spec.Rearm, spec.Since, spec.ExpectMissing = true, k.from.zxid, s.state.Missing
			q.Watch = spec
		}
		if s.scope == tiers.ScopeChildren {
			q.Want = uint8(tiers.WantChildren)
		} else if k.from.armFirst {
			q.Want = uint8(tiers.WantData)
		}
		send(k, protocol.KindRead, &q, &k.read)
	}
	stalled := time.NewTimer(restoreTimeout)
	defer stalled.Stop()
	if progress == nil {
		progress = func() { stalled.Reset(restoreTimeout) }
	} else {
		stalled.Stop()
	}
	for ; open > 0; open-- {
		select {
		case r := <-responses:
			if r.body != nil && wire.Unmarshal(r.body, r.to) == nil {
				r.of.outstanding--
			}
			progress()
		case <-stalled.C:
			return
		case <-l.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// missedEvent is an event that a subscription has missed.
type missedEvent struct {
	tiers.Event
	s *subscription
}

// withPersistentWatches returns the SessionWatchers that have missed an event and also have a
// persistent watch. A missed event has no exact position among the events of that watch, so it
// could repeat or overtake one. The caller must hold ws.mu.
func (ws *watchTable) withPersistentWatches(missed []missedEvent) (all []subscriber) {
	for _, m := range missed {
		if m.s.session {
			all = append(all, m.s.watchers...)
		}
	}
	if len(all) == 0 {
		return nil
	}
	persistent := make(map[*watchOwner]bool)
	for _, s := range ws.byNumber { // includes the watches whose confirmation is in the inbox
		if s.session && !s.once() {
			for _, w := range s.watchers {
				persistent[w.watchOwner] = true
			}
		}
	}
	return slices.DeleteFunc(all, func(w subscriber) bool { return !persistent[w.watchOwner] })
}

// reportMissed delivers missed events in commit order. A watcher receives only the earliest event of
// each type for a znode, even if several of its subscriptions have missed one.
func (ws *watchTable) reportMissed(all []missedEvent) {
	slices.SortFunc(all, func(a, b missedEvent) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Zxid, b.Zxid),
			cmp.Compare(a.Type, b.Type), cmp.Compare(a.Path, b.Path), cmp.Compare(b.Until, a.Until))
	})
	type delivery struct {
		to   tiers.Watcher
		what tiers.EventType
		path string
	}
	delivered := make(map[delivery]bool)
	for i := range all {
		ev := &all[i].Event
		to := slices.DeleteFunc(ws.fireDerived(ev, all[i].s), func(w tiers.Watcher) bool {
			d := delivery{w, ev.Type, ev.Path}
			again := delivered[d]
			delivered[d] = true
			return again
		})
		ws.notify(to, ev, true)
	}
}

// finishAttempt processes the responses to k. It appends the events that the subscription has
// missed, or its watchers if they cannot be restored. The subscription stays deferred if the member
// could not check it. The caller must hold ws.mu.
func (ws *watchTable) finishAttempt(
	l *protocol.Link, k *attempt, missed []missedEvent, lost []subscriber,
) ([]missedEvent, []subscriber) {
	s := k.s
	r, err := ws.c.decodeResult(&k.read)
	v, armed := &r.View, r.View.Armed || k.arm && k.armed.Err.Decode() == nil
	if s.done || k.outstanding > 0 && s.link == nil { // the member may have a watch that has no use
		l.Send(protocol.Message{Kind: protocol.KindUnwatch, Number: k.number})
		delete(ws.byNumber, k.number)
		return missed, lost
	}
	if armed {
		s.link, s.confirmed = l, ws.tick()
	}
	if k.outstanding > 0 || k.from.armFirst && s.link == nil || retry.Transient(err) {
		return missed, lost
	}
	now, since := watch.StateOf(&v.Stat, err), tiers.Zxid(k.from.zxid)
	known := now != (watch.State{})
	// A client's zxid can precede the creation of a znode that it watches, if an offline agent has
	// lowered it. A member that lags behind this agent therefore cannot confirm a deletion.
	if now.Missing && s.state.Exists && s.link == nil && since > 0 && v.Zxid < ws.startZxid(s) {
		return missed, lost
	}
	if s.session && (!known || !v.Armed && s.state == (watch.State{})) {
		return missed, append(lost, s.watchers...)
	}
	var events []tiers.EventType
	switch {
	case v.Armed || s.once() && !known:
	case s.scope == tiers.ScopeRecursive && ws.c.spansRoutes(s.path):
		if since == 0 || v.Zxid > since || ws.c.spansTrees(s.path) {
			events = []tiers.EventType{tiers.NodeDataChanged}
		}
	case since == 0 || v.Zxid > since || !k.from.armFirst:
		events = s.state.Missed(&now, s.scope, since)
	}
	if len(events) == 0 && s.link == nil {
		ws.deferred.all[s].armFirst = true
		return missed, lost
	}
	ws.deferred.remove(s)
	if len(events) > 0 && s.once() {
		ws.leaveDuplicates(s, k.from.zxid)
	}
	for _, what := range events {
		m := missedEvent{ws.eventAt(s.path, what, v, since), s}
		// The Stat dates only the last change, but the event must precede every response that shows
		// the first one, such as the response to a write that the previous member had applied.
		only := what == tiers.NodeDataChanged && v.Stat.Version == s.state.Stat.Version+1 ||
			what == tiers.NodeChildrenChanged && v.Stat.Cversion == s.state.Stat.Cversion+1
		if s.session && since > 0 && !only {
			m.Zxid, m.Until = since+1, m.Zxid
		}
		missed = append(missed, m)
	}
	ws.recordState(s, v, err)
	return missed, lost
}

// leaveDuplicates removes the one-shot watches that the watchers of s set again while s was
// deferred. s has missed a change after the given zxid, which the member is about to report for
// those watches too. The caller must hold ws.mu.
func (ws *watchTable) leaveDuplicates(s *subscription, since int64) {
	for _, w := range s.watchers {
		for _, t := range slices.Clone(w.watches[s.watchKey]) {
			if t != s && ws.isLive(t) && t.position > 0 && t.position <= since {
				ws.unsubscribe(t, w.watchOwner)
			}
		}
	}
}

// spansTrees reports whether a route at or below path is outside the replicated tree.
func (c *Client) spansTrees(path string) bool {
	return slices.ContainsFunc(c.routes.known(), func(r route) bool {
		return tiers.AtOrBelow(r.prefix, path) && !r.contract.ReplicatedZxids
	})
}

// eventAt returns the event for a change after the zxid since that the view v of the znode shows.
func (ws *watchTable) eventAt(
	path string, what tiers.EventType, v *tiers.View, since tiers.Zxid,
) tiers.Event {
	ev := tiers.Event{Type: what, Path: path, Zxid: v.Stat.Mzxid, Seq: v.Seq, ACL: tiers.OpenACL}
	if what == tiers.NodeChildrenChanged {
		ev.Zxid = v.Stat.Pzxid
	} else if what != tiers.NodeDeleted {
		ev.Data = v.Data
	}
	if ws.treeOf(path) != replicatedTree {
		ev.Zxid = min(ws.c.Zxid(), tiers.Zxid(ws.deferred.covered.Load()))
	} else if ev.Zxid <= since {
		ev.Zxid = v.Zxid // the Stat does not date a deletion or a change of a descendant
	}
	return ev
}

// bypass lets the cache show changes whose events no member can deliver. SessionWatchers lose their
// watches, and the one-shot watches of other watchers fire if their znodes are among the changes. It
// runs in the inbox goroutine.
func (ws *watchTable) bypass(changes [][]tiers.Change) {
	var lost []subscriber
	var missed []missedEvent
	ws.mu.Lock()
	ws.each(func(s *subscription) { lost = append(lost, s.watchers...) })
	for _, c := range slices.Concat(changes...) {
		now := watch.State{Exists: !c.Deleted, Missing: c.Deleted, Stat: c.Stat}
		for _, s := range ws.byPath[c.Path] {
			if s.session || !s.once() || s.state == (watch.State{}) {
				continue
			}
			v := tiers.View{Zxid: ws.c.Zxid(), Stat: c.Stat, Data: c.Data}
			for _, what := range s.state.Missed(&now, s.scope, 0) {
				missed = append(missed, missedEvent{ws.eventAt(s.path, what, &v, 0), s})
			}
		}
	}
	ws.mu.Unlock()
	ws.abandon(lost)
	ws.reportMissed(missed)
}

// invalidate tells persistent watchers that they may have missed changes after the given zxid,
// because a read of the subtree at root was served from an outdated cache. It affects the watches
// that overlap that subtree and existed at the time of the read. It runs in the inbox goroutine.
func (ws *watchTable) invalidate(root string, readAt uint64, cluster string, zxid int64) {
	var lost []subscriber
	ws.mu.Lock()
	ws.each(func(s *subscription) {
		if s.once() || !tiers.AtOrBelow(s.path, root) &&
			(s.scope != tiers.ScopeRecursive || !tiers.AtOrBelow(root, s.path)) {
			return
		}
		affected := slices.DeleteFunc(slices.Clone(s.watchers), func(w subscriber) bool {
			return w.joined > readAt
		})
		if s.session {
			lost = append(lost, affected...)
		} else if len(affected) > 0 {
			s.state = watch.State{}
			ws.markDeferred(s, cluster, zxid)
			ws.restoreSoon(s)
		}
	})
	ws.mu.Unlock()
	ws.abandon(lost)
}
