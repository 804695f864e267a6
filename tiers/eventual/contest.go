package eventual

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

// contest is an exclusive create that has succeeded on this member, and whose result waits for an
// exchange with every live member; see peer.exchange.
//
// Members that have not received each other's records can all create the same path. These creates
// are rivals, and the one with the latest creation clock wins, because every member shows that one.
// Exactly one rival succeeds:
//
//   - In an exchange, the peer merges the create, and then responds with its own records. An
//     earlier create at the peer is therefore in the response, and a later one fails there. Each
//     contest thus learns of all its rivals, whatever the members' clocks say.
//   - A contest loses if and only if a rival outranks it. Only the creates count, and not the
//     path's current record, which a pipelined setData or delete can replace at any time.
//
// A create that follows the deletion of the contest's znode is a successor, and not a rival. The
// clocks distinguish them, because a create's clock exceeds those of the records that it follows.
//
// For example, A and B create a path at the clocks 5 and 7. A's exchange returns B's create, so A
// reports ErrNodeExists. B's exchange returns an older rival, so B succeeds. If A's client has
// pipelined a delete at 6, both succeed, as if the three requests had been applied in that order.
//
// A loser's member withdraws its znode with a tombstone. A member that has yet to receive the
// winner can still update that znode, and so revive it. The loser's member then withdraws it again.
//
// The same exchange orders sequential creates. A peer's lower names are in its response, and the
// names that it issues afterwards are higher.
//
// A contest is decided from the known rivals after maxDelay at the latest. The peers that it is
// still waiting for have then missed the exchange, and no contest waits for them until they
// complete a sync. Two rivals can therefore succeed if their members do not reach each other.
//
// view.mu guards all fields.
type contest struct {
	t          *Tier
	number     uint64 // increases by one with each contest
	result     *delayedResult
	created    *crdt.Record
	sequential bool

	// lowest and highest are the extremes of the other creates that outrank this one, or nil.
	lowest, highest *crdt.Record
	deleted         uint64 // the clock of the znode's earliest deletion, or 0
	lost            bool   // it has been decided, and has failed
}

// loserRetention is how long after its create a loser's znode is withdrawn again. By then, every
// live member has received the winner, and has sent its earlier updates.
const loserRetention = 3 * maxDelay

// contests holds this member's contests. Its lists start with the oldest, and view.mu guards them.
type contests struct {
	queue   []*contest            // the undecided ones
	losers  []*contest            // the recently lost ones
	byPath  map[string][]*contest // both kinds
	changed notify.Signal         // wakes decideLoop
}

func (t *Tier) newContest(mode tiers.CreateMode) *contest {
	return &contest{t: t, sequential: mode.IsSequential()}
}

// add implements resultWait.
func (c *contest) add(d *delayedResult) {
	c.result, c.created = d, d.records[len(d.records)-1]
	c.number = c.t.replicator.requestExchanges()

	all := &c.t.contests
	if len(all.queue) == 0 {
		all.changed.Set()
	}
	if len(all.byPath) == 0 {
		all.byPath = make(map[string][]*contest) // releases the memory of a burst
	}
	all.queue = append(all.queue, c)
	all.byPath[c.created.Path] = append(all.byPath[c.created.Path], c)
}

// after returns the contests with a higher number. The caller must hold view.mu.
func (cs *contests) after(number uint64) []*contest {
	i, _ := slices.BinarySearchFunc(cs.queue, number+1, func(c *contest, number uint64) int {
		return cmp.Compare(c.number, number)
	})
	return cs.queue[i:]
}

// preceding returns the latest contest of r's path that is no younger than r's znode, or nil. The
// znodes of earlier contests were deleted before it. The caller must hold view.mu.
func (cs *contests) preceding(r *crdt.Record) *contest {
	onPath := cs.byPath[r.Path]
	n := sort.Search(len(onPath), func(i int) bool { return onPath[i].created.Created > r.Created })
	if n == 0 {
		return nil
	}
	return onPath[n-1]
}

// observeDeletion records whether r deletes the znode of a contest. The caller must hold view.mu.
func (cs *contests) observeDeletion(r *crdt.Record) {
	if mayBeVisible(r) || isStripped(r) {
		return
	}
	c := cs.preceding(r)
	if c != nil && c.created.Created == r.Created && c.created.Owner() == r.Owner() {
		c.deleted = min(cmp.Or(c.deleted, r.Clock), r.Clock)
	}
}

// isCreate reports whether r adds a znode that has never been updated to its parent's child list,
// or is the stripped copy of such a record, which still has its rank.
func isCreate(r *crdt.Record) bool {
	return r.ListChange > 0 && r.Changed == r.Created && (!r.Deleted || isStripped(r))
}

// observeRival records whether the remote record r is a create that outranks a contest. The caller
// must hold view.mu.
func (cs *contests) observeRival(r *crdt.Record) {
	if !isCreate(r) {
		return
	}
	c := cs.preceding(r)
	if c == nil || !outranks(r, c.created) {
		return
	}
	if c.lowest == nil || outranks(c.lowest, r) {
		c.lowest = r
	}
	if c.highest == nil || outranks(r, c.highest) {
		c.highest = r
	}
}

