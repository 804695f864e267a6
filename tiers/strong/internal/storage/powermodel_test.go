package storage

import (
	"bytes"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	rwfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
)

// powerModel follows a real directory tree, and computes what a power failure could leave of it.
//
// A change is durable only after a sync of the file or directory that it has changed. A sync of a
// file does not cover its name, and a sync of a directory does not cover the contents of its
// entries. Each file and directory loses its unsynced changes independently of all others:
//
//   - A file has either its synced content or its current one. A new file was synced as empty.
//   - A directory has the entries that it had at any time since its last sync.
//
// For example, if a file is renamed before it is synced, one result has an empty file under the new
// name. The model cannot observe the syncs of bbolt, and assumes that its files are always synced.
// It also keeps the latest syncMark, with which the startup is strictest.
type powerModel struct {
	t    *testing.T
	path string
	// beforeSync, if not nil, is called before each sync, on any goroutine.
	beforeSync func()

	mu     sync.Mutex // guards the following fields
	inodes []*inode
	syncs  int // the number of syncs so far
	failAt int // the number of the sync that fails, or 0
}

// inode is a file or directory, whatever its name.
type inode struct {
	file     *os.File // stays open, which keeps the file system from reusing its identity
	info     os.FileInfo
	synced   []byte              // of a file
	current  []byte              // of a file
	listings []map[string]*inode // of a directory: the synced entries, and then each later state
}

// diskImage is one possible content of the disk after a crash.
type diskImage struct {
	files map[string][]byte // by relative path; nil for a directory
	lost  []string          // the paths that have lost unsynced changes
}

func newPowerModel(t *testing.T) *powerModel {
	m := &powerModel{t: t, path: t.TempDir()}
	m.observe(m.path)
	return m
}

// must reports an error of the model itself, on any goroutine.
func (m *powerModel) must(err error) {
	if err != nil {
		panic(err)
	}
}

// find returns the inode that info describes, or nil if it is new.
func (m *powerModel) find(info os.FileInfo) *inode {
	for _, n := range m.inodes {
		if os.SameFile(n.info, info) {
			return n
		}
	}
	return nil
}

// observe notes the current state of everything at and below path.
func (m *powerModel) observe(path string) *inode {
	info, err := os.Stat(path)
	m.must(err)
	n := m.find(info)
	if n == nil {
		n = &inode{info: info, synced: []byte{}, listings: []map[string]*inode{{}}}
		n.file, err = os.Open(path)
		m.must(err)
		m.t.Cleanup(func() { n.file.Close() })
		m.inodes = append(m.inodes, n)
	}
	if !info.IsDir() {
		n.current = make([]byte, info.Size())
		_, err := io.ReadFull(io.NewSectionReader(n.file, 0, info.Size()), n.current)
		m.must(err)
		if name := info.Name(); name == metaFile || name == stableFile || name == markFile {
			n.synced = n.current
		}
		return n
	}
	entries, err := os.ReadDir(path)
	m.must(err)
	listing := make(map[string]*inode)
	for _, e := range entries {
		listing[e.Name()] = m.observe(filepath.Join(path, e.Name()))
	}
	for _, name := range []string{metaFile, markFile} { // raft-wal syncs the name of its database
		for _, earlier := range n.listings {
			if listing[name] != nil {
				earlier[name] = listing[name]
			}
		}
	}
	if !maps.Equal(listing, n.listings[len(n.listings)-1]) {
		n.listings = append(n.listings, listing)
	}
	return n
}

// images returns every possible content of n, which has the given path.
func (n *inode) images(path string) (all []diskImage) {
	if !n.info.IsDir() {
		all = []diskImage{{files: map[string][]byte{path: n.current}}}
		if !bytes.Equal(n.current, n.synced) {
			all = append(all, diskImage{map[string][]byte{path: n.synced}, []string{path}})
		}
		return all
	}
	for i, listing := range n.listings {
		partial := []diskImage{{files: map[string][]byte{path: nil}}}
		if i < len(n.listings)-1 {
			partial[0].lost = []string{path}
		}
		for _, name := range slices.Sorted(maps.Keys(listing)) {
			var extended []diskImage
			for _, child := range listing[name].images(filepath.Join(path, name)) {
				for _, p := range partial {
					files := maps.Clone(p.files)
					maps.Copy(files, child.files)
					extended = append(extended, diskImage{files, slices.Concat(p.lost, child.lost)})
				}
			}
			partial = extended
		}
		all = append(all, partial...)
	}
	return all
}

// images returns the possible results of a power failure at this moment.
func (m *powerModel) images() []diskImage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.observe(m.path).images(".")
}

// sync simulates an fsync of the file or directory at path.
func (m *powerModel) sync(path string) error {
	info, err := os.Stat(path)
	m.must(err)
	return m.syncInode(info)
}

// syncFile replaces os.File.Sync.
func (m *powerModel) syncFile(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return m.syncInode(info)
}

func (m *powerModel) syncInode(info os.FileInfo) error {
	if m.beforeSync != nil {
		m.beforeSync()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.observe(m.path)
	m.syncs++
	if m.syncs == m.failAt {
		return syscall.EIO
	}
	n := m.find(info)
	n.synced, n.listings = n.current, n.listings[len(n.listings)-1:]
	return nil
}

// writeTo creates the files of the image in the directory root.
func (im diskImage) writeTo(root string) error {
	for _, path := range slices.Sorted(maps.Keys(im.files)) {
		var err error
		if content := im.files[path]; content == nil {
			err = os.MkdirAll(filepath.Join(root, path), 0o700)
		} else {
			err = os.WriteFile(filepath.Join(root, path), content, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// modelFS is raft-wal's file system, with the same syncs made in a powerModel.
type modelFS struct {
	*rwfs.FS
	model *powerModel
}

func (f modelFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	w, err := f.FS.Create(dir, name, size)
	if err != nil {
		return nil, err
	}
	return &modelSegment{File: &w.(*rwfs.File).File, model: f.model, isNew: true}, nil
}

func (f modelFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	w, err := f.FS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &modelSegment{File: w.(*os.File), model: f.model}, nil
}

func (f modelFS) Delete(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		return err
	}
	return f.model.sync(dir)
}

// modelSegment is a log segment of a modelFS.
type modelSegment struct {
	*os.File
	model *powerModel
	isNew bool // the next Sync also syncs the directory
}

func (s *modelSegment) Sync() error {
	if err := s.model.syncFile(s.File); err != nil || !s.isNew {
		return err
	}
	s.isNew = false
	return s.model.sync(filepath.Dir(s.Name()))
}

// SyscallConn lets the model observe fdatasync, which does not sync the directory.
func (s *modelSegment) SyscallConn() (syscall.RawConn, error) { return modelConn{segment: s}, nil }

type modelConn struct {
	syscall.RawConn
	segment *modelSegment
}

func (c modelConn) Control(func(uintptr)) error { return c.segment.model.syncFile(c.segment.File) }
