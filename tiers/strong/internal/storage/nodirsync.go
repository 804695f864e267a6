package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// raft-wal syncs the log's directory whenever it creates or deletes a file, and fails if it cannot.
// Windows refuses those syncs, and simulations skip them. This file replaces those steps for both.

// newSegmentFS returns the file system for the log's segments.
func newSegmentFS(disk atomicfile.FS) types.VFS {
	if disk.SyncsDirs() {
		return walfs.New()
	}
	return noDirSyncFS{VFS: walfs.New(), disk: disk}
}

// noDirSyncFS is raft-wal's file system without directory syncs. disk syncs its files.
type noDirSyncFS struct {
	types.VFS
	disk atomicfile.FS
}

func (n noDirSyncFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := n.VFS.Create(dir, name, size) // preallocates the file
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return n.OpenWriter(dir, name)
}

func (n noDirSyncFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return diskFile{WritableFile: f, file: f, disk: n.disk}, nil
}

func (noDirSyncFS) Delete(dir, name string) error { return os.Remove(filepath.Join(dir, name)) }

// diskFile is a segment that disk syncs. It hides the file descriptor, so that dataSync cannot
// bypass disk.
type diskFile struct {
	types.WritableFile
	file *os.File
	disk atomicfile.FS
}

func (f diskFile) Sync() error                { return f.disk.Sync(f.file) }
func (f diskFile) Stat() (fs.FileInfo, error) { return f.file.Stat() }

// prepareMeta atomically creates the log's empty metadata database in dir, unless it exists or
// raft-wal can create it.
func prepareMeta(disk atomicfile.FS, dir string) error {
	path := filepath.Join(dir, metaFile)
	if disk.SyncsDirs() {
		return nil
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	temp := path + unfinished
	if err := os.RemoveAll(temp); err != nil {
		return err
	}
	db, err := bbolt.Open(temp, 0o600, &bbolt.Options{NoSync: disk.Volatile, NoGrowSync: disk.Volatile})
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, metaErr := tx.CreateBucket([]byte(metadb.MetaBucket))
		_, stableErr := tx.CreateBucket([]byte(metadb.StableBucket))
		return errors.Join(metaErr, stableErr)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return disk.Rename(temp, path)
}
