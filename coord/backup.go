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

// BackupInfo describes the contents of a backup. [Node.Backup] and [ReadBackup] set these fields:
//
//   - Cluster and Member are the names of the cluster and of the member that wrote the backup.
//   - Zxid is the last transaction in the backup.
//   - Time is the start of the backup, by the member's clock.
//   - Bytes is the size of the backup.
//
// The other fields require decoding the backup, so ReadBackup sets them and Node.Backup leaves them
// zero:
//
//   - Level is the cluster's feature level.
//   - Tree counts the Znodes, Ephemerals, Sessions and DataBytes.
//   - LastEntry is the leader's timestamp of the last change, or zero if there is none.
type BackupInfo = strong.BackupInfo

// ErrBackup indicates that a backup is truncated, corrupt, or in a format that this release cannot
// read.
var ErrBackup = strong.ErrBackup

// Backup writes a point-in-time copy of the replicated tree to w, while the cluster continues to
// serve requests. The backup contains every write that any member acknowledged before the call,
// which requires a quorum. If stale is true, Backup instead writes this member's local state
// without contacting other members. An instance with Role Auto that has no vote streams the backup
// from a voter.
//
// Of the eventual routes, a backup includes only the persistent znodes that an ACL protects, because
// owners register the rest again. It contains the cluster's secret and the password digests in
// ACLs, so protect it like the data directory.
//
// Backup returns [tiers.ErrUnavailable] if there is no quorum, or the error of ctx or w.
func (n *Node) Backup(ctx context.Context, w io.Writer, stale bool) (BackupInfo, error) {
	if n.forwards() {
		r, err := n.forward(ctx, forwardRequest{Op: forwardBackup, Stale: stale},
			func(ctx context.Context, v *voterConn) error { return v.download(ctx, w) })
		r.Backup.Time = r.Backup.Time.UTC()
		return r.Backup, err
	}
	m, err := n.asMember(ctx, "back up the tree")
	if err != nil {
		return BackupInfo{}, err
	}
	if !stale {
		if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
			return BackupInfo{}, fmt.Errorf("coord: catch up with the leader before the backup: %w", err)
		}
	} else if err := checkLogReplayed(m.strong); err != nil {
		return BackupInfo{}, fmt.Errorf("coord: take a stale backup: %w", err)
	}
	if !stale && !m.eventual.Complete() {
		if err := m.ready(ctx); err != nil {
			return BackupInfo{}, err
		}
	}
	acls, err := m.saveEventualACLs()
	if err != nil {
		return BackupInfo{}, fmt.Errorf("coord: back up the ACLs of eventual routes: %w", err)
	}
	info, err := strong.BackupWith(ctx, m.strong, w, m.clusterName(), acls)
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
	return fmt.Errorf("%w: this member has not applied %d log entries since its restart: restore the quorum, or stop the member and copy its data directory", tiers.ErrUnavailable,
		s.LastIndex-s.Applied)
}

// ReadBackup reads and verifies an entire backup, and describes its contents. It needs enough
// memory to hold the backed-up tree. It returns [ErrBackup] for an invalid backup, or the error of
// r.
func ReadBackup(r io.Reader) (BackupInfo, error) { return strong.ReadBackup(r) }

// Restored describes the result of replacing the cluster's data with a backup; see [Node.Restore].
type Restored = strong.Restored

// Errors of [Node.Restore]. ErrRestoring indicates that another restore is in progress, and
// ErrNotRestored that the restore failed and left the tree unchanged.
var (
	ErrRestoring   = strong.ErrRestoring
	ErrNotRestored = strong.ErrNotRestored
)

// Restore replaces the cluster's replicated tree with the backup read from r. It may be called on
// any member, and all members switch at the same position in the commit order. The backup is first
// verified and copied to a temporary file in the data directory, so a corrupt backup changes
// nothing. A restore has these effects:
//
//   - Sessions that have owned an ephemeral znode or written after a reconnect end. So that lock
//     holders stop first, Restore waits up to one minute for their leases to expire. Writes may
//     stall during the wait.
//   - Zxids, and therefore fencing tokens, as well as versions and sequence numbers, continue above
//     the highest values in either tree. Watches fire for the znodes that differ.
//   - The membership, the member numbers and the cluster's secret do not change.
//   - On eventual routes, the znodes in the backup get their ACLs back, and are created if they are
//     missing. Nothing else changes there.
//
// Restore returns [ErrBackup], [ErrRestoring], or [ErrNotRestored] with the cause. It returns
// [tiers.ErrUnknownOutcome] if the leader failed or ctx was canceled during the final step.
func (n *Node) Restore(ctx context.Context, r io.Reader) (_ Restored, err error) {
	if n.forwards() {
		result, err := n.forward(ctx, forwardRequest{Op: forwardRestore},
			func(ctx context.Context, v *voterConn) error { return v.upload(ctx, r) })
		return result.Restored, err
	}
	m, err := n.asMember(ctx, "restore a backup")
	if err != nil {
		return Restored{}, err
	}
	f, err := os.CreateTemp(m.cfg.Dir, datadir.SpoolPattern)
	if err != nil {
		return Restored{}, fmt.Errorf("coord: create a temporary file for the restore: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	done, err := m.strong.RestoreStream(ctx, r, f)
	if err != nil {
		return Restored{}, fmt.Errorf("coord: %w", err)
	}
	// The tree has been replaced, so finish even if the caller has stopped waiting.
	if err := m.restoreEventualACLs(m.running, strong.BackupAttachment(&done.Backup)); err != nil {
		return done, fmt.Errorf("coord: the tree was restored, but not the ACLs of eventual routes: %w: restore again", err)
	}
	return done, nil
}
