package storage

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func TestLatestConfigurationIsReadWhileStoresAreOpen(t *testing.T) {
	named := func(id raft.ServerID) raft.Configuration {
		return raft.Configuration{Servers: []raft.Server{{ID: id, Address: "host:1"}}}
	}
	dir := t.TempDir()
	expect := func(step string, want raft.ServerID) {
		t.Helper()
		got, err := LatestConfiguration(dir)
		if err != nil || len(got.Servers) != 1 || got.Servers[0].ID != want {
			t.Errorf("LatestConfiguration after %s = %v, %v, want server %s", step, got, err, want)
		}
	}
	err := openOnce(t, Options{Dir: dir, SegmentSize: 4 << 10}, func(s *Stores) error {
		configure := func(index uint64, id raft.ServerID) error {
			return s.Log.StoreLog(&raft.Log{
				Index: index, Term: 1, Type: raft.LogConfiguration,
				Data: raft.EncodeConfiguration(named(id)),
			})
		}
		snapshot := func(index uint64, id raft.ServerID) error {
			sink, err := s.Snapshots.Create(1, index, 1, named(id), 1, nil)
			if err != nil {
				return err
			}
			return sink.Close()
		}

		err := errors.Join(configure(1, "first"), appendEntries(s, 2, 6, 1))
		expect("the bootstrap", "first")
		err = errors.Join(err, snapshot(4, "older"), snapshot(6, "newer"), s.Log.DeleteRange(1, 4))
		expect("two snapshots", "newer")
		err = errors.Join(err, configure(7, "logged"), appendEntries(s, 8, 12, 1))
		expect("a later entry", "logged")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLatestConfigurationOfMissingDirectoryIsEmpty(t *testing.T) {
	got, err := LatestConfiguration(filepath.Join(t.TempDir(), "missing"))
	if err != nil || len(got.Servers) > 0 {
		t.Errorf("LatestConfiguration = %v, %v, want no servers and no error", got, err)
	}
}
