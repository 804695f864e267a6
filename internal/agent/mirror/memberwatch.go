package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// Cached subtrees are updated independently, so a watch in the cache is ordered only with respect
// to its own subtree. Watches that need a global order are set on the member, whose connection
// orders all events and responses. Two rules extend that order to cached reads:
//
//   - The cache is never ahead of the events. The feeds of the Upstream ensure that.
//   - A session does not read from a cache that is behind its events. See readCurrent.

// offlinePoll is how often a read that waits for a member checks whether the cache can take over.
const offlinePoll = 100 * time.Millisecond

var (
	errOffline    = fmt.Errorf("%w: the connection to the member is down", tiers.ErrUnavailable)
	errMemberLags = fmt.Errorf("%w: the member is behind the session", tiers.ErrUnavailable)
	errQuorumLost = fmt.Errorf("%w: the member has no quorum", tiers.ErrUnavailable)
)

// needsMember reports whether a watch must be set on the member instead of in the cache.
func (t *Tier) needsMember(
	w tiers.Watcher, path string, scope tiers.Scope, caller []tiers.Identity,
) bool {
	// A digest identity may grant access to znodes that are hidden from the agent, and so are
	// missing from its cache.
	isDigest := func(id tiers.Identity) bool { return id.Scheme == "digest" }
	// Keep a watcher's watches either all in the cache or all on the member where possible, because
	// otherwise it would be notified of a change twice.
	return t.up.IsOrdered(w) || slices.ContainsFunc(caller, isDigest) ||
		watch.OneShot(scope) && t.mirror.hub.Of(w) == 0 || t.up.HasWatch(w, path, scope)
}

// armsAtMember reports whether q has a watch that must be set on the member.
func (t *Tier) armsAtMember(q *tiers.Query) bool {
	w := q.Watch
	return w != nil && w.Watcher != nil && t.needsMember(w.Watcher, q.Path, w.Scope, q.Caller)
}

// keepsWatch reports whether q's watch must stay set even if q fails, because an earlier read may
// have set the same watch. If the watcher has a session, that earlier read may still be in flight.
func (t *Tier) keepsWatch(q *tiers.Query) bool {
	w := q.Watch
	return w != nil && (sessionOf(w.Watcher) != 0 || t.up.HasWatch(w.Watcher, q.Path, w.Scope))
}

// sessionOf returns the session of the watcher w, whose cached reads must not lag behind the events
// that w receives. It returns zero, which stands for the Go callers, if w has no session.
func sessionOf(w tiers.Watcher) tiers.SessionID {
	if s, ok := w.(tiers.SessionWatcher); ok {
		return s.Session()
	}
	return 0
}

func identitiesOf(w tiers.Watcher) []tiers.Identity {
	if who, ok := w.(tiers.IdentifiedWatcher); ok {
		return who.Identities()
	}
	return nil
}

// observeEvent is called for each event from the member. It ensures that the watcher's subsequent
// cached reads reflect that change. Outside the replicated tree, only a SessionWatcher orders cached
// reads with the events of uncached znodes.
func (t *Tier) observeEvent(w tiers.Watcher, ev tiers.Event, resync bool) {
	replicated := t.up.isReplicated(ev.Path)
	if _, ok := w.(tiers.SessionWatcher); !ok {
		if resync {
			t.marks.requireFresh(0)
		}
		if !replicated && t.mirror.Find(ev.Path) == nil {
			return
		}
	}
	t.marks.observeEvent(sessionOf(w), &ev, replicated)
}

// observeArmed is called when a persistent watch has been set on the member. It ensures that the
// watcher's subsequent cached reads reflect all earlier changes, for which the watch gets no
// events. Only a SessionWatcher needs that for a single znode on a strong route.
func (t *Tier) observeArmed(w tiers.Watcher, path string, scope tiers.Scope) {
	_, ordered := w.(tiers.SessionWatcher)
	if ordered || scope == tiers.ScopeRecursive || !t.up.Contract(path).Linearizable {
		t.marks.requireFresh(sessionOf(w))
	}
}

// pollUntil calls check every offlinePoll until done is closed.
func (t *Tier) pollUntil(done <-chan struct{}, check func()) {
	time.AfterFunc(offlinePoll, func() {
		select {
		case <-done:
		case <-t.mirror.ctx.Done():
		default:
			check()
			t.pollUntil(done, check)
		}
	})
}

// canFallBack reports whether the connection is down and q needs no member: the cache has its
// result, or an offline agent leaves the watch that it restores to the next member.
func (t *Tier) canFallBack(q *tiers.Query, holder bool) bool {
	if t.up.online() {
		return false
	}
	c, seen := t.up.Contract(q.Path), t.marks.of(q.Session)
	_, ok, _ := t.mirror.read(q, t.fallbackNeed(&c, &seen, holder), false)
	return ok || t.up.offline(c.ReplicatedZxids) && t.defersRestore(q, &c)
}

// forMember returns q as it is sent to the member, which must first reach the session's last zxid:
// the session may have seen newer data from another member. The cache must get the original query,
// because it enforces Query.AtLeast even while offline.
func (t *Tier) forMember(q tiers.Query) tiers.Query {
	if c := t.up.Contract(q.Path); c.ReplicatedZxids && !c.Linearizable {
		q.AtLeast = max(q.AtLeast, t.marks.of(q.Session).zxid)
	}
	return q
}

