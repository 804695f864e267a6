package cutover

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/sys/fileowner"
)

// fenceTarget is the target of the dangling symbolic link (the fence) that replaces a data
// directory, so that no server can start from it. The target can never exist. Just removing the
// directory would not do: ZooKeeper would create it, and serve an empty tree.
const fenceTarget = "/dev/null/fenced-by-strata-migrate"

// Dir is the path of a server's data directory. Fencing replaces it with a dangling symbolic link,
// so that the server cannot start. The data of a plan that is not running is kept in a sibling
// directory; see Parked.
type Dir string

// Parked returns the location of a plan's data while that plan is not running.
func (d Dir) Parked(plan string) string { return string(d) + "." + plan }

func isFence(path string) bool {
	target, err := os.Readlink(path)
	return err == nil && target == fenceTarget
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// Fenced reports whether the directory has been replaced with a dangling symbolic link, which keeps
// its server from starting.
func (d Dir) Fenced() bool { return isFence(string(d)) }

// CheckUnfenced returns a descriptive error if a migration has fenced the directory, that is,
// replaced it with a dangling symbolic link.
func (d Dir) CheckUnfenced() error {
	if d = Dir(filepath.Clean(string(d))); !d.Fenced() {
		return nil
	}
	return fmt.Errorf("%s is fenced: \"strata migrate\" replaced it with a dangling link so that no server starts from outdated data, which it keeps in %s: run \"strata migrate status\" to see which system is current, and do not remove the link", d, d.Parked("*"))
}

// InUse reports whether the path exists and is not fenced.
func (d Dir) InUse() bool { return !d.Fenced() && !isMissing(string(d)) }

// Staged reports whether a directory with the plan's data exists at Parked.
func (d Dir) Staged(plan string) bool { return Dir(d.Parked(plan)).InUse() }

// Fence atomically moves the running plan's directory to Parked, and leaves a dangling symbolic
// link in its place, so that the server cannot start.
func (d Dir) Fence(plan string) (err error) {
	switch parked := d.Parked(plan); {
	case d.Fenced():
	case isMissing(string(d)):
		err = os.Symlink(fenceTarget, string(d))
	default:
		if !isFence(parked) {
			err = os.Symlink(fenceTarget, parked)
		}
		if err == nil {
			err = exchange(string(d), parked)
		}
	}
	if err != nil {
		return fmt.Errorf("fence %s: %w", d, err)
	}
	return atomicfile.SyncDir(filepath.Dir(string(d)))
}

// Unfence atomically replaces the dangling link that Fence left with the plan's data from Parked,
// or with an empty directory if there is none. It does nothing if the directory is in use.
func (d Dir) Unfence(plan string) error {
	if !d.InUse() {
		err := d.Stage(plan, func(string) error { return nil })
		if err == nil {
			err = d.Fence(plan)
		}
		if err == nil {
			err = exchange(string(d), d.Parked(plan))
		}
		if err != nil {
			return fmt.Errorf("lift the fence of %s: %w", d, err)
		}
	}
	if isFence(d.Parked(plan)) {
		if err := os.Remove(d.Parked(plan)); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(filepath.Dir(string(d)))
}

// Stage atomically creates the plan's directory at Parked, unless it exists, and calls fill to
// populate it. The result has the owner and the mode of the directory that preceded the migration
// or, if there was none, the owner of the parent directory.
func (d Dir) Stage(plan string, fill func(dir string) error) error {
	if d.Staged(plan) {
		return nil
	}
	temp := d.Parked("tmp")
	create := func() error {
		if err := os.Mkdir(temp, 0o700); err != nil {
			return err
		}
		return fill(temp)
	}
	err := os.RemoveAll(temp)
	if err != nil {
		return err
	}
	if model := d.model(); model == nil {
		err = fileowner.Adopt(temp, create)
	} else if err = create(); err == nil {
		err = copyAccess(temp, model)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(temp))
	}
	return atomicfile.Rename(temp, d.Parked(plan))
}

// model returns the directory that the server used before the migration, or nil.
func (d Dir) model() fs.FileInfo {
	for _, path := range []string{d.Parked(original().ID), string(d)} {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return info
		}
	}
	return nil
}

// Rehearse stages a directory with fill, passes its path to use, and removes it.
func (d Dir) Rehearse(fill, use func(dir string) error) error {
	dir := d.Parked(RehearsalID)
	err := os.RemoveAll(dir) // an interrupted rehearsal may have left it
	if err == nil {
		err = d.Stage(RehearsalID, fill)
	}
	if err == nil {
		err = use(dir)
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// Probe verifies that the directory can be fenced, without touching it.
func (d Dir) Probe() error {
	trial := Dir(d.Parked("probe"))
	clean := func() error {
		return errors.Join(os.RemoveAll(string(trial)), os.RemoveAll(trial.Parked("probe")))
	}
	if err := errors.Join(clean(), os.Mkdir(string(trial), 0o700)); err != nil {
		return err
	}
	return errors.Join(trial.Fence("probe"), clean(), checkNotMounted(string(d)))
}
