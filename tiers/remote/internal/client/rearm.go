package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

const (
	// rearmTimeout is how long a new member may take, after a failover, to determine whether a
	// watch has missed a change. Afterwards, the watch is treated as if it had missed one, except
	// that a one-shot watch in the replicated tree is normally retried later; see deferredWatches.
	rearmTimeout = 2 * time.Second
	// rearmRetry is the interval between attempts to arm a persistent watch that a member refused.
	rearmRetry = time.Second
)

var errEventsMissed = fmt.Errorf("%w: watch events may have been missed while the agent was "+
	"disconnected from the cluster: arm the watches again and reread", tiers.ErrUnavailable)

// rearm arms all watches on a new connection and reports the changes that they have missed. It
// returns before the connection takes requests, so no response overtakes these events.
func (rc *recovery) rearm(ctx context.Context) error {
	c, l := rc.c, rc.link
	c.inbox.put(func() { c.watches.deferred = deferredWatches{link: l} })
	all := c.watches.attach(l)
	if len(all) == 0 {
		return nil
	}
	var left atomic.Int64
	left.Store(int64(len(all)))
	over := make(chan struct{})
	r := rearmer{c: c, link: l, kind: protocol.KindRead, done: func() {
		if rc.progress(); left.Add(-1) == 0 {
			close(over)
		}
	}}
	for _, a := range all {
		r.arm(a)
	}
	select {
	case <-over:
		return l.Err()
	case <-l.Done():
		return l.Err()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// rearmLate sets a watch on the new member if it was registered just after the other watches were
// restored there. It uses KindFollow, which the member handles before later requests.
func (ws *watchTable) rearmLate(l *protocol.Link, a *watchEntry) {
	if l != nil && l.Err() == nil {
		rearmer{c: ws.c, link: l, kind: protocol.KindFollow, done: func() {}}.arm(a)
	}
}

// repeatReports tells persistent watchers a second time about changes that they may have missed,
// once the new connection accepts requests. If the client was offline, their rereads after the
// first notification may have been served from a stale cache.
func (ws *watchTable) repeatReports(l *protocol.Link) {
	ws.mu.Lock()
	repeat := maps.Clone(ws.repeat)
	ws.mu.Unlock()
	for a, since := range repeat {
		rearmer{c: ws.c, link: l, kind: protocol.KindFollow, done: func() {}}.reportChanges(a,
			since)
	}
}

// rearmer restores existing watches on a new connection after a failover. It notifies watchers from
// the inbox goroutine.
type rearmer struct {
	c    *Client
	link *protocol.Link
	kind protocol.Kind // the request kind of the reads that detect missed changes
	done func()        // called once for each watch
}

func (r rearmer) arm(a *watchEntry) {
	c := r.c
	cluster, _ := c.Whereabouts()
	since := c.floor.Load()
	c.watches.mu.Lock()
	missing, from := a.missing, a.resumed
	c.watches.mu.Unlock()
	if from != nil {
		if since = from.zxid; from.cluster != cluster {
			since = 0 // zxids of different clusters are not comparable
		}
	}
	w, isSession := a.owner.watcher.(tiers.SessionWatcher)
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		// If the client has added credentials since it set the watch, present them to the member in
		// an extra read, so that the member also sends the events that they permit.
		if now := who.Identities(); encodeDigests(now) != encodeDigests(a.caller) {
			c.rpc.start(&call{kind: protocol.KindRead, link: r.link, done: func([]byte, error) {},
				record: &protocol.Query{Path: a.path, Caller: protocol.EncodeIdentities(now)}})
		}
	}
	number, needed := c.watches.claimRearm(a, r.link)
	q := protocol.Query{
		Path: a.path, Caller: protocol.EncodeIdentities(a.caller),
		Watch: protocol.WatchSpec{Number: number, Scope: uint8(a.scope)},
	}
	switch {
	case !needed:
		r.done()
	case a.once():
		q.Watch.Rearm, q.Watch.Since, q.Watch.ExpectMissing = true, since, missing
		r.armOneShot(a, &q)
	case isSession: // members keep no event log, so missed events cannot be replayed
		c.inbox.put(func() {
			c.watches.abandonWatches(w)
			r.done()
		})
	default:
		r.armPersistent(a, &q, since)
	}
}

// read sends q and passes the response to the callback, unless the connection is lost first.
func (r rearmer) read(q *protocol.Query, then func(v *tiers.View, err error)) {
	begun := time.Now()
	var send func()
	receive := func(body []byte, err error) {
		var got protocol.Response
		if err == nil {
			err = wire.Unmarshal(body, &got)
		}
		if err != nil {
			r.link.Fail(err)
			r.done()
			return
		}
		receipt, err := got.Decode()
		if undetermined(err) && time.Since(begun) < rearmTimeout {
			time.AfterFunc(retryDelay, send)
			return
		}
		then(&receipt.View, err)
		r.done()
	}
	send = func() {
		if r.link.Err() != nil {
			r.done()
			return
		}
		r.c.rpc.start(&call{kind: r.kind, record: q, link: r.link, done: receive})
	}
	send()
}

func (r rearmer) armOneShot(a *watchEntry, q *protocol.Query) {
	q.Prefix = !r.c.Contract(a.path).Linearizable // a stale replica can rearm the watch
	if a.scope == tiers.ScopeChildren {
		q.Want = uint8(tiers.WantChildren)
	}
	r.read(q, func(v *tiers.View, err error) {
		deferred := &r.c.watches.deferred
		switch {
		case !undetermined(err) || !r.c.Contract(a.path).ReplicatedZxids ||
			r.c.seen.Load() > max(q.Watch.Since, r.c.floor.Load()):
			r.c.watches.finishOneShot(a, q, v, err)
		case deferred.link == r.link:
			deferred.add(r.c, a, q)
		}
	})
}

// finishOneShot handles the member's response to restoring a one-shot watch. If the member did not
// set the watch again, the watch may have missed a change, so it is fired.
func (ws *watchTable) finishOneShot(a *watchEntry, q *protocol.Query, v *tiers.View, err error) {
	w, isSession := a.owner.watcher.(tiers.SessionWatcher)
	switch {
	case v.Armed:
	case errors.Is(err, tiers.ErrNoNode):
		ws.notifyMissed(a, tiers.NodeDeleted, v)
	case isSession && q.Watch.ExpectMissing && undetermined(err):
		// The member cannot determine whether the znode was created. Drop the client's watches
		// rather than guess NodeCreated, which a client waiting at a barrier would trust without
		// rereading.
		ws.abandonWatches(w)
	default:
		ws.notifyMissed(a, changeEvent(a.scope, q.Watch.ExpectMissing), v)
	}
}

// changeEvent returns the event that a watch receives when its znode exists after a change.
func changeEvent(scope tiers.Scope, wasMissing bool) tiers.EventType {
	switch {
	case wasMissing:
		return tiers.NodeCreated
	case scope == tiers.ScopeChildren:
		return tiers.NodeChildrenChanged
	}
	return tiers.NodeDataChanged
}

// armPersistent restores a persistent or recursive watch, and sends the watcher an event for its
// znode if anything may have changed. For a recursive watch, that one event stands for the whole
// subtree.
func (r rearmer) armPersistent(a *watchEntry, q *protocol.Query, since int64) {
	c := r.c
	c.rpc.start(&call{kind: protocol.KindAddWatch, link: r.link, record: q,
		done: func(body []byte, err error) {
			var got protocol.Response
			if err == nil && wire.Unmarshal(body, &got) == nil && got.Err.Decode() != nil {
				time.AfterFunc(rearmRetry, func() { c.watches.rearmLate(r.link, a) })
			}
		}})
	r.reportChanges(a, since)
}

// reportChanges notifies a persistent or recursive watch of possible changes after zxid since.
func (r rearmer) reportChanges(a *watchEntry, since int64) {
	c := r.c
	recursive := a.scope == tiers.ScopeRecursive
	replicated := c.Contract(a.path).ReplicatedZxids
	for _, p := range c.routes.known() {
		if recursive && tiers.AtOrBelow(p.prefix, a.path) && !p.contract.ReplicatedZxids {
			replicated = false
		}
	}
	current := &protocol.Query{
		Path: a.path, Want: uint8(tiers.WantData), Caller: protocol.EncodeIdentities(a.caller),
	}
	r.read(current, func(v *tiers.View, err error) {
		c.watches.mu.Lock()
		if a.resumed != nil && since <= a.resumed.zxid {
			a.resumed = nil
		}
		c.watches.mu.Unlock()
		if replicated && int64(v.Zxid) <= since && err == nil {
			return
		}
		notify := func(what tiers.EventType) {
			c.watches.notifyMissed(a, what, v)
			if r.kind == protocol.KindRead && (recursive || !c.Contract(a.path).Linearizable) {
				c.watches.mu.Lock()
				c.watches.repeat[a] = since
				c.watches.mu.Unlock()
			}
		}
		if errors.Is(err, tiers.ErrNoNode) {
			notify(tiers.NodeDeleted)
			return
		}
		unknown := !replicated || recursive || err != nil // the Stat cannot rule out a change
		if unknown || int64(v.Stat.Mzxid) > since {
			created := !unknown && since > 0 && int64(v.Stat.Czxid) > since
			notify(changeEvent(a.scope, created))
		}
		if !recursive && (unknown || int64(v.Stat.Pzxid) > since) {
			notify(tiers.NodeChildrenChanged)
		}
	})
}

// notifyMissed delivers a synthetic event for a change that the watch may have missed.
func (ws *watchTable) notifyMissed(a *watchEntry, what tiers.EventType, v *tiers.View) {
	ws.mu.Lock()
	number := a.memberNumber()
	ws.mu.Unlock()
	ev := protocol.Event{
		Watches: []uint64{number}, Type: int32(what), Path: a.path, Zxid: int64(v.Stat.Mzxid),
		ACL: protocol.EncodeACL(tiers.OpenACL),
	}
	if what == tiers.NodeChildrenChanged {
		ev.Zxid = int64(v.Stat.Pzxid)
	}
	// An event must carry a zxid of the Raft-replicated tree. If the znode's Stat has none, as in
	// other tiers, use the highest zxid seen so far.
	if ev.Zxid == 0 || !ws.c.Contract(a.path).ReplicatedZxids {
		ev.Zxid = max(int64(v.Zxid), ws.c.seen.Load())
	}
	if what == tiers.NodeDataChanged || what == tiers.NodeCreated {
		ev.Data = v.Data
	}
	ws.deliverEvent(&ev, true)
}

// abandonWatches removes all watches of w and notifies it, if it had any.
func (ws *watchTable) abandonWatches(w tiers.SessionWatcher) {
	if ws.Unwatch(w, "", tiers.ScopeAny) {
		w.WatchesLost(errEventsMissed)
	}
}
