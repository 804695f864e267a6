package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// Replace swaps a directory atomically. It builds the new directory under partialSuffix, renames it
// to readySuffix once it is complete, and only then moves the old directory aside.
const (
	partialSuffix = ".half"
	readySuffix   = ".next"
)

// Replace creates new stores, lets f fill them, and then puts them in the place of dir. It returns
// the path to which the old directory was moved.
func Replace(dir string, o Options, f func(*Stores) error) (old string, err error) {
	o.Dir, o.Established = dir+partialSuffix, false
	if err := errors.Join(
		os.RemoveAll(dir+partialSuffix), os.RemoveAll(dir+readySuffix),
	); err != nil {
		return "", fmt.Errorf("remove temporary state directories: %w", err)
	}
	s, err := Open(o)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f(s), s.Close()); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir+partialSuffix))
	}
	if err := rename(o.Disk, dir+partialSuffix, dir+readySuffix); err != nil {
		return "", err
	}
	old = dir + time.Now().UTC().Format(".20060102T150405.000")
	if err := rename(o.Disk, dir, old); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir+readySuffix))
	}
	return old, rename(o.Disk, dir+readySuffix, dir)
}

// Settle finishes replacing a data directory if a crash interrupted Replace just before its final
// rename.
func Settle(dir string) error {
	_, err := os.Stat(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(dir + readySuffix); err != nil {
		return nil // no Replace was interrupted
	}
	return rename(atomicfile.FS{}, dir+readySuffix, dir)
}

// rename renames a directory and syncs its parent.
func rename(files atomicfile.FS, from, to string) error {
	if err := files.Rename(from, to); err != nil {
		return fmt.Errorf("rename the state directory: %w", err)
	}
	return nil
}
