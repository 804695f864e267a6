package sharding

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// When no shard is assigned, the coordinator waits until no instance has joined for settleTime,
	// but at most for maxSettleTime. The first instance would otherwise load all shards.
	settleTime    = 300 * time.Millisecond
	maxSettleTime = 3 * time.Second
	// txnOps is the number of operations after which a transaction is split.
	txnOps = 500
	// A change feed that falls further behind than outageGap indicates an outage of the cluster.
	outageGap = 3 * time.Second
)

var (
	errResynchronized     = errors.New("the change feed lost its position")
	errAssignmentsDeleted = errors.New("another client deleted the assignments")
)

// coordinator connects the planner to the znodes of a [Group]. It reads the group once, and then works
// only on the changes.
type coordinator struct {
	*Group
	term    term
	barrier tiers.Zxid // this coordinator's first write
	began   time.Time
	wake    notify.Signal

	mu sync.Mutex // guards the fields below
	// state mirrors the group's znodes. Once the planner has started, its Assignments and Seats are
	// updated from this coordinator's own writes instead of from the change feed.
	state    *State
	roster   roster
	planner  *planner // nil until the state is complete and has settled
	lastJoin time.Time
	fresh    time.Time // from the feed's latest update
	deleted  []slot    // assignments and seats that the feed has reported as deleted
}

// coordinate assigns the shards while this member is the coordinator. It returns if a write of
// assignments fails, because its in-memory state may then differ from the stored one.
func (g *Group) coordinate(ctx context.Context, t term) error {
	if err := steps.MakeAll(ctx, t.tier, g.assignmentsPath()); err != nil {
		return err
	}
	// Write a barrier. Once the change feed has delivered it, the feed has also delivered all
	// assignments that previous coordinators wrote.
	receipt, err := t.commit(ctx, steps.Set(g.assignmentsPath(), nil))
	if err != nil {
		return err
	}
	c := &coordinator{Group: g, term: t, barrier: receipt.Zxid, began: time.Now(),
		wake: notify.NewSignal(), state: NewState(g.Path),
		roster: roster{recoveredAt: t.since.Add(t.session.Timeout())}}
	var feed sync.WaitGroup
	defer feed.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	feed.Go(func() { stop(Follow(ctx, t.tier, g.Path, c.observe)) })
	for !c.start() {
		if err := c.wake.WaitFor(ctx, settleTime/4); err != nil {
			return err
		}
	}
	// No timer is needed for the deadlines and grace periods: the change feed wakes this loop
	// periodically, even if nothing has changed.
	for err == nil {
		if err = c.write(ctx); err == nil {
			err = c.wake.Wait(ctx)
		}
	}
	return err
}

// observe applies an update from the feed.
func (c *coordinator) observe(u Update) (done bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wake.Set()
	if u.Reset {
		if c.planner != nil {
			return true, errResynchronized
		}
		c.state = NewState(c.Path)
	}
	if now := time.Now(); !c.fresh.IsZero() && now.Sub(c.fresh) > outageGap {
		c.roster.recoveredAt = now.Add(c.term.session.Timeout())
	}
	c.fresh = u.Fresh
	for i := range u.Changes {
		change := &u.Changes[i]
		shard, routeChanged := c.state.Apply(change)
		switch {
		case c.state.applyInstance(change):
			c.lastJoin = time.Now()
		case c.planner == nil:
			c.state.applyAssignment(change)
		case routeChanged && shard < c.Spec.Shards:
			c.planner.dirty.add(shard)
		default:
			c.observeAssignment(change)
		}
	}
	if c.state.barrier < c.barrier && u.Fresh.After(c.began) {
		return true, errAssignmentsDeleted // the barrier will never arrive
	}
	return false, nil
}

// observeAssignment notes the changes of assignments and seats that another client may have made.
// The caller must hold c.mu.
func (c *coordinator) observeAssignment(change *tiers.Change) {
	id, shard, ok := c.state.parseAssignmentPath(change.Path)
	switch {
	case !ok || c.state.Assignments[id] == nil:
	case change.Deleted:
		c.deleted = append(c.deleted, slot{id, shard})
	case shard < 0:
		if seat, _ := decodeSeat(change.Data); seat.Closed {
			c.state.Seats[id] = seat
		}
	}
}

// start creates the planner from the stored assignments. It returns false while the coordinator
// should still wait, for example for more instances to join a new group.
func (c *coordinator) start() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, running := time.Now(), false
	for id := range c.state.Instances {
		running = running || len(c.state.Assignments[id]) > 0
	}
	settled := len(c.state.Instances) > 0 && now.Sub(c.lastJoin) >= settleTime ||
		now.Sub(c.began) >= maxSettleTime
	if c.state.barrier < c.barrier || !running && !settled {
		return false
	}
	c.planner = newPlanner(c.Spec, c.state.Table)
	lineup := c.roster.resolve(c.state, now)
	lineup.restore(c.planner, c.state)
	return true
}

