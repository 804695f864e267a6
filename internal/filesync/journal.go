package filesync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// Hidden sidecar files next to a synced file record an unfinished update, so that it can be
// recovered after a restart. Before the file is replaced, a sidecar saves its old content or notes
// that it did not exist. That sidecar stays until the service has reloaded or the update is rolled
// back.
const (
	sidecarInfix  = ".strata-"
	backupSidecar = "old"    // backup of the previous file
	absentSidecar = "none"   // marks that there was no previous file
	reloadSidecar = "reload" // marks that the service may not have loaded the current file
	checkSidecar  = "check"  // the root of a shadowTree, if the temporary directory is unusable
	lockSidecar   = "lock"   // held by the process that uses the other sidecars; see lock

	// These sidecars last as long as the file has staged values; see prestage.go.
	releasesSidecar       = "releases"      // the names of the staged releases, one per line
	preStageSidecar       = "prestage"      // the backupSidecar of the first staged update
	preStageAbsentSidecar = "prestage-none" // the absentSidecar of that update
)

func sidecarPath(file, kind string) string {
	return filepath.Join(filepath.Dir(file), "."+filepath.Base(file)+sidecarInfix+kind)
}

func fileExists(file string) bool {
	_, err := os.Lstat(file)
	return err == nil
}

func removeIfExists(file string) error {
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// createMarker creates an empty file unless it exists. It does not follow a symbolic link.
func createMarker(file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return f.Close()
}

func markReloadPending(files []string) (err error) {
	for _, f := range files {
		err = errors.Join(err, createMarker(sidecarPath(f, reloadSidecar)))
	}
	return err
}

func createBackup(c *change) error {
	if c.from == nil {
		return createMarker(sidecarPath(c.File, absentSidecar))
	}
	attrs, err := readAttributes(c.File)
	if err != nil {
		return err
	}
	// If the backup cannot keep the group, the update is possible only because --owner or --mode
	// asks for other attributes. The backup then gets those too.
	return copyFile(sidecarPath(c.File, backupSidecar), c.File, func(f *os.File) error {
		return attrs.applyOr(f, c.to)
	})
}

// hasBackup reports whether file has the sidecar of an update that restoreBackup can undo.
func hasBackup(file string) bool {
	return fileExists(sidecarPath(file, backupSidecar)) || fileExists(sidecarPath(file, absentSidecar))
}

func removeBackups(files []string) (err error) {
	for _, f := range files {
		err = errors.Join(err, removeIfExists(sidecarPath(f, backupSidecar)),
			removeIfExists(sidecarPath(f, absentSidecar)))
	}
	return err
}

func restoreBackups(files []string) (err error) {
	for _, f := range files {
		if e := restoreBackup(f); e != nil {
			err = errors.Join(err, fmt.Errorf("restore previous version of %s: %w", f, e))
		}
	}
	return err
}

func restoreBackup(file string) error {
	if absent := sidecarPath(file, absentSidecar); fileExists(absent) {
		if err := removeIfExists(file); err != nil {
			return err
		}
		return os.Remove(absent)
	}
	backup := sidecarPath(file, backupSidecar)
	err := atomicfile.IgnoreDirSync(atomicfile.Rename(backup, file))
	if isMountPointError(err) { // a mount point was never replaced, so it needs no restore
		return os.Remove(backup)
	}
	return err
}

// restrictBackup keeps a world-readable backup from undoing a chmod of its file. A backup can last
// as long as a stage, during which its values can become protected.
func restrictBackup(file string) error {
	backup, err := openEntry(sidecarPath(file, backupSidecar))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer backup.Close()
	info, err := backup.Stat()
	if err != nil || info.Mode()&0o004 == 0 {
		return err
	}

	allowed := fs.FileMode(0o600)
	if current, err := os.Stat(file); err == nil {
		allowed = current.Mode()
	}
	return backup.Chmod(info.Mode().Perm() & allowed)
}

// recoverInterrupted rolls back a file update that a crash interrupted. The service may have loaded
// either version, so it is marked as needing a reload.
func (s *Syncer) recoverInterrupted() error {
	var files []string
	for _, f := range s.files {
		if !hasBackup(f.File) {
			continue
		}
		if f.protected && s.cfg.Mode == 0 {
			if err := restrictBackup(f.File); err != nil {
				return updateError(f.File, fmt.Errorf("restrict the mode of the backup: %w", err))
			}
		}
		files = append(files, f.File)
	}
	if err := markReloadPending(files); err != nil {
		return err
	}
	return restoreBackups(files)
}