// outranks reports whether members show the create r rather than the create s.
func outranks(r, s *crdt.Record) bool {
	if r.Created == s.Created && r.Owner() == s.Owner() { // two members can share a clock lane
		return r.Clock == s.Clock && r.Origin.Compare(s.Origin) > 0
	}
	return r.Outranks(s)
}

// decideLoop decides the contests until ctx is done, and then the remaining ones. The tier must
// reject writes by then, and its replicator must still be running.
func (t *Tier) decideLoop(ctx context.Context) {
	timer := time.NewTimer(maxDelay)
	defer timer.Stop()
	for open := ctx.Done(); ; {
		decided, deadline := t.decideContests()
		for _, c := range decided {
			c.result.endWait()
		}

		switch {
		case !deadline.IsZero():
			timer.Reset(time.Until(deadline))
		case open == nil:
			return
		default:
			timer.Stop()
		}
		select {
		case <-t.contests.changed:
		case <-timer.C:
		case <-open:
			open = nil
		}
	}
}

// decideContests decides and removes the contests that need not wait any longer. It also returns
// the deadline of the oldest remaining one, or zero if there is none.
func (t *Tier) decideContests() (decided []*contest, deadline time.Time) {
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	all, now := &t.contests, time.Now()
	through := t.replicator.exchangedThrough()
	for len(all.queue) > 0 {
		c := all.queue[0]
		if c.number > through {
			if due := c.result.applied.Add(maxDelay); now.Before(due) {
				return decided, due
			}
			t.replicator.markMissed(c.number)
			through = t.replicator.exchangedThrough()
		}
		popOldest(&all.queue)
		c.decide(now)
		decided = append(decided, c)
	}
	return decided, time.Time{}
}

// decide sets the contest's final result. The caller must hold view.mu.
func (c *contest) decide(now time.Time) {
	d, all := c.result, &c.t.contests
	c.lost = c.lowest != nil && (c.deleted == 0 || c.lowest.Created <= c.deleted)
	if c.lost {
		if x := c.withdrawal(now); x != nil {
			c.t.writer.commit(x)
			c.t.publishCorrections([]*crdt.Record{x})
		}
		d.receipt.Results = tiers.FailedResults(1, 0, tiers.ErrNodeExists)
		d.err = &tiers.OpError{Op: "create", Path: c.created.Path, Err: tiers.ErrNodeExists}
		all.losers = append(all.losers, c)
	} else {
		all.unindex(c)
	}
	if c.lost || c.sequential {
		d.receipt.Decided = c.t.view.seq
	}
}

// withdrawal returns the tombstone for the znode of a create that has lost, which would otherwise
// become visible when the winner's session ends. It returns nil if there is no such znode, or if
// the winner has the same owner, and so shares its record. The caller must hold view.mu and commit
// the returned record.
func (c *contest) withdrawal(now time.Time) *crdt.Record {
	own := c.t.view.records.Of(c.created.Path, c.created.Owner())
	if own == nil || !mayBeVisible(own) || own.Owner() == c.highest.Owner() || !c.hasCreated(own) {
		return nil
	}
	x := c.t.writer.deletion(own, now)
	if own.Owner() == 0 {
		// Other members share this record. The tombstone must follow the winner's create, so that no
		// other loser takes the winner for a successor. It must not supersede a real successor.
		x.Epoch, x.Clock = own.Epoch, max(own.Clock, c.highest.Created)+1
	}
	return x
}

// hasCreated reports whether r, which has the contest's path and owner, is its create or an update
// of that znode. An update can raise the creation clock, but keeps Ctime. The caller must hold
// view.mu.
func (c *contest) hasCreated(r *crdt.Record) bool {
	return r.Created == c.created.Created ||
		r.Ctime == c.created.Ctime && !isCreate(r) && c.t.contests.preceding(r) == c
}

// withdrawAgain returns a tombstone if the remote record r has revived a loser's znode, and
// otherwise nil. The caller must hold view.mu and commit the returned record.
func (cs *contests) withdrawAgain(r *crdt.Record, now time.Time) *crdt.Record {
	if c := cs.preceding(r); c != nil && c.lost {
		return c.withdrawal(now)
	}
	return nil
}

// forgetLosers discards the contests that were lost more than loserRetention ago.
func (t *Tier) forgetLosers(now time.Time) {
	t.view.mu.Lock()
	defer t.view.mu.Unlock()
	all := &t.contests
	for len(all.losers) > 0 && now.Sub(all.losers[0].result.applied) > loserRetention {
		all.unindex(popOldest(&all.losers))
	}
}

// unindex removes c from cs.byPath. The caller must hold view.mu.
func (cs *contests) unindex(c *contest) {
	path := c.created.Path
	onPath := cs.byPath[path]
	i := slices.Index(onPath, c)
	copy(onPath[1:], onPath[:i]) // moves the older contests, which are the fewer
	popOldest(&onPath)
	if len(onPath) == 0 {
		delete(cs.byPath, path)
	} else {
		cs.byPath[path] = onPath
	}
}

// popOldest removes and returns the first contest of a queue, and releases its reference.
func popOldest(queue *[]*contest) *contest {
	c := (*queue)[0]
	(*queue)[0] = nil
	*queue = (*queue)[1:]
	return c
}
