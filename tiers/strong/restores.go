package strong

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

var (
	// ErrRestoring says that another restore is under way at this member.
	ErrRestoring = errors.New("another restore is under way at this member")
	// ErrNotRestored says that a restore ended before its last step: the tree was not changed.
	ErrNotRestored = errors.New("nothing was changed")
)

// Restored describes what a restore has done.
type Restored struct {
	Backup BackupInfo
	Zxid   tiers.Zxid // of the tree since then
	Ended  int        // sessions of the tree that it has ended
}

// restores puts the tree of a backup in the place of the cluster's. A member brings one at a time.
type restores struct {
	*engine
	tree   *tree.Tree
	leases *leaseGate

	mu     sync.Mutex
	active *restoreSteps // guarded by mu; the one under way here; nil: none
}

// keeping is a writer that remembers its error.
type errWriter struct {
	w   io.Writer
	err error
}

func (k *errWriter) Write(b []byte) (int, error) {
	n, err := k.w.Write(b)
	k.err = err
	return n, err
}

// restore restores a backup that was checked.
func (rs *restores) restore(
	ctx context.Context, steps *restoreSteps, info BackupInfo, r io.ReadSeeker,
) (Restored, error) {
	_, err := r.Seek(0, io.SeekStart)
	if err == nil {
		_, err = readBackupHeader(r)
	}
	if err != nil {
		return Restored{}, fmt.Errorf("strong: read the backup again: %w", err)
	}
	if level := rs.tree.Level(); info.Level > level {
		return Restored{}, fmt.Errorf(
			"%w: it is of a cluster at level %d, and this one is at level %d, where a member of "+
				"an earlier release could not read it: raise this cluster's level first",
			ErrNotRestored,
			info.Level,
			level,
		)
	}
	rs.log.Warn(
		"restores a backup", "zxid", info.Zxid, "taken", info.Time, "by", info.Member,
		"bytes", info.Bytes,
	)
	s := tree.Stage{ID: steps.id}
	for piece, err := range tree.Pieces(r) {
		s.Data = piece
		if err == nil {
			_, err = rs.step(ctx, steps, &s)
		}
		if err != nil {
			return Restored{}, errors.Join(
				fmt.Errorf("strong: restore a backup: %w", err), rs.abort(steps),
			)
		}
		s.Step++
	}
	s.Data, s.Last = nil, true
	live := rs.tree.Stats().Sessions // Holders may close their sessions when their leases run out.
	done, err := rs.step(ctx, steps, &s)
	if errors.Is(err, tiers.ErrUnknownOutcome) {
		err = errors.Join(err, rs.abort(steps)) // The leader may still be waiting for leases.
	}
	if err != nil {
		return Restored{}, fmt.Errorf("strong: restore a backup: %w", err)
	}
	return Restored{Backup: info, Zxid: done.zxid, Ended: max(live, done.ended)}, nil
}

