package sharding

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

const (
	// When no shard is assigned, the coordinator waits until no instance has joined for settleTime,
	// but at most for maxSettleTime. The first instance would otherwise load all shards.
	settleTime    = 300 * time.Millisecond
	maxSettleTime = 3 * time.Second
	// txnOps is the number of operations after which a transaction is split.
	txnOps = 500
)

var errResynchronized = errors.New("the change feed lost its position")

// coordinator connects the planner to the [Records] layout. It reads the group once, and then works
// only on the changes.
type coordinator struct {
	*Records
	term    term
	barrier tiers.Zxid // this coordinator's first write
	began   time.Time
	wake    notify.Signal

	mu sync.Mutex // guards the fields below
	// state mirrors the group's znodes. Once the planner has started, state.Assignments is updated
	// from this coordinator's own writes instead of from the change feed.
	state    *State
	planner  *planner // nil until the state is complete and has settled
	lastJoin time.Time
	departed []string // instances whose assignments must be deleted
}

// coordinate assigns the shards while this member is the coordinator. It returns if a write of
// assignments fails, because its in-memory state may then differ from the stored one.
func (r *Records) coordinate(ctx context.Context, t term) error {
	if err := steps.MakeAll(ctx, t.tier(), r.assignmentsPath()); err != nil {
		return err
	}
	// Write a barrier. Once the change feed has delivered it, the feed has also delivered all
	// assignments that previous coordinators wrote.
	receipt, err := t.commit(ctx, setOp(r.assignmentsPath(), nil))
	if err != nil {
		return err
	}
	c := &coordinator{Records: r, term: t, barrier: receipt.Zxid, began: time.Now(),
		wake: notify.NewSignal(), state: NewState(r.Path)}
	var feed sync.WaitGroup
	defer feed.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	feed.Go(func() { stop(Follow(ctx, t.tier(), r.Path, c.observe)) })
	for !c.start() {
		if err := c.wake.WaitFor(ctx, settleTime/4); err != nil {
			return err
		}
	}
	// No timer is needed for the deadlines of shard moves: the change feed wakes this loop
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
	for i := range u.Changes {
		change := &u.Changes[i]
		shard, routeChanged := c.state.Apply(change)
		id, instanceChanged := c.state.applyInstance(change)
		record, registered := c.state.Instances[id]
		switch {
		case c.planner == nil && instanceChanged:
			c.lastJoin = time.Now()
		case c.planner == nil:
			c.state.applyAssignment(change)
		case routeChanged && shard < c.Spec.Shards:
			c.planner.dirty.add(shard)
		case registered:
			c.planner.setInstance(id, record)
		case instanceChanged:
			c.planner.removeInstance(id)
			c.departed = append(c.departed, id)
		}
	}
	return false, nil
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
	for id, record := range c.state.Instances {
		c.planner.setInstance(id, record)
	}
	c.planner.restore(c.state.Assignments, now)
	for id := range c.state.Assignments {
		if _, registered := c.state.Instances[id]; !registered {
			c.departed = append(c.departed, id)
		}
	}
	return true
}

// write runs the planner and stores its decisions.
func (c *coordinator) write(ctx context.Context) error {
	c.mu.Lock()
	c.planner.plan(time.Now())
	changes, cleanup := c.changeTxns(), c.cleanupTxns()
	c.mu.Unlock()
	for _, ops := range changes {
		if _, err := c.term.commit(ctx, ops...); err != nil {
			return err
		}
	}
	for _, ops := range cleanup {
		// Deleting a departed instance's assignments fails if another client has created znodes
		// among them. Ignore such permanent errors, which must not stop the coordinator.
		if _, err := c.term.commit(ctx, ops...); steps.Retryable(err) {
			return err
		}
	}
	return nil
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
	dir, stored := c.assignmentsPath()+"/"+s.id, c.state.Assignments[s.id]
	path, want := dir+"/"+strconv.Itoa(s.shard), c.planner.assignment(s)
	have, exists := stored[s.shard]
	switch {
	case have == want:
		return ops
	case want.Role == "":
		delete(stored, s.shard)
		return append(ops, deleteOp(path))
	case exists:
		stored[s.shard] = want
		return append(ops, setOp(path, encode(want)))
	}
	if !c.state.dirs[s.shard] { // saves the instance two round trips
		c.state.dirs[s.shard] = true
		ops = append(ops, createOp(LockPath(c.Path, s.shard), nil))
	}
	if stored == nil {
		stored = make(map[int]Assignment)
		c.state.Assignments[s.id] = stored
		ops = append(ops, createOp(dir, nil))
	}
	stored[s.shard] = want
	return append(ops, createOp(path, encode(want)))
}

// cleanupTxns returns the transactions that delete the assignments of departed instances. The
// caller must hold c.mu.
func (c *coordinator) cleanupTxns() (txns [][]tiers.Op) {
	for _, id := range c.departed {
		stored, exists := c.state.Assignments[id]
		if _, registered := c.state.Instances[id]; registered || !exists {
			continue
		}
		dir := c.assignmentsPath() + "/" + id
		var ops []tiers.Op
		for shard := range stored {
			ops = append(ops, deleteOp(dir+"/"+strconv.Itoa(shard)))
		}
		txns = slices.AppendSeq(txns, slices.Chunk(append(ops, deleteOp(dir)), txnOps))
		delete(c.state.Assignments, id)
	}
	c.departed = nil
	return txns
}
