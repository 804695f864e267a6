package coord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// BackupInfo describes the contents of a backup. [Node.Backup] and [ReadBackup] set these fields:
//
//   - Cluster and Member are the names of the cluster and of the member that wrote the backup.
//   - Zxid is the last transaction in the backup.
//   - Time is the start of the backup, by the member's clock.
//   - Bytes is the size of the backup.
//   - EventualZnodes is the number of znodes from eventual routes.
//   - Omitted describes the persistent data that the backup lacks, and is usually empty. In a
//     [Restored], it also describes the data that could not be restored.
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

// ErrBackupIncomplete indicates that the znodes of eventual routes exceed 700 MiB, so that a backup
// has only those that an ACL protects. The backup is valid, and worth keeping for its other data.
var ErrBackupIncomplete = errors.New("the backup is incomplete")

// Backup writes a point-in-time copy of the replicated tree to w, while the cluster continues to
// serve requests. The backup contains every write that any member acknowledged before the call,
// which requires a quorum. If stale is true, Backup instead writes this member's local state
// without contacting other members. An instance with Role Auto that has no vote streams the backup
// from a voter.
//
// The backup also has the persistent znodes of eventual routes, as this member knows them. It
// contains the cluster's secret and the password digests in ACLs, so protect it like the data
// directory.
//
// Backup returns strata.ErrUnavailable if there is no quorum or a prefix changes its tier
// meanwhile, or the error of ctx or w. It returns [ErrBackupIncomplete] together with the
// BackupInfo, after it has written the backup.
func (n *Node) Backup(ctx context.Context, w io.Writer, stale bool) (BackupInfo, error) {
	info, err := n.writeBackup(ctx, w, stale)
	if err == nil && strings.Contains(info.Omitted, backupscan.OverLimit) {
		err = fmt.Errorf("coord: %w: it omits %s", ErrBackupIncomplete, info.Omitted)
	}
	return info, err
}

// writeBackup is like Backup, but an incomplete backup is not an error.
func (n *Node) writeBackup(ctx context.Context, w io.Writer, stale bool) (BackupInfo, error) {
	if n.forwards() {
		r, err := n.forward(ctx, forwardRequest{Op: forwardBackup, Stale: stale},
			func(ctx context.Context, v *voterConn) error { return v.download(ctx, w) })
		r.Backup.Time = r.Backup.Time.UTC()
		return r.Backup, err
	}
	m, err := asMember(ctx, n, "back up the tree")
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
	routes := m.agreement.Current().Routes
	saved := m.collectEventual(routes)
	attachment, err := saved.encode()
	if err != nil {
		return BackupInfo{}, fmt.Errorf("coord: back up the znodes of eventual routes: %w", err)
	}
	info, err := m.strong.Backup(ctx, w, m.clusterName(), attachment)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("coord: %w", err)
	}
	// The tiers are read at different times, so znodes that moved in between could be in neither.
	if !routing.SameTrees(routes, m.agreement.Current().Routes) {
		return BackupInfo{}, fmt.Errorf("coord: %w: the routes changed during the backup: take it again",
			tiers.ErrUnavailable)
	}
	saved.describe(&info)
	return info, nil
}

// checkLogReplayed fails if the member has restarted without a quorum, and cannot tell whether its
// last log entries are committed. They may hold acknowledged writes, which the tree then lacks.
func checkLogReplayed(t *strong.Tier) error {
	s := t.Status()
	if _, caughtUp := t.CaughtUp(); caughtUp || s.Applied >= s.LastIndex {
		return nil
	}
	return fmt.Errorf("%w: this member has not applied %d log entries since its restart: restore the quorum, or stop the member and copy its data directory", tiers.ErrUnavailable,
		s.LastIndex-s.Applied)
}

// ReadBackup reads and verifies an entire backup, and describes its contents. It needs enough
// memory to hold the backed-up tree. It returns [ErrBackup] for an invalid backup, or the error of
// r.
func ReadBackup(r io.Reader) (BackupInfo, error) {
	info, err := strong.ReadBackup(r)
	if err == nil {
		err = describeAttachment(&info)
	}
	return info, err
}