// step commits a step and waits until this member has applied it: what it says then holds at all.
// An error of the way to the leader is none if the step was taken.
func (rs *restores) step(
	ctx context.Context, steps *restoreSteps, s *tree.Stage,
) (stepResult, error) {
	timeout := 2 * rs.cfg.Patience
	if s.Last {
		lease, _ := rs.leases.longestLease()
		timeout += lease
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	failed := make(chan error, 1)
	x := *s
	x.Data = bytes.Clone(s.Data) // raft may hold on to it for longer than this call
	rs.work.Go(func() {
		if err := rs.sendStep(ctx, &x); err != nil {
			failed <- err
		}
	})
	var why error
	for {
		select {
		case d := <-steps.done:
			switch {
			case d.lost:
				return d, fmt.Errorf("the leader was lost meanwhile: %w: try again", ErrNotRestored)
			case d.step != s.Step:
				continue
			}
			if d.err != nil {
				return d, fmt.Errorf("%w: %w", d.err, ErrNotRestored)
			}
			return d, nil
		case why = <-failed:
			if errors.Is(why, errNoLeader) {
				return stepResult{}, fmt.Errorf("%w: %w", rs.unavailable(), ErrNotRestored)
			}
		case <-ctx.Done():
			why = errors.Join(context.Cause(ctx), why)
			if s.Last {
				return stepResult{}, &tiers.UnknownOutcomeError{Cause: why}
			}
			return stepResult{}, fmt.Errorf("%w: %w", why, ErrNotRestored)
		}
	}
}

// sendStep has the leader commit a step. errNoLeader: the step is in no log.
func (rs *restores) sendStep(ctx context.Context, s *tree.Stage) error {
	e := &tree.Entry{Stage: s}
	leader := rs.epoch().leader
	switch {
	case rs.leaderTerm() != 0:
		return rs.commitStep(ctx, s)
	case leader == "" || leader == rs.cfg.Name:
		return errNoLeader
	}
	_, err := rs.peers.Bulk(leader).Call(ctx, methodStage, tree.AppendEntry(nil, e))
	return err
}

// handle commits a step for another member. Leaders only.
func (rs *restores) handle(ctx context.Context, body []byte) ([]byte, error) {
	e, err := tree.DecodeEntry(body)
	switch {
	case err != nil:
		return nil, err
	case e.Stage == nil:
		return nil, errors.New("malformed step of a restore")
	case rs.raft.State() != raft.Leader:
		return nil, errNoLeader
	}
	return nil, rs.commitStep(ctx, e.Stage)
}

// commitStep commits a step on the leader. The last step waits for the leases that it would end.
func (rs *restores) commitStep(ctx context.Context, s *tree.Stage) error {
	if s.Last {
		return rs.leases.commitRestore(ctx, s)
	}
	return rs.commit(&tree.Entry{Stage: s})
}

// giveUp has the members let go of what was staged, if there is a leader.
func (rs *restores) abort(steps *restoreSteps) error {
	// What was staged last may not be applied yet, so only a beginning is sure to be taken: in its
	// place.
	drop := &tree.Stage{ID: steps.id, Drop: true}
	ctx, cancel := context.WithTimeout(context.Background(), rs.cfg.Patience)
	defer cancel()
	if err := rs.sendStep(ctx, drop); err != nil && !errors.Is(err, errNoLeader) {
		return fmt.Errorf("what was sent of it is dropped at the next election: %w", err)
	}
	return nil
}

// restoreSteps hears of what this member has applied of one restore.
type restoreSteps struct {
	id   [16]byte
	done chan stepResult
}

// stepDone is the outcome of a step.
type stepResult struct {
	step  uint64
	err   error
	lost  bool // what was staged was dropped, at the start of a term
	zxid  tiers.Zxid
	ended int
}

func (rs *restores) begin() (*restoreSteps, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.active != nil {
		return nil, ErrRestoring
	}
	rs.active = &restoreSteps{done: make(chan stepResult, 16)}
	rand.Read(rs.active.id[:])
	return rs.active, nil
}

func (rs *restores) end() {
	rs.mu.Lock()
	rs.active = nil
	rs.mu.Unlock()
}

// tell tells the restore under way here what was applied. It does not block: there are few steps
// under way at once.
func (rs *restores) notifyStep(id *[16]byte, d stepResult) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.active == nil || id != nil && *id != rs.active.id {
		return
	}
	select {
	case rs.active.done <- d:
	default:
	}
}

// apply takes a step of a restore. Called by the goroutine that applies.
func (rs *restores) apply(at int64, s *tree.Stage) {
	live := rs.tree.Stats().Sessions
	err := rs.tree.Stage(at, s)
	d := stepResult{step: s.Step, err: err, zxid: rs.tree.Zxid()}
	if err == nil && s.Last {
		d.ended = live
		rs.log.Warn(
			"the tree is that of a backup now: all sessions that owned anything in it have ended",
			"zxid", d.zxid, "sessions", live,
		)
	}
	rs.notifyStep(&s.ID, d)
}
