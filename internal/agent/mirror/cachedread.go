package mirror

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/internal/agent/agentclient"
	"github.com/strata-coord/strata/internal/lease/leasectx"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/store/watch"
	"github.com/strata-coord/strata/tiers"
)

// readAttempt is one try to serve a query from the cache. The query is passed separately, because
// it would otherwise move to the heap.
type readAttempt struct {
	contract tiers.Contract
	seen     mark // the session's mark before the attempt

	// memberFailed is set if the query has been to the member, which was unavailable.
	memberFailed bool
	// holder is the result of Tier.isHolder from before the query waited for the member. In a first
	// attempt, decideRead sets it.
	holder bool
}

// verdict is the result of Tier.decideRead.
type verdict uint8

const (
	useCache  verdict = iota // the cache has served the read
	askMember                // the caller must send the read to the member
	refuse                   // the caller must return the member's error
)

// decideRead decides whether the cache or the member serves a read, or whether it fails. With
// useCache, it has also set the read's watch, and the View and the error are the read's result.
//
// The cache lags behind the member's responses and events, and each subtree lags by a different
// amount. A session must nevertheless see no state that is older than one it has seen, and no change
// before its event. The member can always ensure that, but the cache must take its place in an
// outage. So the cache has two ways to serve a read, and the first row that applies decides:
//
//	condition                                       first attempt  after the member has failed
//	the route is strong                             askMember      (see Tier.mayReplaceMember)
//	a current read succeeds                         useCache       (not tried)
//	a member is connected                           askMember      (not checked)
//	a watch is restored, and its subtree can load   askMember      (see Tier.loadOffline)
//	a watch is restored that the cache can't check  useCache       useCache
//	a fallback read succeeds                        useCache       useCache
//	other reads must replace a scan                 useCache       useCache
//	otherwise                                       askMember      refuse
//
// A current read is as good as the member's. The subtree has reached the session's mark and has no
// barrier, and no event has reached the session during the read. If the read's watch belongs at the
// member, it shares an identical one that has not fired. That proves the znode to be current.
//
// A fallback read relaxes this, because no member can do better. It registers such a watch for the
// next member, which reports any change that the watch has missed. Once the agent is offline, the
// read also disregards marks and barriers, unless its caller holds a lock; see Tier.fallbackNeed.
// Its result has View.Unchecked set.
//
// While a read waits for the member, Tier.canFallBack polls whether a fallback read would succeed,
// and then ends the wait. If the member is unavailable for that or another reason, the caller loads
// the subtree from a relay or from disk, and makes the second attempt.
//
// For example, a session has seen zxid 9, and reads /config, which is cached at 7. The current read
// misses, so the member is asked, but its connection breaks. During the failover, a fallback read
// still needs zxid 9, so the read waits. No member is found, and the agent goes offline. The second
// attempt then returns the state at 7. A lock holder's read keeps waiting instead, and is refused
// after the failover timeout.
func (t *Tier) decideRead(
	ctx context.Context, q *tiers.Query, r *readAttempt,
) (tiers.View, verdict, error) {
	contract := &r.contract
	if !r.memberFailed {
		if contract.Linearizable {
			return tiers.View{}, askMember, nil
		}

		watchAtMember := t.armsAtMember(q)
		v, cached, err := t.mirror.read(q, r.currentNeed(watchAtMember), !watchAtMember)
		// If an event has arrived during the read, it is unknown whether the result reflects it.
		inOrder := cached && t.position(q, contract, &r.seen, &v, err)
		// A watch in the cache is already set, but is not ordered with that event anyway.
		watchInCache := cached && v.Armed && !watchAtMember
		isCurrent := watchInCache || inOrder && (!watchAtMember || t.shareWatch(q, &v, err))
		if isCurrent {
			return v, useCache, err
		}

		if t.up.online() || t.loadsBeforeRestore(q, contract) {
			t.recordMisses(q)
			return tiers.View{}, askMember, nil
		}
		r.holder = t.isHolder(ctx, q)
	}

	if q.Want != tiers.WantParts && t.defersRestore(q, contract) {
		v, err := t.deferRestoredWatch(q)
		return v, useCache, err
	}
	if v, cached, err := t.readFallback(q, r); cached {
		return v, useCache, err
	}
	if t.declinesScan(q, contract) {
		return tiers.View{}, useCache, scanDeclined(q, contract)
	}
	if r.memberFailed {
		return tiers.View{}, refuse, nil
	}
	t.recordMisses(q)
	return tiers.View{}, askMember, nil
}

// secondAttempt returns the attempt for a query that the member has failed. The contract may not
// have been known during the first one.
func (t *Tier) secondAttempt(q *tiers.Query, holder bool) *readAttempt {
	return &readAttempt{
		contract: t.up.Contract(q.Path), seen: t.marks.of(q.Session),
		memberFailed: true, holder: holder,
	}
}

