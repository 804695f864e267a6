package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// ErrNotReplaced reports that the destination of a backup exists and must be kept.
var ErrNotReplaced = errors.New("refusing to replace")

// BackupFile is the destination of a backup. By default, it replaces only an earlier backup of the
// same cluster.
type BackupFile struct {
	Path      string
	Overwrite bool // replace any regular file
	NoClobber bool // replace nothing

	// Inspect sets these fields to describe the file that is already at Path. Both are nil if there
	// is none, or if Overwrite is set.
	existing fs.FileInfo
	previous *coord.BackupInfo
}

// Inspect returns an error if the destination exists and must not be replaced by any backup. Call
// it before the download starts: verifying a large existing file takes time, and a member
// disconnects a download that stalls.
func (b *BackupFile) Inspect() error {
	if target, err := filepath.EvalSymlinks(b.Path); err == nil {
		b.Path = target // Replace the file that is inspected, not a link to it.
	}
	stat, err := os.Lstat(b.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("write backup: %w", err)
	case !stat.Mode().IsRegular():
		return fmt.Errorf("%w %s: not a regular file; specify a file name, or - for stdout",
			ErrNotReplaced, b.Path)
	case b.NoClobber:
		return fmt.Errorf("%w %s: the file exists and --no-clobber is set; choose another name",
			ErrNotReplaced, b.Path)
	case b.Overwrite:
		return nil
	}
	f, err := os.Open(b.Path)
	if err != nil {
		return b.refuse(err.Error())
	}
	defer f.Close()
	previous, err := coord.ReadBackup(f)
	if err != nil {
		return b.refuse("the existing file is not a valid Strata backup")
	}
	b.existing, b.previous = stat, &previous
	return nil
}

func (b *BackupFile) refuse(reason string) error {
	return fmt.Errorf("%w %s: %s; choose another name, or use --overwrite",
		ErrNotReplaced, b.Path, reason)
}

// Save verifies the backup in r and stores it atomically, with mode 0600.
func (b *BackupFile) Save(r io.Reader) (info coord.BackupInfo, err error) {
	err = fileowner.Adopt(b.Path, func() (err error) {
		info, err = writeVerified(b.Path, r, b.commit)
		return err
	})
	return info, err
}

// partialPattern follows the destination's name in the name of a temporary file.
const partialPattern = ".*.partial"

// writeVerified copies the backup in r to a temporary file next to path. If the backup is valid, it
// calls commit to move that file into place.
func writeVerified(
	path string, r io.Reader, commit func(temp string, info *coord.BackupInfo) error,
) (coord.BackupInfo, error) {
	f, err := atomicfile.Create(path, filepath.Base(path)+partialPattern)
	if err != nil {
		return coord.BackupInfo{}, fmt.Errorf("write backup: %w", err)
	}
	info, err := coord.ReadBackup(io.TeeReader(r, f))
	if err == nil {
		// Ignore a failure to sync the directory: it may be write-only, and some file systems
		// cannot sync one.
		err = atomicfile.IgnoreDirSync(f.CommitFunc(func(temp, _ string) error {
			return commit(temp, &info)
		}))
	}
	if err != nil {
		return info, errors.Join(fmt.Errorf("the backup was not written: %w", err), f.Discard())
	}
	return info, nil
}

// commit moves the verified backup in temp to the destination.
func (b *BackupFile) commit(temp string, info *coord.BackupInfo) error {
	switch {
	case b.Overwrite:
		return atomicfile.RenameWithoutSync(temp, b.Path)
	case b.previous == nil:
		// Prefer a hard link, which unlike a rename cannot replace a file that was created
		// meanwhile. If linking fails, as on file systems without links, fall back to a checked
		// rename.
		if os.Link(temp, b.Path) == nil {
			return os.Remove(temp)
		}
	case b.previous.Cluster != info.Cluster:
		return b.refuse(fmt.Sprintf("the existing file is a backup of cluster %q, not %q",
			b.previous.Cluster, info.Cluster))
	case b.previous.Zxid > info.Zxid:
		return b.refuse(fmt.Sprintf("the existing file holds newer data (zxid %v) than this backup (zxid %v)",
			b.previous.Zxid, info.Zxid))
	}
	switch stat, err := os.Stat(b.Path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !os.SameFile(stat, b.existing) || stat.Size() != b.existing.Size() ||
		!stat.ModTime().Equal(b.existing.ModTime()):
		return b.refuse("another process wrote the file during the backup")
	}
	return atomicfile.RenameWithoutSync(temp, b.Path)
}
