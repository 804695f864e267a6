package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// A directory is replaced as a whole: the new one is made beside it, under the name of half, gets
// that of next once it is complete, and only then the old one makes room for it.
const (
	partialSuffix = ".half"
	readySuffix   = ".next"
)

// Replace has f make the stores of a new directory, and puts that in the place of dir. What was
// there is kept under the name that is returned.
func Replace(dir string, o Options, f func(*Stores) error) (old string, err error) {
	o.Dir, o.Established = dir+partialSuffix, false
	if err := errors.Join(os.RemoveAll(dir+partialSuffix), os.RemoveAll(dir+readySuffix)); err != nil {
		return "", fmt.Errorf("make room for new state: %w", err)
	}
	s, err := Open(o)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f(s), s.Close()); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir+partialSuffix))
	}
	if err := rename(dir+partialSuffix, dir+readySuffix); err != nil {
		return "", err
	}
	old = dir + time.Now().UTC().Format(".20060102T150405.000")
	if err := rename(dir, old); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir+readySuffix))
	}
	return old, rename(dir+readySuffix, dir)
}

// Settle ends a Replace that was cut short at its last step.
func Settle(dir string) error {
	_, err := os.Stat(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(dir + readySuffix); err != nil {
		return nil // there was none
	}
	return rename(dir+readySuffix, dir)
}

// rename gives a directory another name, durably.
func rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return fmt.Errorf("put new state in its place: %w", err)
	}
	return syncDir(filepath.Dir(to))
}
