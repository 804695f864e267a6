package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/tree"
)

// Handover transfers leadership to a reachable voter with a healthy disk. It prefers one that is
// healthy and not about to stop, and then one that is up to date and near. If a transfer fails, it
// tries the next voter. It does nothing if this member is not the leader or is the only voter.
func (t *Tier) Handover(ctx context.Context) error {
	if voters, _ := t.voters(); len(voters) > 0 {
		return t.handOver(ctx, voters)
	}
	return nil
}

// HandoverTo is like Handover but chooses the new leader from the given voters.
func (t *Tier) HandoverTo(ctx context.Context, voters []string) error {
	return t.handOver(ctx, voters)
}

// SetStopping registers a function that reports whether this member is about to stop. While it
// returns true, a leader hands over to this member only if it must, and has no better successor.
// The function is called frequently, and must not block.
func (t *Tier) SetStopping(stopping func() bool) {
	if stopping == nil {
		t.elections.placement.stopping.Store(nil)
		return
	}
	t.elections.placement.stopping.Store(&stopping)
}

// handOver implements HandoverTo.
func (e *engine) handOver(ctx context.Context, voters []string) error {
	term := e.raft.CurrentTerm()
	if e.raft.State() != raft.Leader {
		return nil
	}
	failures, committed := "", e.raft.CommitIndex()
	for _, s := range rankSuccessors(e.pollSuccessors(ctx, voters), committed) {
		err := errors.New(s.reason)
		if s.fitness != unable {
			e.log.Debug("transferring leadership", "to", s.name, "reason", s.reason)
			err = e.transferLeadership(ctx, term, s.name, s.status.LastIndex)
		}
		if err == nil {
			return nil
		} else if ctx.Err() != nil || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return fmt.Errorf("strong: transfer leadership to %s: %w", s.name, err)
		}
		failures += fmt.Sprintf("; %s: %v", s.name, err)
	}
	return fmt.Errorf("strong: cannot transfer leadership: no other healthy voter can take over%s", failures)
}

// transferLeadership makes target, whose log ended at index has, start an election that it can win.
// It returns nil once this member is no longer the leader of term.
//
// It replaces Raft's own transfer, which blocks permanently if replication to the target stalls,
// and then rejects all writes (hashicorp/raft 696).
func (e *engine) transferLeadership(ctx context.Context, term uint64, target string, has uint64) error {
	// Let the target catch up first, so that a lagging target does not delay writes.
	has, err := e.awaitLogIndex(ctx, e.extended(5*e.cfg.Heartbeat), target, has, e.raft.LastIndex())
	if err != nil {
		return err
	}
	resume, ok := e.pauseAppends()
	if !ok {
		return raft.ErrLeadershipTransferInProgress
	}
	defer resume()
	timeout := e.extended(e.cfg.Heartbeat*5/2) + 2*min(e.disk.Activity().Slowest, 2*e.cfg.DiskDeadline)
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	if err = e.flushAppends(ctx); err == nil {
		_, err = e.awaitLogIndex(ctx, timeout, target, has, e.raft.LastIndex())
	}
	if err == nil {
		body := binary.BigEndian.AppendUint64(nil, term)
		_, err = e.peers.Get(target).Call(ctx, methodCampaign, body)
	}
	for {
		changed := e.lead.changed()
		if e.raft.State() != raft.Leader || e.raft.CurrentTerm() != term {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			err = ctxerr.Of(ctx)
		}
	}
}

// flushAppends waits for the entries that Raft may still add to the log, because the target would
// lose its election without them. Unless the leader is idle, it commits an empty entry behind them.
func (e *engine) flushAppends(ctx context.Context) error {
	if at := e.lastAppend.Load(); at == nil || time.Since(*at) > e.cfg.Heartbeat {
		return nil
	}
	b, err := encode(&tree.Entry{At: e.cfg.Clock().UnixMilli()}, 0)
	if err != nil {
		return err
	}
	committed := make(chan error, 1)
	e.work.Go(func() { committed <- e.await(e.raft.Apply(b, e.cfg.Patience)) })
	select {
	case err := <-committed:
		return err
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
}

// awaitLogIndex waits until the named member's log, which ended at index has, reaches index want.
// It returns the last index that the member reported.
func (e *engine) awaitLogIndex(
	ctx context.Context, timeout time.Duration, name string, has, want uint64,
) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for delay := time.Duration(0); has < want; delay = e.cfg.Heartbeat / 20 {
		select {
		case <-ctx.Done():
			return has, fmt.Errorf("its log is %d entries behind", want-has)
		case <-time.After(delay):
		}
		if s, err := e.statusOf(ctx, name); err == nil {
			has = s.LastIndex
		}
	}
	return has, nil
}
