package client

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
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
	fresh   []*subscription // deferred on the current connection, and not tried yet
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
		if delete(d.all, s); len(d.all) == 0 {
			d.all = make(map[*subscription]*baseline) // release the memory
		}
	}
}

// postpone defers s, whose watchers have seen the given zxid of the given cluster. The caller must
// hold ws.mu.
func (ws *watchTable) postpone(s *subscription, cluster string, zxid int64) {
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
	if d.fresh = append(d.fresh, s); len(d.fresh) > 1 {
		return
	}
	ws.c.inbox.put(func() {
		ws.mu.Lock()
		fresh := d.fresh
		d.fresh = nil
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
func (ws *watchTable) attach(l *protocol.Link) {
	cluster, _ := ws.c.Whereabouts()
	ws.seq.restart(l.Instance)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, s := range ws.byNumber {
		s.done = false // an unanswered read is resent, and arms its watch even if that has fired
		s.since = ws.startZxid(s)
	}
	ws.each(func(s *subscription) {
		b := ws.deferred.all[s]
		if b == nil {
			b = &baseline{cluster: cluster, zxid: ws.c.floor.Load()}
		}
		s.link = nil
		ws.postpone(s, b.cluster, b.zxid)
	})
	ws.link, ws.latest = l, [2]change{}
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
		ws.giveUp(rc.rearmOneShot(ctx, otherTrees))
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
		if digests := encode(caller, true); !sent[digests] {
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
	ws.giveUp(ws.restore(c.ctx, due, nil))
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

// giveUp stops holding back responses for deferred subscriptions. SessionWatchers lose their
// watches. Other watchers receive their events late.
func (ws *watchTable) giveUp(all []*subscription) {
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
					return b.armFirst || b.zxid <= got.View.Zxid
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
