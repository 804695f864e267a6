package filesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

var errMountPoint = errors.New("the file is a mount point and cannot be replaced atomically: bind-mount its directory instead")

// apply validates and installs the changed files, and reloads the service that reads them. If the
// reload fails, it restores the previous files and reloads again. If that fails too and none of the
// files existed before, it keeps the new ones, unless hasFallback indicates that the caller has
// other content to try.
func (s *Syncer) apply(ctx context.Context, changes []*change, hasFallback bool) error {
	if len(changes) == 0 {
		return nil
	}
	reloadCtx, cancel := withGrace(ctx, s.grace)
	defer cancel()
	files := fileNames(changes)
	if err := beginStage(changes); err != nil {
		return err
	}
	if err := s.install(ctx, changes); err != nil {
		return err
	}
	cause := s.reload(reloadCtx, files)
	if cause == nil {
		return finishUpdate(changes)
	}
	// Continue the rollback even if the marker files that request another reload cannot be written,
	// for example because the disk is full.
	cause = errors.Join(cause, markReloadPending(files))
	if err := restoreBackups(files); err != nil {
		return errors.Join(cause, err)
	}
	err := s.reload(reloadCtx, files)
	if err == nil {
		return fmt.Errorf("previous files restored: %w", cause)
	}
	if hasFallback || slices.ContainsFunc(changes, func(c *change) bool { return c.from != nil }) {
		return fmt.Errorf("previous files restored: %w; they also failed: %w", cause, err)
	}
	// There were no previous files, and the service fails without the new ones too. It may be
	// unable to start until they exist, so install them and leave the reload pending.
	if err := s.install(ctx, changes); err != nil {
		return errors.Join(cause, err)
	}
	return errors.Join(fmt.Errorf("new files kept: %w", cause), finishUpdate(changes))
}

// install validates and replaces the files, leaving backups. On error it undoes its replacements.
func (s *Syncer) install(ctx context.Context, changes []*change) (err error) {
	for _, c := range changes {
		if err := c.ensureDir(); err != nil {
			return updateError(c.File, err)
		}
		c.candidate, err = s.createCandidate(ctx, c)
		if err != nil {
			return updateError(c.File, err)
		}
		defer c.candidate.discard()
	}
	if err := s.validate(ctx, changes); err != nil {
		return err
	}
	files := fileNames(changes)
	for _, c := range changes {
		if err := createBackup(c); err != nil {
			return errors.Join(updateError(c.File, err), removeBackups(files))
		}
	}
	for i, c := range changes {
		if err := c.candidate.install(); err != nil {
			if isMountPointError(err) {
				err = errMountPoint
			}
			return errors.Join(updateError(c.File, err), restoreBackups(files[:i]),
				removeBackups(files[i:]))
		}
		s.warnIfOwnerChanged(c)
	}
	return nil
}

// createCandidate writes the new version of a file. An owner or group from Config.Owner is
// mandatory, unlike one that is copied from the previous version.
func (s *Syncer) createCandidate(ctx context.Context, c *change) (*pendingFile, error) {
	write := func(w io.Writer) error { return c.desired.write(ctx, s.cfg.Tree.Tier(), w, c.File) }
	return newPendingFile(c.File, write, func(f *os.File) error {
		if err := s.owner.chown(f); err != nil {
			return err
		}
		return c.to.applyTo(f)
	})
}

// warnIfOwnerChanged logs a warning if an installed file could not keep its owner.
func (s *Syncer) warnIfOwnerChanged(c *change) {
	info, err := os.Stat(c.File)
	if err != nil || c.to.uid < 0 {
		return
	}
	if uid := ownershipOf(info).uid; uid != c.to.uid {
		s.cfg.Logger.Warn("file sync cannot keep the file's owner, so the file now belongs to this user: check that its service can still read it",
			"file", c.File, "previous_uid", c.to.uid, "uid", uid)
	}
}
