package certs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// durable writes files so that a crash leaves either the previous or the complete new content.
// The zero value is ready to use.
type durable struct {
	// fsync replaces [os.File.Sync] in tests.
	fsync func(*os.File) error
}

func (d durable) syncAndClose(f *os.File) error {
	if d.fsync != nil {
		return errors.Join(d.fsync(f), f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d durable) syncDir(path string) error {
	if runtime.GOOS == "windows" { // directories cannot be synced
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return d.syncAndClose(dir)
}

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
	return d.syncDir(parent)
}

// writeFile writes and syncs a file. It is not atomic: the caller renames it or its directory.
func (d durable) writeFile(path string, content []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	if _, err := f.Write(content); err != nil {
		return errors.Join(err, f.Close())
	}
	return d.syncAndClose(f)
}

// rename renames a file or directory and syncs the directory that contains it.
func (d durable) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return d.syncDir(filepath.Dir(to))
}

// replaceFile atomically replaces a world-readable file.
func (d durable) replaceFile(path string, content []byte) error {
	temp := path + ".new"
	if err := d.writeFile(temp, content, 0o644); err != nil {
		_ = os.Remove(temp) // best effort: the next attempt truncates it
		return err
	}
	return d.rename(temp, path)
}
