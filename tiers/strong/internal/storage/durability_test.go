package storage

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	rwfs "github.com/hashicorp/raft-wal/fs"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

// stateDir is the name of the data directory in a powerModel.
const stateDir = "state"

// snapshotData is the content of every snapshot. It is larger than the buffer of a sink.
func snapshotData() []byte { return bytes.Repeat([]byte("state"), 1000) }

func checkSnapshotData(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err == nil && !bytes.Equal(b, snapshotData()) {
		err = fmt.Errorf("the snapshot is incomplete: it has %d bytes", len(b))
	}
	return err
}

// raftState is the stored state on which Raft relies.
type raftState struct {
	Term     uint64
	Snapshot uint64 // the index of the newest snapshot
	Entries  string // the index and term of each entry
}

func readRaftState(s *Stores) (x raftState, err error) {
	x.Term, _ = s.Stable.GetUint64([]byte(TermKey)) // fails if there is none yet
	first, firstErr := s.Log.FirstIndex()
	last, lastErr := s.Log.LastIndex()
	snapshots, listErr := s.Snapshots.List()
	err = errors.Join(firstErr, lastErr, listErr)
	for i := max(first, 1); i <= last; i++ {
		var entry raft.Log
		err = errors.Join(err, s.Log.GetLog(i, &entry))
		x.Entries += fmt.Sprintf("%d/%d ", entry.Index, entry.Term)
	}
	if len(snapshots) > 0 {
		x.Snapshot = snapshots[0].Index
		err = errors.Join(err, checkStoredSnapshot(s, snapshots[0].ID))
	}
	return x, err
}

func checkStoredSnapshot(s *Stores, id string) error {
	_, r, err := s.Snapshots.Open(id)
	if err != nil {
		return err
	}
	return errors.Join(checkSnapshotData(r), r.Close())
}

// modelMember uses stores on a powerModel as Raft does.
type modelMember struct {
	*Stores // nil while the member is stopped
	t       *testing.T
	model   *powerModel
	state   raftState            // what the stores have acknowledged
	opened  map[string]raftState // the results of restartFrom, by the content of the image
}

func newModelMember(t *testing.T, opened map[string]raftState) *modelMember {
	m := &modelMember{t: t, model: newPowerModel(t), opened: opened}
	t.Cleanup(m.stop)
	return m
}

func (m *modelMember) options() Options {
	return Options{
		Dir: filepath.Join(m.model.path, stateDir), Logger: hclog.NewNullLogger(),
		Check: checkSnapshotData, SegmentSize: 4 << 10,
		Disk: atomicfile.FS{Fsync: m.model.syncFile}, segmentFS: modelFS{rwfs.New(), m.model},
	}
}

func (m *modelMember) stop() {
	if m.Stores != nil {
		if err := m.Close(); err != nil {
			m.t.Errorf("Close = %v, want nil", err)
		}
		m.Stores = nil
	}
}

func (m *modelMember) restart() error {
	m.stop()
	s, err := Open(m.options())
	if err == nil {
		m.Stores = s
	}
	return err
}

// appendEntries stores entries in one write. Three of them fill a segment.
func appendEntries(s *Stores, from, to, term uint64) error {
	var entries []*raft.Log
	for i := from; i <= to; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: term, Data: bytes.Repeat([]byte{7}, 1400)})
	}
	return s.Log.StoreLogs(entries)
}

