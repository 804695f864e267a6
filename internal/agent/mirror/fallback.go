package mirror

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/requestctx"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// A fallback read is served from the cache because no member is reachable. Its result may lack
// changes that happened before the reader set its persistent watches, or before the last zxid that
// it saw. No member sends events for those changes, so the cache must notify the watchers itself.

// staleRead records the latest read that was served from the cache while no member was reachable.
// It is kept until the source shows whether the cached data was current at that time.
type staleRead struct {
	at         time.Time // comparable with Copy.fresh
	invalidate func()    // makes the persistent watchers that existed at that time reread
}

// readFallback serves q from the cache when no member can. Its watch is set on the member later, if
// it belongs there. If the cached data proves outdated, the persistent watches that were set on the
// member are notified.
func (t *Tier) readFallback(
	q *tiers.Query, contract *tiers.Contract, seen *mark, holder bool,
) (v tiers.View, ok bool, err error) {
	if q.Want == tiers.WantParts {
		return t.readPartsOffline(q, holder, true, func(one *tiers.Query) (tiers.View, bool, error) {
			return t.readFallback(one, contract, seen, holder)
		})
	}
	resumes := t.armsAtMember(q)
	if t.defersRestore(q, contract) {
		t.resumeRestored(q)
		return tiers.View{Zxid: q.Watch.Since, Armed: true, Unchecked: true}, true, missingErr(q)
	}
	c := t.mirror.Find(q.Path)
	if c == nil {
		return v, false, nil
	}
	c.mu.RLock()
	state := c.version
	c.mu.RUnlock()
	need := t.fallbackNeed(contract, seen, holder)
	if v, ok, err = t.mirror.read(q, need, !t.armsAtMember(q)); !ok {
		return v, false, nil
	}
	if resumes && v.Armed && !t.join(q, &v, err) {
		t.resume(q, &v, err)
	}
	r := &staleRead{t.mirror.clock.Now(), t.up.Invalidator(c.path, v.Zxid)}
	c.mu.Lock()
	c.staleRead = r
	outdated := c.version != state || c.ctx.Err() != nil
	c.mu.Unlock()
	if outdated {
		r.invalidate()
	}
	t.position(q, contract, seen, &v, err)
	v.Unchecked = true
	return v, true, err
}

// isHolder reports whether q is read under a lock: by a ZooKeeper session whose own lease is
// running, or with a context that derives from that of a lock, election, lease or shard. A read
// determines that before it waits for a member, so that losing the lock does not relax it.
//
// The settings of services do not count. A service watcher that cannot read them starts without a
// policy and drains, which is worse than starting with older ones.
func (t *Tier) isHolder(ctx context.Context, q *tiers.Query) bool {
	if tiers.AtOrBelow(q.Path, serviceSettingsPath) && q.Want != tiers.WantParts {
		return false
	}
	return leasectx.HeldBy(ctx) || requestctx.IsForClient(ctx) && t.up.HasLease(q.Session)
}

// fallbackNeed returns how recent the cache must be to serve a read that no member can.
// The start of a persistent watch does not count, because staleRead covers that.
//
// An offline agent disregards marks and barriers, except for a lock holder. Its mark includes the
// grant of the lock, and so every write of the previous holders.
func (t *Tier) fallbackNeed(c *tiers.Contract, seen *mark, holder bool) *requirement {
	need := &requirement{maxAge: c.MaxStaleness}
	if holder || !t.up.offline(c.ReplicatedZxids) {
		need.zxid, need.other, need.undated = seen.zxid, seen.fresh.other, seen.fresh.undated
		return need
	}

	need.ignoresBarriers = true
	if t.up.Connectivity() != agentclient.Offline {
		// A server enforces a reconnecting client's zxid only if no member has confirmed it. The
		// connected one may have, although it serves no reads.
		need.zxid = seen.resumed
	}
	return need
}

