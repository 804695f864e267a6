package strong

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// maxLeaseWait is the longest session timeout that a restore waits for. Writes can stall during the
// wait, so one session with a timeout of hours must not be able to block the cluster.
const maxLeaseWait = time.Minute

// leaseGate lets the leader end all sessions without cutting a lease short (ADR 35).
//
// A lease starts or grows in three ways: by a heartbeat that the leader acknowledges, by an entry
// that opens or moves a session, and by an ephemeral create. While the gate is closed, the leader
// permits none of them, so every lease is over one session timeout later. The gate is not
// replicated: a later leader can only renew leases after the start of its term, which drops the
// staged restore.
type leaseGate struct {
	engine *engine
	tree   *tree.Tree
	times  *sessionTimes
	// turn is a lock, implemented as a channel of capacity 1. It is held while the gate is closed,
	// and while an entry that grants a lease is proposed.
	turn chan struct{}
}

// admit blocks while the gate is closed, if x can grant a lease. Unless it fails, the caller must
// call release after proposing x.
func (g *leaseGate) admit(ctx context.Context, x *tree.Entry) (release func(), err error) {
	if !grantsLease(x) {
		return func() {}, nil
	}
	return g.acquire(ctx)
}

func (g *leaseGate) acquire(ctx context.Context) (release func(), err error) {
	select {
	case g.turn <- struct{}{}:
		return func() { <-g.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func grantsLease(x *tree.Entry) bool {
	grants := func(op tiers.Op) bool {
		return op.Kind == tiers.OpOpenSession || op.Kind == tiers.OpCreate && op.Mode.IsEphemeral()
	}
	for _, b := range x.Batches {
		for i := range b.Txns {
			if slices.ContainsFunc(b.Txns[i].Ops, grants) {
				return true
			}
		}
	}
	return false
}

// commitRestore commits the last step of a restore once no lease is left. It must be called on the
// leader.
func (g *leaseGate) commitRestore(ctx context.Context, last *tree.Stage) error {
	e := g.engine
	release, err := g.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	term := e.leaderTerm()
	if term == 0 {
		return errNoLeader
	}
	g.times.suspendRenewals(true)
	defer g.times.suspendRenewals(false)
	if err := g.awaitLeases(ctx, term); err != nil {
		if e.leaderTerm() == term {
			// The requesting member may be down, and a staged restore prevents snapshots.
			drop := &tree.Stage{ID: last.ID, Drop: true}
			err = errors.Join(err, e.commit(&tree.Entry{Stage: drop}))
		}
		return err
	}
	err = e.commit(&tree.Entry{Stage: last})
	// After an error the step may still take effect. The gate stays closed until a later entry or
	// the end of the term has decided that.
	for undecided := err != nil; undecided && e.leaderTerm() == term; {
		_ = retry.Sleep(context.WithoutCancel(ctx), e.cfg.Heartbeat) // cannot fail
		undecided = e.commit(&tree.Entry{}) != nil
	}
	return err
}

// awaitLeases waits until every lease granted before the call is over or was given up. It returns
// early if the staged restore was dropped, because the last step then has no effect.
func (g *leaseGate) awaitLeases(ctx context.Context, term uint64) error {
	e, closed := g.engine, time.Now()
	// Commit an empty entry as a barrier. Once it is applied, the tree contains every session and
	// ephemeral znode that passed the gate before it closed.
	if err := e.commit(&tree.Entry{}); err != nil {
		return fmt.Errorf("wait for pending writes: %w", err)
	}
	wait, skipped := g.longestLease()
	if skipped > 0 {
		e.log.Warn("the restore will not wait for lock holders whose session timeout is too long",
			"sessions", skipped, "limit", maxLeaseWait)
	}
	if wait > 0 {
		e.log.Warn("the restore is waiting until sessions that own ephemeral znodes know they "+
			"have expired",
			"max_wait", wait)
	}
	tick := time.NewTicker(e.cfg.TouchInterval)
	defer tick.Stop()
	for e.leaderTerm() == term {
		if wait, _ := g.longestLease(); !g.tree.Staging() || time.Since(closed) >= wait {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return errNoLeader
}

// longestLease returns the longest timeout, up to maxLeaseWait, of a session that owns ephemeral
// znodes, and the number of such sessions above that limit.
func (g *leaseGate) longestLease() (longest time.Duration, skipped int) {
	g.tree.EachSession(func(s tree.SessionInfo) bool {
		switch {
		case s.Ephemerals == 0:
		case s.Timeout > maxLeaseWait:
			skipped++
		default:
			longest = max(longest, s.Timeout)
		}
		return true
	})
	return longest, skipped
}