// write runs the planner and stores its decisions. An instance gets its seat last, so that another
// coordinator can complete a takeover of assignments that this one has begun.
func (c *coordinator) write(ctx context.Context) error {
	c.mu.Lock()
	now := time.Now()
	lineup := c.roster.resolve(c.state, now)
	lineup.apply(c.planner)
	c.planner.plan(now)
	lineup.addProbes(c.planner)
	checks := c.checkTxns()
	changes, cleanup, seats := c.changeTxns(), c.cleanupTxns(), c.seatTxns(lineup.seats)
	c.mu.Unlock()
	for _, ops := range slices.Concat(checks, changes) {
		if _, err := c.term.commit(ctx, ops...); err != nil {
			return err
		}
	}
	for _, ops := range cleanup {
		// Deleting a departed instance's assignments fails if another client has created znodes
		// among them. Ignore such permanent errors, which must not stop the coordinator.
		if _, err := c.term.commit(ctx, ops...); retry.Transient(err) {
			return err
		}
	}
	for _, ops := range seats {
		if _, err := c.term.commit(ctx, ops...); err != nil {
			return err
		}
	}
	return nil
}

func (c *coordinator) slotPath(s slot) string {
	if s.shard < 0 {
		return c.assignmentsPath() + "/" + s.id
	}
	return c.assignmentsPath() + "/" + s.id + "/" + strconv.Itoa(s.shard)
}

// checkTxns returns transactions that fail if another client has deleted an assignment or a seat,
// which ends the term. The next coordinator reads the actual state. The caller must hold c.mu.
func (c *coordinator) checkTxns() [][]tiers.Op {
	var ops []tiers.Op
	for _, s := range c.deleted {
		stored := c.state.Assignments[s.id]
		if _, exists := stored[s.shard]; exists || stored != nil && s.shard < 0 {
			ops = append(ops, steps.Check(c.slotPath(s)))
		}
	}
	c.deleted = nil
	return slices.Collect(slices.Chunk(ops, txnOps))
}

// seatTxns returns the transactions that bring the given seats up to date. The caller must hold
// c.mu.
func (c *coordinator) seatTxns(seats map[string]Seat) [][]tiers.Op {
	var ops []tiers.Op
	for id, want := range seats {
		if have, ok := c.state.Seats[id]; have.Closed || ok && have.Probe == want.Probe &&
			have.Weight == want.Weight && have.Unhealthy == want.Unhealthy &&
			have.Excused.equal(want.Excused) {
			continue
		}
		c.state.Seats[id] = want
		ops = append(c.appendParent(ops, id), steps.Set(c.slotPath(slot{id, -1}), encode(want)))
	}
	return slices.Collect(slices.Chunk(ops, txnOps/4)) // seats are larger than assignments
}

// appendParent appends the creation of the parent of an instance's assignments, if it is missing.
func (c *coordinator) appendParent(ops []tiers.Op, id string) []tiers.Op {
	if c.state.Assignments[id] != nil {
		return ops
	}
	c.state.Assignments[id] = make(map[int]Assignment)
	return append(ops, steps.CreateShared(c.slotPath(slot{id, -1}), nil))
}

// changeTxns returns the transactions that store the planner's changes. All changes of a shard are
// in the same transaction. The caller must hold c.mu.
func (c *coordinator) changeTxns() (txns [][]tiers.Op) {
	var ops []tiers.Op
	previous := -1
	for _, slot := range c.planner.takeChanges() {
		if slot.shard != previous && len(ops) >= txnOps {
			txns, ops = append(txns, ops), nil
		}
		previous = slot.shard
		ops = c.appendOps(ops, slot)
	}
	if len(ops) > 0 {
		txns = append(txns, ops)
	}
	return txns
}

// appendOps appends the operations that bring one assignment up to date, if any.
func (c *coordinator) appendOps(ops []tiers.Op, s slot) []tiers.Op {
	path, stored, want := c.slotPath(s), c.state.Assignments[s.id], c.planner.assignment(s)
	have, exists := stored[s.shard]
	switch {
	case have == want:
		return ops
	case want.Role == "":
		delete(stored, s.shard)
		return append(ops, steps.Delete(path))
	case exists:
		stored[s.shard] = want
		return append(ops, steps.Set(path, encode(want)))
	}
	if !c.state.dirs[s.shard] { // saves the instance two round trips
		c.state.dirs[s.shard] = true
		ops = append(ops, steps.CreateShared(LockPath(c.Path, s.shard), nil))
	}
	ops = c.appendParent(ops, s.id)
	c.state.Assignments[s.id][s.shard] = want
	return append(ops, steps.CreateShared(path, encode(want)))
}

// cleanupTxns returns the transactions that delete the assignments of departed instances. The
// caller must hold c.mu.
func (c *coordinator) cleanupTxns() (txns [][]tiers.Op) {
	for id, stored := range c.state.Assignments {
		if c.planner.instances[id] != nil {
			continue
		}
		var ops []tiers.Op
		for shard := range stored {
			ops = append(ops, steps.Delete(c.slotPath(slot{id, shard})))
		}
		ops = append(ops, steps.Delete(c.slotPath(slot{id, -1})))
		txns = slices.AppendSeq(txns, slices.Chunk(ops, txnOps))
		delete(c.state.Assignments, id)
		delete(c.state.Seats, id)
	}
	return txns
}