// mayReplaceMember reports whether the member's response to q calls for a second attempt.
func (t *Tier) mayReplaceMember(q *tiers.Query, v *tiers.View, err error) bool {
	if err = failureOf(v, err); !retry.Transient(err) {
		return false
	}
	c := t.up.Contract(q.Path)
	if _, rateLimited := errors.AsType[*tiers.LimitedError](err); rateLimited || c.Linearizable {
		return false
	}
	memberUnusable := errors.Is(err, errOffline) || errors.Is(err, tiers.ErrStale) ||
		!t.up.online() || t.up.offline(c.ReplicatedZxids)
	return memberUnusable || t.armsAtMember(q) // it may have needed the member only for its watch
}

// currentNeed returns how recent the cache must be for a current read.
func (r *readAttempt) currentNeed(watchAtMember bool) *requirement {
	need := &requirement{zxid: r.seen.zxid, maxAge: r.contract.MaxStaleness, freshness: r.seen.fresh}
	if watchAtMember {
		// The shared watch proves that the znode reflects the session's events, but not that it
		// reaches the start of a new persistent watch.
		need.freshness = freshness{watch: need.watch}
	}
	return need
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
	return leasectx.HeldBy(ctx) || sideband.IsForClient(ctx) && t.up.HasLease(q.Session)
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
	if x := t.mirror.find(q.Path); x != nil && x.isReady() {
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

// The rest of this file carries out the decisions.

// readFallback performs a fallback read. If the cached data proves outdated, the persistent watches
// at the member are notified; see staleRead.
func (t *Tier) readFallback(q *tiers.Query, r *readAttempt) (v tiers.View, cached bool, err error) {
	if q.Want == tiers.WantParts {
		v, cached = t.readFallbackParts(q, r)
		return v, cached, nil
	}
	c := t.mirror.find(q.Path)
	if c == nil {
		return v, miss, nil
	}
	c.mu.RLock()
	version := c.version
	c.mu.RUnlock()

	watchAtMember := t.armsAtMember(q)
	need := t.fallbackNeed(&r.contract, &r.seen, r.holder)
	if v, cached, err = t.mirror.read(q, need, !watchAtMember); !cached {
		return v, miss, nil
	}
	if watchAtMember && v.Armed && !t.shareWatch(q, &v, err) {
		var state watch.State
		if q.Want != tiers.WantNothing {
			state = watch.StateOf(&v.Stat, err)
		}
		t.deferWatch(q, v.Zxid, state)
	}
	c.recordStaleRead(version, v.Zxid)
	t.position(q, &r.contract, &r.seen, &v, err)
	v.Unchecked = true
	return v, hit, err
}

// shareWatch sets the one-shot watch of a cached read by sharing one that is set at the member.
func (t *Tier) shareWatch(q *tiers.Query, v *tiers.View, err error) bool {
	return err == nil && v.Armed && watch.OneShot(q.Watch.Scope) && t.up.JoinWatch(*q, v.Stat)
}

// deferWatch leaves the watch of q to the next member. The watcher has seen the znode in the given
// state, and all its changes up to since.
func (t *Tier) deferWatch(q *tiers.Query, since tiers.Zxid, state watch.State) {
	t.up.ResumeWatch(agentclient.Resumption{
		Watcher: q.Watch.Watcher, Path: q.Path, Scope: q.Watch.Scope, Caller: q.Caller,
		Since: since, State: state,
	})
}

// deferRestoredWatch leaves the watch that a reconnecting client restores to the next member, and
// returns the result that the client expects.
func (t *Tier) deferRestoredWatch(q *tiers.Query) (v tiers.View, err error) {
	w := q.Watch
	t.deferWatch(q, w.Since, watch.State{Exists: !w.ExpectMissing, Missing: w.ExpectMissing})
	if w.ExpectMissing {
		err = &tiers.OpError{Op: "read", Path: q.Path, Err: tiers.ErrNoNode}
	}
	return tiers.View{Zxid: w.Since, Armed: true, Unchecked: true}, err
}

// position sets the position of a cached result, and records that the session has seen it. It
// returns false if the session has received an event since its mark was taken.
//
// The cache applies a change only after its events, and serves a session only once it reflects the
// events of that session. Outside the replicated tree, a result is therefore positioned at the
// session's last event.
func (t *Tier) position(
	q *tiers.Query, c *tiers.Contract, seen *mark, v *tiers.View, err error,
) bool {
	var shown tiers.Zxid
	if c.ReplicatedZxids {
		shown = t.shownByCache(q, v, err)
		t.up.RecordServed(v.Zxid)
	} else {
		v.Seq = max(seen.fresh.other.seq, 1)
	}
	v.Unchecked = !t.up.Covers(v.Zxid)
	for i := range v.Parts {
		p := &v.Parts[i].View
		p.Zxid, p.Seq = v.Zxid, v.Seq
	}
	return t.marks.observe(q.Session, shown) == seen.events
}