// resume registers the watch of a cached read, to be set on the next member that can check it.
func (t *Tier) resume(q *tiers.Query, v *tiers.View, err error) {
	r := agentclient.Resumption{
		Watcher: q.Watch.Watcher, Path: q.Path, Scope: q.Watch.Scope, Caller: q.Caller, Since: v.Zxid,
	}
	if q.Want != tiers.WantNothing {
		r.State = watch.StateOf(&v.Stat, err)
	}
	t.up.ResumeWatch(r)
}

// restoresAtMember reports whether q restores a watch that a member can check by its zxid.
func (t *Tier) restoresAtMember(q *tiers.Query, c *tiers.Contract) bool {
	return t.armsAtMember(q) && q.Watch.Rearm && c.ReplicatedZxids
}

// loadsBeforeRestore reports whether q restores a watch on a subtree that loadOffline may be able
// to load. The cache must then check the watch, or a later read could show its change without an
// event.
func (t *Tier) loadsBeforeRestore(q *tiers.Query, c *tiers.Contract) bool {
	if !t.restoresAtMember(q, c) || !t.up.Cut() {
		return false
	}
	if x := t.mirror.Find(q.Path); x != nil && x.isReady() {
		return false
	}
	_, stored := t.stored(q.Path)
	return stored || t.up.FeedsOnly()
}

// defersRestore reports whether q restores a watch that the cache cannot check, and that is left to
// the next member without delaying the client; see Copy.checkWatch.
//
// If the cache contradicts the client about the znode's existence, a later read could show a real
// change before its event. Only an offline agent accepts that.
func (t *Tier) defersRestore(q *tiers.Query, c *tiers.Contract) bool {
	if !t.restoresAtMember(q, c) {
		return false
	}
	if t.up.offline(c.ReplicatedZxids) {
		_, checked, _ := t.mirror.read(q, &requirement{ignoresBarriers: true}, false)
		return !checked
	}
	unwatched := *q
	unwatched.Watch = nil
	_, readable, _ := t.mirror.read(&unwatched, &requirement{zxid: q.Watch.Since}, false)
	return !readable
}

// resumeRestored registers the watch that a reconnecting client restores, to be checked by the next
// member.
func (t *Tier) resumeRestored(q *tiers.Query) {
	w := q.Watch
	t.up.ResumeWatch(agentclient.Resumption{
		Watcher: w.Watcher, Path: q.Path, Scope: w.Scope, Caller: q.Caller, Since: w.Since,
		State: watch.State{Exists: !w.ExpectMissing, Missing: w.ExpectMissing},
	})
}

// checkDeletion returns the error to report for a member's response to q. If q restores a watch, a
// missing znode counts as deleted. A member that lags may instead lack its creation, if an offline
// agent has lowered the client's zxid, so it must have reached seen, the session's mark when q was
// sent. Events can overtake the response, and raise that mark.
func (t *Tier) checkDeletion(
	q *tiers.Query, c *tiers.Contract, seen tiers.Zxid, v *tiers.View, err error,
) error {
	deleted := errors.Is(err, tiers.ErrNoNode) && t.restoresAtMember(q, c) && !q.Watch.ExpectMissing
	if deleted && v.Zxid < seen {
		return &tiers.OpError{Op: "read", Path: q.Path, Err: errMemberLags}
	}
	return err
}

// missingErr returns the error of a read that has restored its watch.
func missingErr(q *tiers.Query) error {
	if q.Watch.ExpectMissing {
		return &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	return nil
}

// resolveStaleRead follows up on a read that was served from c while no member was reachable. If
// its data proved outdated, the persistent watchers are told to reread. If it proved current, the
// read is forgotten. The caller must hold c.mu.
func (c *Copy) resolveStaleRead(outdated bool) {
	if r := c.staleRead; r != nil && (outdated || c.fresh.After(r.at)) {
		c.staleRead = nil
		if outdated {
			r.invalidate()
		}
	}
}
