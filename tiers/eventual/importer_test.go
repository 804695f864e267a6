package eventual

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/tiers"
)

func inServiceDir(path string) bool { return tiers.ParentPath(path) == "/services" }

// copyJournal stores in dir the journal that a crash of m would leave now.
func (m *member) copyJournal(t *testing.T, dir string) {
	t.Helper()
	b, err := os.ReadFile(m.tier.disk.path)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, filepath.Base(m.tier.disk.path)), b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestCollectReturnsZnodesAsTheyWereImported(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		want := []Imported{
			{Path: "/services/box", ACL: tiers.OpenACL, Container: true},
			{Path: "/services/ephemeral", ACL: webOnly, Timeout: time.Minute,
				Stat: tiers.Stat{EphemeralOwner: id}},
			{Path: "/services/ttl", ACL: tiers.OpenACL, TTL: time.Hour},
			{Path: "/services/value", Data: []byte("x"), ACL: webOnly,
				Stat: tiers.Stat{Ctime: 1, Mtime: 2, Version: 3, Aversion: 4, DataLength: 1}},
		}
		m.importZnodes(t, want...)
		got := m.tier.Importer().Collect(inServiceDir)
		for i := range got {
			s := &got[i].Stat
			s.Czxid, s.Mzxid, s.Pzxid = 0, 0, 0 // each tier assigns its own
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("Collect = %+v, want %+v", got, want)
		}
	})
}

// A znode that is only provisionally deleted would reappear when its session resumes.
func TestClearDeletesSelectedZnodesIncludingSuspendedOnes(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		importer := m.tier.Importer()
		m.do(t, id, open(time.Minute))
		m.do(t, id, create("/services/ephemeral", tiers.Ephemeral))
		m.do(t, 0, create("/services/persistent", tiers.Persistent))
		m.do(t, 0, create("/other", tiers.Persistent))
		m.merge(crdt.Record{Path: "/services/suspended", Deleted: true, Session: 9, Ctime: 1})
		if got := importer.Count(inServiceDir); got != 3 {
			t.Errorf("Count = %d, want 3", got)
		}
		importer.Clear(inServiceDir)
		if got := importer.Count(inServiceDir); got != 0 {
			t.Errorf("Count after Clear = %d, want 0", got)
		}
		if !m.has(t, "/other") {
			t.Error("Clear deleted /other, want it kept")
		}
	})
}

func TestChecksumDependsOnSelectedPathsAndData(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		m.do(t, id, open(time.Minute))
		for _, c := range []struct {
			op      tiers.Op
			changes bool
		}{
			{create("/services/a", tiers.Persistent), true},
			{set("/services/a", "x"), true},
			{create("/other", tiers.Persistent), false},
			{create("/services/ephemeral", tiers.Ephemeral), false},
			{create("/services/box", tiers.Container), false},
			{remove("/services/a"), true},
		} {
			before := m.tier.Importer().Checksum(inServiceDir)
			m.do(t, id, c.op)
			if got := m.tier.Importer().Checksum(inServiceDir) != before; got != c.changes {
				t.Errorf("%v %s changed the checksum = %v, want %v", c.op.Kind, c.op.Path, got, c.changes)
			}
		}
	})
}

func TestAwaitReturnsOnlyWhenRecordsAreMergedAndOnDisk(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const path = "/services/a"
		importer := m.tier.Importer()
		m.merge(crdt.Record{Path: "/services/earlier"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		awaited := crdt.Vector{remoteOrigin: 2}
		if err := importer.Await(ctx, awaited); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Await of a missing record = %v, want DeadlineExceeded", err)
		}
		m.merge(crdt.Record{Path: path})
		if err := importer.Await(t.Context(), awaited); err != nil {
			t.Fatalf("Await = %v, want nil", err)
		}
		crashed := t.TempDir()
		m.copyJournal(t, crashed)
		if load(t, crashed).Get(path) == nil {
			t.Errorf("the journal lacks %s after Await, want it stored", path)
		}
	}, withDataDirs(t))
}

// The client expects to find a provisionally deleted znode when it reconnects.
func TestCollectIncludesSuspendedZnodesOfLiveSessions(t *testing.T) {
	const live, ended = 8, 9
	register := &fakeRegister{lives: map[tiers.SessionID]Life{live: LifeLive, ended: LifeEnded}}
	withMember(t, func(t *testing.T, m *member) {
		for path, session := range map[string]int64{"/services/live": live, "/services/ended": ended} {
			r := crdt.Record{Path: path, Deleted: true, Session: session, Ctime: 1}
			m.merge(r)
			m.tier.view.mu.Lock()
			m.tier.writer.trackSuspended(&r)
			m.tier.view.mu.Unlock()
		}
		got := m.tier.Importer().Collect(inServiceDir)
		if len(got) != 1 || got[0].Stat.EphemeralOwner != live {
			t.Errorf("Collect = %+v, want only the znode of the live session", got)
		}
	}, func(cfg *Config) { cfg.Register, cfg.Expire = register, false })
}

func TestImportedEphemeralSupersedesTombstoneThatOnlyOtherMembersRetain(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		const path, session = "/services/a", 9
		earlier := millisToClock(time.Now().Add(-time.Minute).UnixMilli())
		m.importZnodes(t, Imported{Path: path, ACL: tiers.OpenACL, Timeout: time.Minute,
			Stat: tiers.Stat{EphemeralOwner: session}})
		m.merge(crdt.Record{Path: path, Deleted: true, Ended: session, Epoch: earlier, Clock: earlier})
		if !m.has(t, path) {
			t.Errorf("%s is missing after an older tombstone has arrived, want it visible", path)
		}
	})
}