// describeAttachment verifies the attachment of a backup that was read, and completes info.
func describeAttachment(info *BackupInfo) error {
	saved, err := decodeEventualBackup(strong.BackupAttachment(info))
	if err == nil {
		saved.describe(info)
	}
	return err
}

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
//   - Sessions that own an ephemeral znode on a strong or readonly route end. So that lock holders
//     stop first, Restore waits for the longest timeout of [Node.LockHolders], and the leader logs
//     those sessions. Writes may stall during the wait, which [Node.RestoreNow] skips.
//   - Zxids, and therefore fencing tokens, as well as versions and sequence numbers, continue above
//     the highest values in either tree. Watches fire for the znodes that differ.
//   - The membership, the member numbers and the cluster's secret do not change.
//   - The backup's znodes of eventual routes are then created or overwritten, which is not atomic.
//     Ephemeral znodes and newer znodes remain on those routes. Open ones derive their ACL from a
//     parent that the restore protects.
//
// Restore returns [ErrBackup], [ErrRestoring], or [ErrNotRestored] with the cause. It returns
// strata.ErrUnknownOutcome if the leader failed or ctx was canceled during the final step.
func (n *Node) Restore(ctx context.Context, r io.Reader) (Restored, error) {
	return n.restore(ctx, r, false)
}

// restore implements Restore and, if now is set, RestoreNow.
func (n *Node) restore(ctx context.Context, r io.Reader, now bool) (_ Restored, err error) {
	defer n.catchUpAgent(ctx, &err)
	if n.forwards() {
		q := forwardRequest{Op: forwardRestore, Force: now}
		result, err := n.forward(ctx, q,
			func(ctx context.Context, v *voterConn) error { return v.upload(ctx, r) })
		return result.Restored, err
	}
	m, err := asMember(ctx, n, "restore a backup")
	if err != nil {
		return Restored{}, err
	}
	f, err := os.CreateTemp(m.cfg.Dir, datadir.SpoolPattern)
	if err != nil {
		return Restored{}, fmt.Errorf("coord: create a temporary file for the restore: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	var saved *eventualBackup
	inherited := m.inheritance.enabled()
	done, err := m.strong.Restore(ctx, r, f, now, func(attachment []byte) (err error) {
		if saved, err = decodeEventualBackup(attachment); err != nil {
			return err
		}
		if err := checkReversibleBackup(m.agreement.Migration(), f, saved); err != nil {
			return err
		}
		return m.eventual.Importer().CheckRestore(saved.znodes)
	})
	if err != nil {
		return Restored{}, fmt.Errorf("coord: %w", err)
	}
	// The tree has been replaced, so finish even if the caller has stopped waiting.
	if inherited {
		if err := aclinherit.Set(m.running, tiers.As(m.strong, identity.Super()), true); err != nil {
			return done, fmt.Errorf("coord: the tree was restored, but ACL inheritance may be off: %w: run \"strata acl inherit on\", and restore again", err)
		}
	}
	if err := m.restoreAttachment(m.running, saved); err != nil {
		return done, fmt.Errorf("coord: the tree was restored, but not all znodes of eventual routes: %w: restore again", err)
	}
	saved.describe(&done.Backup)
	return done, nil
}

// RestoreNow is like [Node.Restore], but does not wait for lock holders. Until its session timeout
// has passed, a holder may keep using a lock that another client has acquired. RestoreNow replaces
// a restore that is still waiting.
func (n *Node) RestoreNow(ctx context.Context, r io.Reader) (Restored, error) {
	return n.restore(ctx, r, true)
}

// LockHolders returns the timeout of each session that [Node.Restore] would wait for: the owners of
// ephemeral znodes on strong and readonly routes. It requires a quorum, and fails on an agent.
func (n *Node) LockHolders(ctx context.Context) (map[tiers.SessionID]time.Duration, error) {
	if n.forwards() {
		r, err := n.forward(ctx, forwardRequest{Op: forwardLockHolders}, nil)
		return r.Holders, err
	}
	m, err := asMember(ctx, n, "list the lock holders")
	if err != nil {
		return nil, err
	}
	if err := tiers.Sync(ctx, m.strong, "/"); err != nil {
		return nil, fmt.Errorf("coord: list the lock holders: %w", err)
	}
	holders := make(map[tiers.SessionID]time.Duration)
	m.strong.EachSession(func(s strong.Session, _ time.Time) {
		if s.Ephemerals > 0 {
			holders[s.ID] = s.Timeout
		}
	})
	return holders, nil
}
