package strong

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

// Backup writes a point-in-time backup of the replicated tree to w without blocking writes. cluster
// is the cluster name to record in the backup's header. The attachment is stored there too, and is
// opaque to the tier. Members use it for the znodes of other tiers.
//
// If the member is writing a Raft snapshot, Backup waits for it to finish. If a Raft snapshot
// becomes due during the backup, the rest of the backup is buffered in a temporary file, so that a
// slow w delays the snapshot only briefly. Backup fails if ctx is canceled or w returns an error.
// It fails with [tiers.ErrNoSpace] if the disk has no space for that file, and the log is about to
// take the space that the snapshot needs.
func (t *Tier) Backup(
	ctx context.Context, w io.Writer, cluster string, attachment []byte,
) (_ BackupInfo, err error) {
	if err := t.diverged(); err != nil {
		return BackupInfo{}, fmt.Errorf("strong: take a backup: %w", err)
	}

	s, err := t.snapshotter.snapshotWhenFree(ctx)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("strong: take a backup: %w", err)
	}

	s.OmitChanges()
	info := BackupInfo{
		Cluster: cluster, Member: t.cfg.Name, Zxid: s.Zxid(), Time: t.cfg.Clock().UTC(),
	}
	header, err := encodeBackupHeader(&info, attachment)
	if err != nil {
		s.Release()
		return BackupInfo{}, fmt.Errorf("strong: encode backup header: %w", err)
	}

	kept := &spool{s: t.snapshotter, w: w}
	defer func() { err = errors.Join(err, kept.end()) }()
	out := &backupWriter{ctx, kept, checksumWriter{sum: sha256.New()}}
	err = t.snapshotter.backup.stream(header, s, out)
	if err == nil {
		_, err = out.Write(out.sum.Sum(nil))
	}
	if err == nil {
		err = kept.flush(ctx)
	}
	if err != nil {
		return BackupInfo{}, fmt.Errorf("strong: write a backup: %w", err)
	}
	info.Bytes = out.n
	return info, nil
}

// backupWriter forwards writes to w and computes their size and checksum. It fails once ctx is
// canceled.
type backupWriter struct {
	ctx context.Context
	w   io.Writer
	checksumWriter
}

func (b *backupWriter) Write(p []byte) (int, error) {
	if b.ctx.Err() != nil {
		return 0, context.Cause(b.ctx)
	}
	n, err := b.w.Write(p)
	if _, sumErr := b.checksumWriter.Write(p[:n]); err == nil {
		err = sumErr
	}
	return n, err
}