func storeSnapshot(s *Stores, index uint64) error {
	sink, err := s.Snapshots.Create(1, index, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(snapshotData(), 100) {
		if _, err := sink.Write(part); err != nil {
			return errors.Join(err, sink.Cancel())
		}
	}
	return sink.Close()
}

// storeStep is one operation of a member, which must be atomic and, if it succeeds, durable.
type storeStep struct {
	name string
	do   func(*modelMember) error
}

// memberLife returns steps that use every kind of write.
func memberLife() []storeStep {
	return []storeStep{
		{"first start", (*modelMember).restart},
		{"store the term", func(m *modelMember) error { return m.Stable.SetUint64([]byte(TermKey), 2) }},
		{"first append", func(m *modelMember) error { return appendEntries(m.Stores, 1, 1, 1) }},
		{"fill the segment", func(m *modelMember) error { return appendEntries(m.Stores, 2, 3, 1) }},
		{"append to a new segment", func(m *modelMember) error { return appendEntries(m.Stores, 4, 5, 1) }},
		{"truncate the log", func(m *modelMember) error { return m.Log.DeleteRange(5, 5) }},
		{"replace an entry", func(m *modelMember) error { return appendEntries(m.Stores, 5, 5, 2) }},
		{"take a snapshot", func(m *modelMember) error { return storeSnapshot(m.Stores, 3) }},
		{"compact the log", func(m *modelMember) error { return m.Log.DeleteRange(1, 3) }},
		{"restart", (*modelMember).restart},
		{"append after the restart", func(m *modelMember) error { return appendEntries(m.Stores, 6, 6, 2) }},
		{"receive a snapshot", func(m *modelMember) error { return storeSnapshot(m.Stores, 20) }},
		{"delete the log", func(m *modelMember) error { return m.Log.DeleteRange(4, 6) }},
		{"append after the snapshot", func(m *modelMember) error { return appendEntries(m.Stores, 21, 21, 2) }},
		{"remove the older snapshot", func(m *modelMember) error {
			all, err := m.Snapshots.List()
			m.model.must(err)
			return m.Snapshots.Remove(all[1].ID)
		}},
		{"replace the directory", func(m *modelMember) error {
			m.stop()
			o := m.options()
			_, err := Replace(o.Dir, o, func(s *Stores) error { return storeSnapshot(s, 30) })
			if err != nil {
				return err
			}
			// Read the result without Open, whose syncs would hide one that Replace lacks.
			m.state = raftState{Snapshot: 30}
			return nil
		}},
	}
}

// run performs a step and its background work. If that succeeds, it updates m.state.
func (m *modelMember) run(step storeStep) error {
	err := step.do(m)
	for range 3 { // the deletion of a file pauses once, after truncating it
		synctest.Wait()
		if observe := m.model.beforeSync; observe != nil {
			observe()
		}
		<-time.After(removalPause)
	}
	synctest.Wait()
	if err == nil && m.Stores != nil {
		m.state, err = readRaftState(m.Stores)
	}
	return err
}

// restartFrom returns the state with which a member starts after a crash.
func (m *modelMember) restartFrom(im diskImage) (x raftState, err error) {
	key := fmt.Sprintln(len(im.lost) == 0)
	for _, path := range slices.Sorted(maps.Keys(im.files)) {
		// The startup ignores other directories as long as stateDir exists.
		if _, ok := im.files[stateDir]; !ok || isBelow(path, stateDir) {
			key += fmt.Sprintln(path, len(im.files[path]), crc32.ChecksumIEEE(im.files[path]))
		}
	}
	if x, ok := m.opened[key]; ok {
		return x, nil
	}
	root := filepath.Join(m.t.TempDir(), "disk")
	defer os.RemoveAll(root)
	dir := filepath.Join(root, stateDir)
	if err := errors.Join(im.writeTo(root), Settle(dir)); err != nil {
		return x, err
	}
	o := m.options()
	o.Dir, o.segmentFS, o.Disk.Fsync = dir, nil, func(*os.File) error { return nil }
	s, err := Open(o)
	if err != nil {
		return x, err
	}
	x, err = readRaftState(s)
	if len(im.lost) == 0 { // only a power failure can expose a partly deleted older snapshot
		all, _ := listSnapshots(filepath.Join(dir, snapshotsDir))
		for _, snapshot := range all {
			err = errors.Join(err, snapshot.err, snapshot.check(checkSnapshotData))
		}
	}
	m.opened[key] = x
	return x, errors.Join(err, s.Close())
}

func isBelow(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// wantRecovery checks that a restart from each image finds one of the given states.
func (m *modelMember) wantRecovery(when string, images []diskImage, want ...raftState) {
	m.t.Helper()
	for _, im := range images {
		if got, err := m.restartFrom(im); err != nil || !slices.Contains(want, got) {
			m.t.Fatalf("state after a crash %s that loses the changes to %q = %+v, %v; want one of %+v",
				when, im.lost, got, err, want)
		}
	}
}

// wantDurable checks that a power failure now would not change the acknowledged state.
func (m *modelMember) wantDurable(when string) {
	m.t.Helper()
	m.wantRecovery(when, m.model.images(), m.state)
}

func TestWritesAreAtomicAndDurableInPowerFailure(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoDirSync)
	faketime.Test(t, func(t *testing.T) {
		m := newModelMember(t, make(map[string]raftState))
		for _, step := range memberLife() {
			var (
				mu     sync.Mutex
				during []diskImage
			)
			m.model.beforeSync = func() {
				mu.Lock()
				defer mu.Unlock()
				during = append(during, m.model.images()...)
			}
			before := m.state
			if err := m.run(step); err != nil {
				t.Fatalf("%s = %v, want success", step.name, err)
			}
			m.wantRecovery(fmt.Sprintf("during %q", step.name), during, before, m.state)
			m.wantDurable(fmt.Sprintf("after %q", step.name))
		}
	})
}

// A failed sync leaves changes that are visible but not durable, as a killed process does. The
// write must not succeed. Raft then relies on all that it finds after a restart, so Open must make
// that durable.
func TestFailedSyncIsReportedAndRestartRepairsIt(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoDirSync)
	opened := make(map[string]raftState)
	for failAt, reached := 1, true; reached && !t.Failed(); failAt++ {
		faketime.Test(t, func(t *testing.T) {
			m := newModelMember(t, opened)
			m.model.failAt = failAt
			for _, step := range memberLife() {
				err := m.run(step)
				reached = m.model.syncs >= failAt
				if err != nil && (!reached || !errors.Is(err, syscall.EIO)) {
					t.Fatalf("%s = %v, want success or the error of sync %d", step.name, err, failAt)
				}
				if !reached {
					continue
				}
				when := fmt.Sprintf("after sync %d has failed in %q", failAt, step.name)
				if err == nil { // the sync was not necessary for the acknowledgement
					m.wantDurable(when)
				}
				if err := Settle(m.options().Dir); err != nil {
					t.Fatal(err)
				}
				if err := m.run(storeStep{do: (*modelMember).restart}); err != nil {
					t.Fatalf("Open %s = %v, want success", when, err)
				}
				m.wantDurable(when + " and the member has restarted")
				return
			}
		})
	}
}

// The system reports the loss of written data only once, so the sync in Close would succeed.
func TestSnapshotWriteReportsFailedSync(t *testing.T) {
	failing := atomicfile.FS{Fsync: func(*os.File) error { return syscall.EIO }}
	sink, err := newSink(failing, t.TempDir(), raft.SnapshotMeta{ID: "1-2-3"})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Cancel()
	if _, err := sink.Write(make([]byte, flushEvery)); !errors.Is(err, syscall.EIO) {
		t.Errorf("Write = %v, want EIO", err)
	}
}

// powerModel assumes that bbolt syncs each transaction. raft-boltdb does not export that setting.
func TestStableStoreSyncsEachWrite(t *testing.T) {
	s := openWatched(t, t.TempDir(), nil)
	db := reflect.ValueOf(s.Stable.(BoltStable).BoltStore).Elem().FieldByName("conn").Elem()
	for _, option := range []string{"NoSync", "NoGrowSync"} {
		if db.FieldByName(option).Bool() {
			t.Errorf("bbolt's option %s = true, want false", option)
		}
	}
}
