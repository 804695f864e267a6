// Package fileowner keeps a command that runs as root from leaving files that the owner of their
// directory, usually a service account, cannot use.
package fileowner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// owner is the user and the group of a file.
type owner struct{ uid, gid int }

// version identifies one state of a file, even after it is renamed.
type version struct {
	device, inode uint64
	modified      int64
}

// HasOtherLinks reports whether a file has several hard links. It returns false except on Unix.
func HasOtherLinks(info fs.FileInfo) bool {
	_, _, linked := inspect(info)
	return linked
}

// IsOwn reports whether the process's user owns a file. It returns false except on Unix.
func IsOwn(info fs.FileInfo) bool {
	by, _, _ := inspect(info)
	return by.uid == os.Geteuid()
}

// Adopt calls write, which creates or changes the file or the directory tree at path. If the
// process runs as root, Adopt then gives everything that write created there to the owner of the
// directory: path itself, or else its nearest existing ancestor. It does so even if write fails.
func Adopt(path string, write func() error) error {
	if os.Geteuid() != 0 {
		return write()
	}
	dir, entry, err := locate(path)
	if err != nil {
		return write() // write reports a bad path in its own terms
	}
	a, err := begin(dir, entry)
	if err != nil {
		return fmt.Errorf("inspect the owner of %s: %w", dir, err)
	} else if a == nil {
		return write()
	}
	writeErr := write()
	if err := a.finish(); err != nil {
		return errors.Join(writeErr, fmt.Errorf("give the files in %s to its owner: %w: run \"chown -R %d:%d\" on %s, and run this command as that user in future",
			dir, err, a.owner.uid, a.owner.gid, filepath.Join(dir, entry)))
	}
	return writeErr
}

// locate returns the nearest existing directory at or above path, and its entry that leads to path.
// The entry is "." if path is that directory.
func locate(path string) (dir, entry string, err error) {
	if dir, err = filepath.Abs(path); err != nil {
		return "", "", err
	}
	for entry = "."; ; dir, entry = filepath.Dir(dir), filepath.Base(dir) {
		info, err := os.Stat(dir)
		if err == nil && info.IsDir() {
			return dir, entry, nil
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", "", err
		}
	}
}

// adoption holds the state of one call of Adopt. The directory's owner can change the directory
// meanwhile, and must not gain any other file by moving or linking it there.
type adoption struct {
	root     *os.Root
	entry    string
	owner    owner
	existing map[version]bool // root's files from before the write
	hadFiles bool             // existing includes more than directories, such as lost+found
}

// begin records the state of entry in dir. It returns nil if root owns dir.
func begin(dir, entry string) (*adoption, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, err
	}
	a := &adoption{entry: entry, existing: make(map[version]bool)}
	if a.owner, _, _ = inspect(info); a.owner.uid == 0 {
		return nil, nil
	}
	if a.root, err = os.OpenRoot(dir); err != nil {
		return nil, err
	}
	err = a.each(func(_ string, info fs.FileInfo) error {
		_, v, _ := inspect(info)
		a.existing[v] = true
		a.hadFiles = a.hadFiles || !info.IsDir()
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, a.root.Close())
	}
	return a, nil
}

// finish gives the new files to the directory's owner, and releases the directory.
func (a *adoption) finish() error { return errors.Join(a.each(a.chown), a.root.Close()) }

// each visits root's regular files and directories. It skips those that disappear meanwhile.
func (a *adoption) each(visit func(name string, info fs.FileInfo) error) error {
	return fs.WalkDir(a.root.FS(), a.entry, func(name string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if err == nil && (info.IsDir() || info.Mode().IsRegular()) {
			if by, _, _ := inspect(info); by.uid == 0 {
				err = visit(name, info)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// chown gives the named file to the directory's owner if it is new. It inspects and changes the
// file through one descriptor, so that the file cannot be replaced in between.
func (a *adoption) chown(name string, _ fs.FileInfo) (err error) {
	f, err := a.root.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if by, v, linked := inspect(info); by.uid != 0 || a.existing[v] || linked {
		return nil
	}
	return f.Chown(a.owner.uid, a.owner.gid)
}