// mayWaitInVain reports whether the cache has the result of q or may get it from a relay, and the
// member lacks the quorum that it would need to catch up with the session's last zxid.
func (t *Tier) mayWaitInVain(q *tiers.Query) bool {
	if !t.up.noQuorumReachable() || !t.up.online() {
		return false
	}
	c := t.up.Contract(q.Path)
	need := &requirement{maxAge: c.MaxStaleness, ignoresBarriers: true}
	_, cached, _ := t.mirror.read(q, need, false)
	loadable := (cacheable(q) || isLocalSubtree(q)) && q.AtLeast == 0 && t.up.HasRelay()
	return c.ReplicatedZxids && (cached || loadable)
}

// readUpstream reads from the member. If the cache can serve q, it fails early with ErrUnavailable
// when the connection is lost, and does not wait for a member without a quorum to catch up.
func (t *Tier) readUpstream(ctx context.Context, q tiers.Query, holder bool) (tiers.View, error) {
	if t.up.Contract(q.Path).Linearizable {
		return t.up.Read(ctx, t.forMember(q))
	}
	caller := ctx
	ctx, cancel := context.WithCancelCause(caller)
	defer cancel(nil)
	// Such a member waits indefinitely for Query.AtLeast in a Read, but rejects a Follow.
	follows := t.mayWaitInVain(&q)
	t.pollUntil(ctx.Done(), func() {
		switch {
		case t.canFallBack(&q, holder):
			cancel(errOffline)
		case !follows && t.mayWaitInVain(&q):
			cancel(errQuorumLost)
		}
	})

	var v tiers.View
	var err error
	if follows {
		var r tiers.Receipt
		r, err = t.up.Follow(ctx, t.forMember(q), nil).Wait(context.WithoutCancel(ctx))
		v = r.View
	} else {
		v, err = t.up.Read(ctx, t.forMember(q))
	}

	switch {
	case caller.Err() != nil && errors.Is(err, tiers.ErrUnknownOutcome): // a read has no outcome
		err = &tiers.OpError{Op: "read", Path: q.Path, Err: ctxerr.Of(caller)}
	case caller.Err() != nil:
	case errors.Is(err, errQuorumLost):
		return t.readUpstream(caller, q, holder)
	case errors.Is(err, errOffline):
		err = &tiers.OpError{Op: "read", Path: q.Path, Err: errOffline}
	}
	return v, err
}

// followUpstream sends an asynchronous read to the member. If the connection is lost and the cache
// can serve q, it fails early with ErrUnavailable. It cannot overtake the session's earlier
// requests, so those fail too once the agent is offline. If a write follows the read, both wait for
// the failover timeout, because a member may return in time to apply it. writes is the session's
// mark.writes.
func (t *Tier) followUpstream(
	ctx context.Context, q tiers.Query, after *tiers.Pending, writes uint64, holder bool,
) *tiers.Pending {
	p := t.up.Follow(ctx, t.forMember(q), after)
	if t.up.Contract(q.Path).Linearizable {
		return p
	}
	fallBack := func() {
		if p.Answered() || !t.canFallBack(&q, holder) {
			return
		}
		switch now := t.marks.of(q.Session); {
		case (after == nil || after.Answered()) && len(now.open) == 0:
			t.up.CancelRead(p)
		case q.Session != 0 && now.writes == writes:
			t.up.FailSession(q.Session)
		}
	}
	if after != nil { // a pipeline of reads must not wait for one poll each
		after.Then(func(tiers.Receipt, error) { fallBack() })
	}
	t.pollUntil(p.Done(), fallBack)
	return p
}

// moveWatches moves the watches that depended on an evicted subtree to the member. It runs in the
// subtree's goroutine, after the subtree was dropped.
func (t *Tier) moveWatches(c *Copy) {
	var candidates []agentclient.Resumption
	t.mirror.hub.Each(func(w tiers.Watcher, path string) {
		if tiers.AtOrBelow(path, c.path) || tiers.AtOrBelow(c.path, path) {
			candidates = append(candidates, agentclient.Resumption{Watcher: w, Path: path})
		}
	})
	for _, r := range candidates {
		if x := t.mirror.Find(r.Path); x != nil && len(x.path) > len(c.path) && x.isReady() {
			continue // a nested cached subtree still serves this watch
		}
		c.mu.RLock()
		r.Since, r.State = c.zxid, watch.State{Missing: tiers.AtOrBelow(r.Path, c.path)}
		if n := c.nodes[r.Path]; n != nil {
			r.State = watch.StateOf(&n.Stat, nil)
		}
		c.mu.RUnlock()
		r.Caller = identitiesOf(r.Watcher)
		for r.Scope = tiers.ScopeData; r.Scope < tiers.ScopeAny; r.Scope++ {
			if r.Scope == tiers.ScopeRecursive || tiers.AtOrBelow(r.Path, c.path) {
				t.moveWatch(r)
			}
		}
	}
}

func (t *Tier) moveWatch(r agentclient.Resumption) {
	t.moving.Lock()
	defer t.moving.Unlock()
	if t.mirror.hub.Remove(r.Path, r.Scope, r.Watcher) {
		t.up.ResumeWatch(r)
	}
}

// EachDataWatch calls f for every watch that sees changes of a znode's data, in the cache or at the
// member. f must be quick and must not call t.
func (t *Tier) EachDataWatch(f func(w tiers.Watcher, path string)) {
	t.mirror.hub.EachData(f)
	t.up.EachDataWatch(f)
}
