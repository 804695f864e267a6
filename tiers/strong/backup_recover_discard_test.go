package strong

import (
	"errors"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// snapshotOfDirWithLog is the index of the snapshot that dirWithLog writes.
const snapshotOfDirWithLog = 10

func aloneBefore(index uint64) Alone {
	return Alone{
		Name: "alone", Address: "127.0.0.1:1", Time: time.Now(), Logger: testLogger(),
		BeforeIndex: index,
	}
}

func commandLog(e tree.Entry) *raft.Log { return &raft.Log{Data: tree.AppendEntry(nil, &e)} }

// dirWithLog returns a member's directory in which the given entries follow an empty snapshot.
func dirWithLog(t *testing.T, entries ...*raft.Log) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "strong")
	s, err := storage.Open(storage.Options{Dir: dir, Logger: newHCLog(testLogger())})
	if err != nil {
		t.Fatal(err)
	}
	for i, l := range entries {
		l.Index, l.Term = snapshotOfDirWithLog+1+uint64(i), 1
	}
	err = writeSingleMemberState(s, tree.New(), aloneBefore(0), snapshotOfDirWithLog, 1, 1)
	if err := errors.Join(err, s.Log.StoreLogs(entries), s.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRecoverRefusesIndexOutsideReadableLog(t *testing.T) {
	corrupt := commandLog(tree.Entry{})
	corrupt.Data[1]++
	dir := dirWithLog(t, commandLog(tree.Entry{}), corrupt, commandLog(tree.Entry{}))
	before := hashFiles(t, dir)
	for index, want := range map[uint64]string{
		10: "snapshot already includes the entries up to 10",
		13: "readable only up to entry 11",
		14: "log ends at entry 13",
	} {
		_, _, err := Recover(dir, aloneBefore(index), false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Recover before entry %d = %v, want %q", index, err, want)
		}
	}
	if !maps.Equal(hashFiles(t, dir), before) {
		t.Error("a refused recovery changed the directory")
	}
}

func TestRecoverAccountsForDiscardedEntries(t *testing.T) {
	const first, issuedZxid, usedIncarnation = snapshotOfDirWithLog + 1, 1 << 56, 100_000
	members := raft.Configuration{Servers: []raft.Server{{ID: "alone"}, {ID: "added"}}}
	entries := []*raft.Log{
		{Type: raft.LogConfiguration, Data: []byte("its decoder panics")},
		{Type: raft.LogNoop},
		commandLog(tree.Entry{FirstZxid: issuedZxid, Register: &tree.Registration{Name: "alone"}}),
		commandLog(tree.Entry{
			Batches: []tree.Batch{{Origin: tree.Origin{Member: 1, Incarnation: usedIncarnation}}},
		}),
		{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
	}
	dir := dirWithLog(t, entries...)
	before := hashFiles(t, dir)
	done, zxid, err := Recover(dir, aloneBefore(first), false)
	if err != nil {
		t.Fatal(err)
	}
	if done.LastIndex != first-1 || done.Discarded != uint64(len(entries)) {
		t.Errorf("Recover = %+v, want all %d entries discarded", done, len(entries))
	}
	if len(done.Damage) != 1 {
		t.Errorf("Damage = %q, want only the undecodable entry", done.Damage)
	}
	if len(done.Servers) != 2 {
		t.Errorf("Servers = %v, want the two of the last configuration", done.Servers)
	}
	if done.RevertedSettings != nil {
		t.Errorf("RevertedSettings = %q, want nil", done.RevertedSettings)
	}
	if zxid <= issuedZxid {
		t.Errorf("zxid = %d, want more than %d", zxid, int64(issuedZxid))
	}
	if !maps.Equal(hashFiles(t, done.Kept), before) {
		t.Errorf("%s differs from the original directory", done.Kept)
	}
	if left, err := storage.Salvage(dir); err != nil || left.Incarnation <= usedIncarnation {
		t.Errorf("new stores = %+v, %v; want an incarnation above %d", left, err, usedIncarnation)
	}
}
