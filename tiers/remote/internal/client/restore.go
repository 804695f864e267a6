package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/watch"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// attempt is one try to arm a deferred subscription and to find the changes that it has missed.
type attempt struct {
	s      *subscription
	from   baseline // its zxid is 0 if it is not comparable with the member's
	number uint64
	arm    bool // the watch is armed by a request of its own
	// armed and read are the responses to that request and to the read.
	armed, read protocol.Response
	open        int // the number of outstanding responses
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
	l, attempts, lost := ws.prepare(all)
	if l == nil {
		return all
	}
	ws.abandon(lost)
	ws.exchange(ctx, l, attempts, progress)
	// A cached result is positioned at its session's last event, although an offline cache may lack
	// that state. The changes that its watch has missed need a later position.
	ws.seq.skip()
	var missed []missedEvent
	lost = nil
	ws.mu.Lock()
	for _, k := range attempts {
		k.s.unsettled++
		missed, lost = ws.conclude(l, k, missed, lost)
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

// prepare returns the current connection, or nil if it has failed, and the attempts for the deferred
// ones among the given subscriptions. It also returns the watchers that cannot be restored: members
// keep no log from which to replay every event of a SessionWatcher's persistent watch.
func (ws *watchTable) prepare(all []*subscription) (*protocol.Link, []*attempt, []subscriber) {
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

// exchange sends the requests of all attempts on l, and stores the responses that arrive in time.
func (ws *watchTable) exchange(ctx context.Context, l *protocol.Link, all []*attempt, progress func()) {
	type response struct {
		of   *attempt
		to   *protocol.Response
		body []byte
	}
	responses, open := make(chan response, 2*len(all)), 0
	send := func(k *attempt, kind protocol.Kind, q *protocol.Query, to *protocol.Response) {
		k.open, open = k.open+1, open+1
		ws.c.rpc.start(&call{kind: kind, record: q, link: l, urgent: true,
			done: func(body []byte, _ error) { responses <- response{k, to, body} }})
	}
	for _, k := range all {
		s := k.s
		q := protocol.Query{Path: s.path, Caller: protocol.EncodeIdentities(s.caller)}
		spec := protocol.WatchSpec{Number: k.number, Scope: uint8(s.scope)}
		if k.arm {
			add := q
			add.Watch = spec
			send(k, protocol.KindAddWatch, &add, &k.armed)
		}
		// Stale state suffices, because the watch reports later changes.
		if q.Prefix = k.from.armFirst || !ws.c.Contract(s.path).Linearizable; !k.from.armFirst {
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
				r.of.open--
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

// conclude processes the responses to k. It appends the events that the subscription has missed, or
// its watchers if they cannot be restored. The subscription stays deferred if the member could not
// check it. The caller must hold ws.mu.
func (ws *watchTable) conclude(
	l *protocol.Link, k *attempt, missed []missedEvent, lost []subscriber,
) ([]missedEvent, []subscriber) {
	s := k.s
	r, err := ws.c.decodeResult(&k.read)
	v, armed := &r.View, r.View.Armed || k.arm && k.armed.Err.Decode() == nil
	if s.done || k.open > 0 && s.link == nil { // the member may have a watch that has no use
		l.Send(protocol.Message{Kind: protocol.KindUnwatch, Number: k.number})
		delete(ws.byNumber, k.number)
		return missed, lost
	}
	if armed {
		s.link, s.confirmed = l, ws.tick()
	}
	if k.open > 0 || k.from.armFirst && s.link == nil ||
		errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, tiers.ErrStale) {
		return missed, lost
	}
	now, since := watch.StateOf(&v.Stat, err), tiers.Zxid(k.from.zxid)
	known := now != (watch.State{})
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
	ws.record(s, v, err)
	return missed, lost
}

// leaveDuplicates removes the one-shot watches that the watchers of s set again while s was
// deferred. s has missed a change after the given zxid, which the member is about to report for
// those watches too. The caller must hold ws.mu.
func (ws *watchTable) leaveDuplicates(s *subscription, since int64) {
	for _, w := range s.watchers {
		for _, t := range slices.Clone(w.watches[s.watchKey]) {
			if t != s && ws.isLive(t) && t.position > 0 && t.position <= since {
				ws.leave(t, w.watchOwner)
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
