package certs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// durable creates the files and directories of a Folder so that they survive a power failure.
// The zero value is ready to use.
type durable struct{ atomicfile.FS }

// makeDir creates a private directory and its missing parents, and syncs each new entry.
func (d durable) makeDir(path string) error {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		return err
	}
	if err := d.makeDir(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return d.SyncDir(parent)
}

// stageFile writes and syncs a file. It is not atomic: the caller renames its directory.
func (d durable) stageFile(path string, content []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	if _, err := f.Write(content); err != nil {
		return errors.Join(err, f.Close())
	}
	return d.SyncAndClose(f)
}

// replaceFile atomically replaces a world-readable file.
func (d durable) replaceFile(path string, content []byte) error {
	return d.WriteFile(path, content, 0o644)
}
