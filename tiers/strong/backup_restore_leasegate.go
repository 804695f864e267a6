package strong

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
)

// maxNamedHolders limits the number of sessions that a log message or an error names.
const maxNamedHolders = 20

// A restore waits for the lock holders whose session timeout is at most one of these limits.
const (
	waitForAll  time.Duration = math.MaxInt64
	waitForNone time.Duration = 0
)

// leaseGate lets a backup restore end sessions without taking a lock from a client that still
// believes it holds it (ADR 13). A client believes that during its lease: the period for which a
// quorum has confirmed its session.
//
// A lease starts or grows in three ways: by a heartbeat that the leader acknowledges, by an entry
// that opens or moves a session, and by an ephemeral create. While the gate is closed, the leader
// permits none of them, so every lease runs out within its session's timeout. The gate is not
// replicated: a later leader can only renew leases after the start of its term, which aborts the
// restore.
type leaseGate struct {
	engine *engine
	tree   *tree.Tree
	times  *sessionTimes
	// turn is a lock, implemented as a channel of capacity 1. It is held while a backup restore
	// waits for sessions to time out, and while an entry that opens or moves a session or creates
	// an ephemeral znode is proposed.
	turn chan struct{}
	// latest identifies the last restore that has begun in the log. It has replaced earlier ones.
	latest atomic.Pointer[[16]byte]
}

// admit delays a log entry that opens a session or creates an ephemeral znode while a backup
// restore is waiting for sessions to time out. Unless it fails, the caller must call release after
// proposing x.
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
		return nil, ctxerr.Of(ctx)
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

// commitRestore stops renewing sessions, waits until no client can still believe that it holds a
// lock, and then commits the last step of a backup restore. It ignores sessions whose timeout
// exceeds limit. It must be called on the leader.
func (g *leaseGate) commitRestore(ctx context.Context, last *tree.Stage, limit time.Duration) error {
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
	if err := g.awaitLeases(ctx, term, last.ID, limit); err != nil {
		if e.leaderTerm() == term && g.isStaged(last.ID) {
			// The member that started the restore may be down, and unable to abort it.
			err = errors.Join(err, e.commit(discardEntry(last.ID)))
		}
		return err
	}
	err = e.commit(&tree.Entry{Stage: last})
	// After an error, the final step of the restore may still be committed. Keep refusing session
	// renewals until its outcome is decided, which is when a later entry commits or the term ends.
	for undecided := err != nil; undecided && e.leaderTerm() == term; {
		_ = retry.Sleep(context.WithoutCancel(ctx), e.cfg.Heartbeat) // cannot fail
		undecided = e.commit(&tree.Entry{}) != nil
	}
	return err
}

// isStaged reports whether the given restore has been neither aborted nor replaced by another.
func (g *leaseGate) isStaged(id [16]byte) bool {
	latest := g.latest.Load()
	return g.tree.Staging() && (latest == nil || *latest == id)
}

// awaitLeases waits until every session that owns ephemeral znodes has given them up or gone a full
// timeout without renewal. It ignores sessions whose timeout exceeds limit. It returns early if the
// restore with the given ID can no longer be committed.
func (g *leaseGate) awaitLeases(
	ctx context.Context, term uint64, id [16]byte, limit time.Duration,
) error {
	e, closed := g.engine, time.Now()
	// Commit an empty entry as a barrier. Once it is applied, the tree contains every session and
	// ephemeral znode that was proposed before the restore blocked new ones.
	if err := e.commit(&tree.Entry{}); err != nil {
		return fmt.Errorf("wait for pending writes before restoring a backup: %w", err)
	}
	if skipped := g.holders(limit, waitForAll); len(skipped) > 0 {
		e.log.Warn("the restore does not wait for these lock holders, which may keep using their locks",
			"sessions", describeHolders(skipped))
	}
	if awaited := g.holders(0, limit); len(awaited) > 0 {
		e.log.Warn("the restore is waiting until sessions that own ephemeral znodes know they have expired",
			"max_wait", awaited[0].Timeout, "sessions", describeHolders(awaited))
	}
	tick := time.NewTicker(e.cfg.TouchInterval)
	defer tick.Stop()
	for e.leaderTerm() == term {
		if !g.isStaged(id) || time.Since(closed) >= g.longestLease(limit) {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctxerr.Of(ctx)
		}
	}
	return errNoLeader
}

// longestLease returns the longest timeout, up to limit, of a session that owns ephemeral znodes.
func (g *leaseGate) longestLease(limit time.Duration) (longest time.Duration) {
	for s := range g.tree.EachSession {
		if s.Ephemerals > 0 && s.Timeout <= limit {
			longest = max(longest, s.Timeout)
		}
	}
	return longest
}

// holders returns the sessions that own ephemeral znodes and have a timeout in (above, limit],
// longest first.
func (g *leaseGate) holders(above, limit time.Duration) (all []tree.SessionInfo) {
	for s := range g.tree.EachSession {
		if s.Ephemerals > 0 && s.Timeout > above && s.Timeout <= limit {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b tree.SessionInfo) int {
		return cmp.Or(cmp.Compare(b.Timeout, a.Timeout), cmp.Compare(a.ID, b.ID))
	})
	return all
}

func describeHolders(holders []tree.SessionInfo) string {
	var names []string
	for _, s := range holders[:min(len(holders), maxNamedHolders)] {
		names = append(names, fmt.Sprintf("%v (timeout %v)", s.ID, s.Timeout))
	}
	if more := len(holders) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}
