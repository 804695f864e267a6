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

// machine has a log on a disk of which it knows what would be left if the power went now: the
// content of each segment at its last flush, under the names that the directory had at its own.
type machine struct {
	t       *testing.T
	dir     string
	flushed map[string][]byte // by name
	named   map[string]bool
	marks   [][]byte // that were written; an old one may be left
	dies    bool     // the next flush of a segment does not come to its end
	flaw    string   // a planted bug

	file *walFile
	log  raft.LogStore
}

// files are raft-wal's, looked on by the machine.
type files struct {
	types.VFS
	m *machine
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
	m    *machine
	name string
	made bool // and its directory is flushed with it
}

var errDead = errors.New("the process has ended")

func (f *file) Sync() error {
	if f.m.dies {
		return errDead
	}
	f.m.flushed[f.name] = f.m.read(f.name)
	f.m.named[f.name] = f.m.named[f.name] || f.made
	return nil
}

func (m *machine) read(name string) []byte {
	b, err := os.ReadFile(filepath.Join(m.dir, name))
	if err != nil {
		m.t.Fatal(err)
	}
	return b
}

// flush is of files that are opened by their path.
func (m *machine) flush(f *os.File) error {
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

func (m *machine) segments() (names []string) {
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

func (m *machine) start() error {
	m.dies = false
	m.file = newWALFile(m.dir, hclog.NewNullLogger())
	m.file.size, m.file.files, m.file.flush = 16<<10, files{rwfs.New(), m}, m.flush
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

// end ends the process; what it has written stays in memory.
func (m *machine) end() {
	m.t.Helper()
	if err := errors.Join(m.file.Close(), m.file.meta.Close()); err != nil {
		m.t.Fatal(err)
	}
	m.marks = append(m.marks, m.read(markFile))
}

// lose takes away what was not flushed. The metadata is, with each change.
func (m *machine) lose(r *rand.Rand) {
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

// run returns what was lost of what the log had once said to have.
func (m *machine) run(seed uint64) error {
	r := rand.New(rand.NewPCG(seed, 0x10c))
	told := make(map[uint64][]byte)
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
			told[x.Index], last = x.Data, x.Index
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
		for i := uint64(1); i <= end; i++ { // raft tells others that it has what it finds
			var x raft.Log
			if err := m.log.GetLog(i, &x); err != nil || told[i] != nil &&
				!bytes.Equal(told[i], x.Data) {
				return fmt.Errorf(
					"entry %d is another one: %w", i,
					errors.Join(err, m.file.Close(), m.file.meta.Close()),
				)
			}
			told[i], last = bytes.Clone(x.Data), i
		}
		for range r.IntN(30) {
			if err := write(1 + r.IntN(3)); err != nil {
				return err
			}
		}
		if last > 3 && r.IntN(4) == 0 { // a leader has others there
			from := last - uint64(r.IntN(3))
			if err := m.log.DeleteRange(from, last); err != nil {
				return err
			}
			maps.DeleteFunc(told, func(i uint64, _ []byte) bool { return i >= from })
			last = from - 1
		}
		if r.IntN(3) > 0 {
			m.dies = true
			_ = write(1 + r.IntN(3)) // nobody is told
		}
		m.end()
		if r.IntN(2) == 0 {
			m.lose(r)
		}
	}
	return nil
}

// What a log has once had is there after each end of the process or the machine. A start that does
// not flush what it finds, or only not its name, is found out.
func TestPowerLoss(t *testing.T) {
	longtest.Require(t)
	for _, flaw := range []string{"", "tail", "directory"} {
		found := ""
		for seed := range uint64(60) {
			m := &machine{
				t: t, dir: t.TempDir(), flushed: make(map[string][]byte),
				named: make(map[string]bool), flaw: flaw,
			}
			if err := m.run(seed); err != nil {
				found = fmt.Sprintf("seed %d: %v", seed, err)
				break
			}
		}
		if flaw == "" && found != "" || flaw != "" && found == "" {
			t.Errorf("with the flaw %q: %q", flaw, found)
		}
	}
}
