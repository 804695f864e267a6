package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Handover transfers leadership to the reachable voter with a healthy disk and the longest log. It
// does nothing if this member is not the leader or is the only voter. It fails if no other voter is
// caught up, the transfer fails or ctx is canceled.
func (t *Tier) Handover(ctx context.Context) error {
	voters, _ := t.voters()
	if len(voters) == 0 {
		return nil
	}
	return t.HandoverTo(ctx, voters)
}

// HandoverTo is like Handover but chooses the new leader from the given voters.
func (t *Tier) HandoverTo(ctx context.Context, voters []string) error {
	term := t.raft.CurrentTerm()
	if t.raft.State() != raft.Leader {
		return nil
	}
	var best string
	var bestIndex uint64
	for _, v := range voters {
		callCtx, cancel := context.WithTimeout(ctx, t.extended(5*t.cfg.Heartbeat))
		s, err := t.members.statusOf(callCtx, v)
		cancel()
		if err == nil && s.Disk == "" && (best == "" || s.LastIndex > bestIndex) {
			best, bestIndex = v, s.LastIndex
		}
	}
	if best == "" {
		return errors.New("strong: cannot transfer leadership: no other healthy voter is reachable")
	}
	if err := t.transferLeadership(ctx, term, best, bestIndex); err != nil {
		return fmt.Errorf("strong: transfer leadership to %s: %w", best, err)
	}
	return nil
}

// transferLeadership makes target, whose log ended at index has, start an election that it can win.
// It returns nil once this member is no longer the leader of term.
//
// It replaces Raft's own transfer, which blocks permanently if replication to the target stalls,
// and then rejects all writes (hashicorp/raft 696).
func (t *Tier) transferLeadership(ctx context.Context, term uint64, target string, has uint64) error {
	// Let the target catch up first, so that a lagging target does not delay writes.
	has, err := t.awaitLogIndex(ctx, t.extended(5*t.cfg.Heartbeat), target, has, t.raft.LastIndex())
	if err != nil {
		return err
	}
	resume, ok := t.pauseAppends()
	if !ok {
		return raft.ErrLeadershipTransferInProgress
	}
	defer resume()
	timeout := t.extended(t.cfg.Heartbeat*5/2) + 2*min(t.disk.Activity().Slowest, 2*t.cfg.DiskDeadline)
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	if err = t.flushAppends(ctx); err == nil {
		_, err = t.awaitLogIndex(ctx, timeout, target, has, t.raft.LastIndex())
	}
	if err == nil {
		body := binary.BigEndian.AppendUint64(nil, term)
		_, err = t.peers.Get(target).Call(ctx, methodCampaign, body)
	}
	for {
		changed := t.lead.changed()
		if t.raft.State() != raft.Leader || t.raft.CurrentTerm() != term {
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
func (t *Tier) flushAppends(ctx context.Context) error {
	if at := t.lastAppend.Load(); at == nil || time.Since(*at) > t.cfg.Heartbeat {
		return nil
	}
	b, err := encode(&tree.Entry{At: t.cfg.Clock().UnixMilli()}, 0)
	if err != nil {
		return err
	}
	committed := make(chan error, 1)
	t.work.Go(func() { committed <- t.await(t.raft.Apply(b, t.cfg.Patience)) })
	select {
	case err := <-committed:
		return err
	case <-ctx.Done():
		return ctxerr.Of(ctx)
	}
}

// awaitLogIndex waits until the named member's log, which ended at index has, reaches index want.
// It returns the last index that the member reported.
func (t *Tier) awaitLogIndex(
	ctx context.Context, timeout time.Duration, name string, has, want uint64,
) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for delay := time.Duration(0); has < want; delay = t.cfg.Heartbeat / 20 {
		select {
		case <-ctx.Done():
			return has, fmt.Errorf("its log is %d entries behind", want-has)
		case <-time.After(delay):
		}
		if s, err := t.members.statusOf(ctx, name); err == nil {
			has = s.LastIndex
		}
	}
	return has, nil
}
