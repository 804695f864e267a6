package eventual

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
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
// The same exchange orders sequential creates. A peer's lower names are in its response, and the
// names that it issues afterwards are higher.
//
// A contest is decided from the known rivals after maxDelay at the latest. The peers that it is
// still waiting for have then missed the exchange, and no contest waits for them until they complete
// a sync. Two rivals can therefore succeed if their members do not reach each other.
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
}

// contests holds this member's undecided contests.
type contests struct {
	queue   []*contest            // oldest first; guarded by view.mu
	byPath  map[string][]*contest // oldest first; guarded by view.mu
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
		all.byPath = make(map[string][]*contest) // releases the memory of a burst
		all.changed.Set()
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

// observeRival records whether the remote record r is a create that outranks a contest. Only a
// create adds to the child list, and its stripped copy still has its rank. The caller must hold
// view.mu.
func (cs *contests) observeRival(r *crdt.Record) {
	if r.ListChange == 0 || r.Deleted && !isStripped(r) {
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
		all.removeOldest()
		c.decide(now)
		decided = append(decided, c)
	}
	return decided, time.Time{}
}

// removeOldest removes the oldest contest. The caller must hold view.mu.
func (cs *contests) removeOldest() {
	path := cs.queue[0].created.Path
	onPath := cs.byPath[path]
	cs.queue[0], onPath[0] = nil, nil // releases the contest's records
	cs.queue = cs.queue[1:]
	if len(onPath) == 1 {
		delete(cs.byPath, path)
	} else {
		cs.byPath[path] = onPath[1:]
	}
}

// decide sets the contest's final result. The caller must hold view.mu.
func (c *contest) decide(now time.Time) {
	d := c.result
	lost := c.lowest != nil && (c.deleted == 0 || c.lowest.Created <= c.deleted)
	if lost {
		c.withdraw(now)
		d.receipt.Results = tiers.FailedResults(1, 0, tiers.ErrNodeExists)
		d.err = &tiers.OpError{Op: "create", Path: c.created.Path, Err: tiers.ErrNodeExists}
	}
	if lost || c.sequential {
		d.receipt.Decided = c.t.view.seq
	}
}

// withdraw deletes the record of a create that has lost. Otherwise it would become visible when the
// winner's session ends. If both have the same owner, they share one record, which stays. The
// caller must hold view.mu.
func (c *contest) withdraw(now time.Time) {
	w, owner := c.t.writer, c.created.Owner()
	own := c.t.view.records.Of(c.created.Path, owner)
	switch {
	case c.deleted != 0, c.highest.Owner() == owner, own == nil, !mayBeVisible(own):
		return
	case owner == 0 && own.Created != c.created.Created:
		return // it belongs to another loser, whose member withdraws it
	}

	x := w.deletion(own, now)
	if owner == 0 { // it must not supersede a later create that this member has yet to receive
		x.Epoch, x.Clock = own.Epoch, own.Clock+1
	}
	w.commit(x)
	c.t.publishCorrections([]*crdt.Record{x})
}
