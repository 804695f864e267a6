package storage

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestUnfinishedSnapshotsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	other := filepath.Join(dir, "4-5-6.tmp")
	for _, d := range []string{other, filepath.Join(dir, "1-1-1")} {
		if err := os.Mkdir(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	half, err := newSink(atomicfile.FS{}, dir, raft.SnapshotMeta{ID: "1-2-3"})
	if err != nil {
		t.Fatal(err)
	}
	if err := half.Cancel(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "1-2-3.tmp")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the canceled snapshot = %v, want ErrNotExist", err)
	}
	if err := removeUnfinished(dir); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 || left[0].Name() != "1-1-1" {
		t.Errorf("remaining snapshots = %v, %v; want only 1-1-1", left, err)
	}
}

// Releases up to 0.6.0 stored their snapshots with raft.FileSnapshotStore.
func TestSnapshotsHaveTheFormatOfRaftsStore(t *testing.T) {
	dir := t.TempDir()
	theirs, err := raft.NewFileSnapshotStoreWithLogger(dir, 8, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	ours, err := newSnapshots(Options{Dir: dir, Logger: hclog.NewNullLogger()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("")
	servers := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a:1"}}}
	for i, c := range []struct{ writer, reader raft.SnapshotStore }{{theirs, ours}, {ours, theirs}} {
		index := uint64(9 + i)
		sink, err := c.writer.Create(1, index, 2, servers, 3, transport)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.WriteString(sink, "state")
		if err := errors.Join(err, sink.Close(), sink.Close(), sink.Cancel()); err != nil {
			t.Fatal(err)
		}
		if all, err := c.reader.List(); err != nil || len(all) != i+1 || all[0].ID != sink.ID() {
			t.Fatalf("%T.List() = %v, %v; want %s first", c.reader, all, err, sink.ID())
		}
		meta, r, err := c.reader.Open(sink.ID())
		if err != nil {
			t.Fatal(err)
		}
		state, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil || string(state) != "state" {
			t.Errorf("%T read %q, %v; want the state", c.reader, state, err)
		}
		want := raft.SnapshotMeta{
			Version: 1, ID: sink.ID(), Index: index, Term: 2, Configuration: servers,
			ConfigurationIndex: 3, Size: 5,
		}
		meta.Peers = nil // only for version 0
		if !reflect.DeepEqual(*meta, want) {
			t.Errorf("%T read %+v, want %+v", c.reader, *meta, want)
		}
	}
}

func TestRemovedSnapshotStaysReadableUntilItsReadersClose(t *testing.T) {
	for _, awaitReaders := range []bool{platform.Windows, true} {
		dir := t.TempDir()
		s, err := newSnapshots(Options{Dir: dir, Logger: hclog.NewNullLogger()}, nil)
		if err != nil {
			t.Fatal(err)
		}
		s.awaitReaders = awaitReaders
		sink, err := s.Create(1, 2, 3, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.WriteString(sink, "state")
		if err := errors.Join(err, sink.Close()); err != nil {
			t.Fatal(err)
		}
		open := func() io.ReadCloser {
			_, r, err := s.Open(sink.ID())
			if err != nil {
				t.Fatal(err)
			}
			return r
		}

		open().Close() // must not remove the snapshot
		first, last := open(), open()
		if err := s.Remove(sink.ID()); err != nil {
			t.Fatalf("Remove with open readers: %v", err)
		}
		if all, err := s.List(); err != nil || len(all) != 0 {
			t.Errorf("List() after Remove = %v, %v; want no snapshot", all, err)
		}
		first.Close()
		first.Close() // must not count twice
		if _, err := os.Stat(filepath.Join(s.dir, sink.ID())); awaitReaders && err != nil {
			t.Errorf("Stat with an open reader: %v", err)
		}
		if state, err := io.ReadAll(last); err != nil || string(state) != "state" {
			t.Errorf("read after Remove = %q, %v; want the state", state, err)
		}

		if err := errors.Join(last.Close(), s.Close()); err != nil {
			t.Fatal(err)
		}
		if left, err := os.ReadDir(s.dir); err != nil || len(left) != 0 {
			t.Errorf("files after the last reader = %v, %v; want none", left, err)
		}
	}
}
