package strong

import (
	"context"
	"fmt"
	"io"
)

// RestoreBackup puts the tree of a backup in the place of the cluster's, at one place of the commit
// order of all members: see tree.Stage. It may be asked of any member; without a majority nothing
// is changed. r is read twice: first all of it is checked. All sessions that the tree knows end,
// and all that is counted (zxids, versions, sequence numbers) goes on above what either tree had.
// The last step waits until the leases of sessions that own ephemeral znodes have run out.
// Errors: ErrBackup, ErrRestoring, ErrNotRestored, r's; an UnknownOutcomeError when the leader was
// lost or ctx was canceled at the last step.
func (t *Tier) RestoreBackup(ctx context.Context, r io.ReadSeeker) (Restored, error) {
	steps, err := t.restores.begin()
	if err != nil {
		return Restored{}, err
	}
	defer t.restores.end()
	info, err := ReadBackup(r)
	if err != nil {
		return Restored{}, err
	}
	return t.restores.restore(ctx, steps, info, r)
}

// RestoreStream is RestoreBackup of what can be read only once: it is checked as it comes, and kept
// in spool meanwhile, which is empty.
func (t *Tier) RestoreStream(
	ctx context.Context, r io.Reader, spool io.ReadWriteSeeker,
) (Restored, error) {
	steps, err := t.restores.begin()
	if err != nil {
		return Restored{}, err
	}
	defer t.restores.end()
	kept := &errWriter{w: spool}
	info, err := ReadBackup(io.TeeReader(r, kept))
	switch {
	case kept.err != nil:
		return Restored{}, fmt.Errorf(
			"strong: keep the backup until all of it is checked: %w: %w", kept.err, ErrNotRestored,
		)
	case err != nil:
		return Restored{}, err
	}
	return t.restores.restore(ctx, steps, info, spool)
}
