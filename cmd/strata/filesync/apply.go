package filesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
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
	if err := s.install(ctx, changes); err != nil {
		return err
	}
	files := fileNames(changes)
	cause := s.reload(reloadCtx, files)
	if cause == nil {
		return removeBackups(files)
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
	return errors.Join(fmt.Errorf("new files kept: %w", cause), removeBackups(files))
}

// install validates and replaces the files, leaving backups. On error it undoes its replacements.
func (s *Syncer) install(ctx context.Context, changes []*change) (err error) {
	for _, c := range changes {
		if err := c.ensureDir(); err != nil {
			return updateError(c.File, err)
		}
		c.candidate, err = newPendingFile(c.File, c.to, func(w io.Writer) error {
			return c.desired.write(ctx, s.cfg.Tree.Tier(), w, c.File)
		})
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
	}
	return nil
}

// ensureDir creates the file's directory if it is missing, with its last known attributes.
func (f *managedFile) ensureDir() error {
	dir := filepath.Dir(f.File)
	if fileExists(dir) {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil || f.dirAttrs == nil {
		return err
	}
	return errors.Join(os.Chmod(dir, f.dirAttrs.mode), os.Chown(dir, f.dirAttrs.uid, f.dirAttrs.gid))
}
