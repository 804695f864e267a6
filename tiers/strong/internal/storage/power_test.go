package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	rwfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// crashModel runs a log and tracks what would survive a power failure: the content of each segment
// at its last fsync, under the names that the directory had at its last fsync.
type crashModel struct {
	t           *testing.T
	dir         string
	flushed     map[string][]byte // by name
	named       map[string]bool
	marks       [][]byte // all versions of the mark file; any of them may survive
	crashOnSync bool     // the process dies during the next fsync of a segment
	flaw        string   // an injected bug

	file *walFile
	log  raft.LogStore
}

// files wraps raft-wal's file system so that machine observes each fsync.
type files struct {
	types.VFS
	m *crashModel
}

func (f files) Create(dir, name string, size uint64) (types.WritableFile, error) {
	w, err := f.VFS.Create(dir, name, size)
	return &file{w, f.m, name, true}, err
}

func (f files) OpenWriter(dir, name string) (types.WritableFile, error) {
	w, err := f.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return &file{w, f.m, name, false}, nil
}

type file struct {
	types.WritableFile
	m    *crashModel
	name string
	made bool // newly created, so Sync also syncs the directory
}

var errDead = errors.New("the process has ended")

func (f *file) Sync() error {
	if f.m.crashOnSync {
		return errDead
	}
	f.m.flushed[f.name] = f.m.read(f.name)
	f.m.named[f.name] = f.m.named[f.name] || f.made
	return nil
}

func (m *crashModel) read(name string) []byte {
	b, err := os.ReadFile(filepath.Join(m.dir, name))
	if err != nil {
		m.t.Fatal(err)
	}
	return b
}

// flush records the fsync of a file or directory that was opened by path.
func (m *crashModel) flush(f *os.File) error {
	if f.Name() == m.dir {
		if m.flaw != "directory" {
			for _, name := range m.segments() {
				m.named[name] = true
			}
		}
		return nil
	}
	if name := filepath.Base(f.Name()); m.flaw != "tail" {
		m.flushed[name] = m.read(name)
	}
	return nil
}

func (m *crashModel) segments() (names []string) {
	m.t.Helper()
	paths, err := filepath.Glob(filepath.Join(m.dir, "*.wal"))
	if err != nil {
		m.t.Fatal(err)
	}
	for _, p := range paths {
		names = append(names, filepath.Base(p))
	}
	return names
}

func (m *crashModel) start() error {
	m.crashOnSync = false
	m.file = newWALFile(m.dir, hclog.NewNullLogger())
	m.file.size, m.file.files, m.file.disk.Fsync = 16<<10, files{rwfs.New(), m}, m.flush
	state, err := m.file.meta.Load(m.dir)
	if err != nil {
		return err
	}
	found, err := scanLog(m.dir, state, true)
	if err == nil {
		m.log, err = m.file.open(found)
	}
	if err != nil {
		return fmt.Errorf("start: %w", errors.Join(err, m.file.meta.Close()))
	}
	return nil
}

// end simulates a process exit. Unsynced writes remain in the page cache.
func (m *crashModel) end() {
	m.t.Helper()
	if err := errors.Join(m.file.Close(), m.file.meta.Close()); err != nil {
		m.t.Fatal(err)
	}
	m.marks = append(m.marks, m.read(markFile))
}

// losePower simulates a power failure, which discards unsynced data. The metadata is always synced.
func (m *crashModel) losePower(r *rand.Rand) {
	m.t.Helper()
	for _, name := range m.segments() {
		path := filepath.Join(m.dir, name)
		now := m.read(name)
		err := os.Remove(path)
		if m.named[name] && err == nil {
			b := make([]byte, len(now))
			copy(b, m.flushed[name])
			err = os.WriteFile(path, b, 0o600)
		}
		if err != nil {
			m.t.Fatal(err)
		}
	}
	mark := m.marks[r.IntN(len(m.marks))]
	if err := os.WriteFile(filepath.Join(m.dir, markFile), mark, 0o600); err != nil {
		m.t.Fatal(err)
	}
}

// run crashes the log repeatedly, and fails if it loses an entry that it acknowledged or returned.
func (m *crashModel) run(seed uint64) error {
	r := rand.New(rand.NewPCG(seed, 0x10c))
	acknowledged := make(map[uint64][]byte)
	var last uint64
	write := func(n int) error {
		var xs []*raft.Log
		for i := range n {
			data := bytes.Repeat([]byte{byte(1 + r.IntN(255))}, 1+r.IntN(900))
			xs = append(xs, &raft.Log{Index: last + uint64(i) + 1, Term: 1, Data: data})
		}
		if err := m.log.StoreLogs(xs); err != nil {
			return err
		}
		for _, x := range xs {
			acknowledged[x.Index], last = x.Data, x.Index
		}
		return nil
	}
	for range 12 {
		if err := m.start(); err != nil {
			return err
		}
		end, err := m.log.LastIndex()
		if err != nil || end < last {
			return fmt.Errorf(
				"the log ends at entry %d, and had %d: %w", end, last,
				errors.Join(err, m.file.Close(), m.file.meta.Close()),
			)
		}
		for i := uint64(1); i <= end; i++ { // Raft acknowledges every entry that it finds at startup
			var x raft.Log
			if err := m.log.GetLog(i, &x); err != nil || acknowledged[i] != nil &&
				!bytes.Equal(acknowledged[i], x.Data) {
				return fmt.Errorf(
					"entry %d has changed: %w", i,
					errors.Join(err, m.file.Close(), m.file.meta.Close()),
				)
			}
			acknowledged[i], last = bytes.Clone(x.Data), i
		}
		for range r.IntN(30) {
			if err := write(1 + r.IntN(3)); err != nil {
				return err
			}
		}
		if last > 3 && r.IntN(4) == 0 { // a new leader overwrites the tail
			from := last - uint64(r.IntN(3))
			if err := m.log.DeleteRange(from, last); err != nil {
				return err
			}
			maps.DeleteFunc(acknowledged, func(i uint64, _ []byte) bool { return i >= from })
			last = from - 1
		}
		if r.IntN(3) > 0 {
			m.crashOnSync = true
			_ = write(1 + r.IntN(3)) // never acknowledged
		}
		m.end()
		if r.IntN(2) == 0 {
			m.losePower(r)
		}
	}
	return nil
}

// Acknowledged entries survive process crashes and power failures. The test must also detect
// injected bugs in which startup does not sync the log's tail or its directory.
func TestLogSurvivesPowerLoss(t *testing.T) {
	longtest.Require(t)
	for _, flaw := range []string{"", "tail", "directory"} {
		found := ""
		for seed := range uint64(60) {
			m := &crashModel{
				t: t, dir: t.TempDir(), flushed: make(map[string][]byte),
				named: make(map[string]bool), flaw: flaw,
			}
			if err := m.run(seed); err != nil {
				found = fmt.Sprintf("seed %d: %v", seed, err)
				break
			}
		}
		if flaw == "" && found != "" || flaw != "" && found == "" {
			t.Errorf("injected bug %q: failure = %q, want a failure only with a bug", flaw, found)
		}
	}
}
