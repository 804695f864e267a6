package coord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// BackupInfo tells what is in a backup.
type BackupInfo = strong.BackupInfo

// ErrBackup: a file is not a whole backup that this version can read.
var ErrBackup = strong.ErrBackup

// Backup writes the replicated tree as it is at one moment to w, with everything that was
// acknowledged anywhere before the call; it needs the majority for that. With stale, it writes what
// this member has, without asking anyone. The cluster goes on meanwhile. What is in the eventual
// tier is not in it: its members announce that again by themselves. A backup holds the cluster's
// secret and all digests in ACLs: keep it as private as the data directory. Errors: ErrUnavailable
// without a majority, ctx's, w's.
func (n *Node) Backup(ctx context.Context, w io.Writer, stale bool) (BackupInfo, error) {
	m, err := n.asMember("back up the tree")
	if err != nil {
		return BackupInfo{}, err
	}
	if !stale {
		if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
			return BackupInfo{}, fmt.Errorf("coord: before a backup, learn what is newest: %w", err)
		}
	} else if err := checkLogReplayed(m.strong); err != nil {
		return BackupInfo{}, fmt.Errorf("coord: take a stale backup: %w", err)
	}
	info, err := m.strong.Backup(ctx, w, m.affiliation.ClusterID())
	if err != nil {
		return BackupInfo{}, fmt.Errorf("coord: %w", err)
	}
	return info, nil
}

// checkLogReplayed fails if the member has restarted without a quorum. Raft applies no entry until
// it has one, so the tree lacks everything that was written after the last snapshot.
func checkLogReplayed(t *strong.Tier) error {
	s := t.Status()
	if _, _, registered := t.Number(); registered || s.Applied >= s.LastIndex {
		return nil
	}
	return fmt.Errorf("%w: this member has not applied %d log entries since its restart: restore "+
		"the quorum, or stop the member and copy its data directory", tiers.ErrUnavailable,
		s.LastIndex-s.Applied)
}

// ReadBackup reads a whole backup and checks all of it; it takes as much memory as the tree in it.
// Errors: ErrBackup, r's.
func ReadBackup(r io.Reader) (BackupInfo, error) { return strong.ReadBackup(r) }

// Restored is what a restore has done.
type Restored = strong.Restored

// What can go wrong with a restore, besides ErrBackup and tiers.ErrUnknownOutcome.
var (
	ErrRestoring   = strong.ErrRestoring
	ErrNotRestored = strong.ErrNotRestored
)

// Restore puts the tree of a backup in the place of the cluster's, on all members at one place of
// the commit order; it may be asked of any member. All of r is read first and checked as it comes,
// into a file in the data directory; a damaged one changes nothing. What that does:
//
//   - All sessions that the replicated tree knew, then or now, end. Lock holders learn of that
//     first: Restore waits for leases of up to one minute, and writes may stall meanwhile.
//   - Zxids, and so fencing tokens, versions and sequence numbers go on above what either tree had;
//     watches fire for what differs.
//   - The members, their numbers and the cluster's secret stay.
//
// Errors: ErrBackup, ErrRestoring, ErrNotRestored with the reason; tiers.ErrUnknownOutcome when the
// leader was lost or ctx was canceled at the last step.
func (n *Node) Restore(ctx context.Context, r io.Reader) (_ Restored, err error) {
	m, err := n.asMember("restore a backup")
	if err != nil {
		return Restored{}, err
	}
	f, err := os.CreateTemp(m.cfg.Dir, datadir.SpoolPattern)
	if err != nil {
		return Restored{}, fmt.Errorf("coord: make room for the backup: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	done, err := m.strong.RestoreStream(ctx, r, f)
	if err != nil {
		return Restored{}, fmt.Errorf("coord: %w", err)
	}
	return done, nil
}
