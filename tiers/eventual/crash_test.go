package eventual

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

// Close saves the member's state, so the restart uses a copy from before it.
func TestCrashedMemberKeepsItsPeersVectorAndSyncTime(t *testing.T) {
	disks, copied := withDataDirs(t), t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, disks)
		a, b := c.members[0], c.members[1]
		c.net.Partition([]string{a.ip}, []string{b.ip})
		b.do(t, 0, create("/services/a", tiers.Persistent))
		<-time.After(15 * time.Second) // the push is lost
		b.do(t, 0, set("/services/a", "superseded"))
		b.do(t, 0, set("/services/a", "last"))
		c.net.Heal()
		c.until("m1 has synced", func() bool { return a.tier.known().known.Covers(b.tier.origin, 3) })
		<-time.After(2 * saveVectorEvery)
		a.do(t, 0, create("/services/b", tiers.Persistent))
		<-time.After(maxStartAge + time.Second)
		synctest.Wait()
		if err := os.CopyFS(copied, os.DirFS(a.tier.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
		want := a.tier.known().known
		c.stop(a)
		c.stop(b)
		c.options = append(c.options, func(cfg *Config) {
			cfg.Dir, cfg.SoleVoter = copied, func() bool { return false }
		})
		c.start(a)
		if err := a.tier.OutdatedErr(); err != nil {
			t.Errorf("OutdatedErr just after the last sync = %v, want nil", err)
		}
		if got := a.tier.known().known; !covers(got, want) {
			t.Errorf("version vector = %v, want it to cover %v", got, want)
		}
		if got := a.memberInfo(b.name).Addr; got != b.ip+":7400" {
			t.Errorf("address of m2 = %q, want %s:7400", got, b.ip)
		}
	})
}

func TestWritesFailAfterJournalIsDeleted(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, disks)
		m := c.members[0]
		m.do(t, 0, create("/services/a", tiers.Persistent))
		c.restart() // reopens the journal without rewriting it
		if err := os.Remove(filepath.Join(m.tier.cfg.Dir, journalFile)); err != nil {
			t.Fatal(err)
		}
		<-time.After(2 * flushEvery)
		_, err := tiers.Do(t.Context(), m.tier, tiers.Txn{Ops: []tiers.Op{set("/services/a", "x")}})
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("setData = %v, want ErrUnavailable", err)
		}
	})
}

// Without its vector, a restarted member would accept records whose tombstones it has dropped.
func TestCompactedJournalKeepsVersionVector(t *testing.T) {
	dir, want := t.TempDir(), crdt.Vector{remoteOrigin: 5}
	j, err := openJournal(atomicfile.FS{}, dir, crdt.New(), unlimitedDisk(), nil, testLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { j.file.Close() }()
	j.all = func() []*crdt.Record { return nil }
	j.known = func() *message { return &message{known: want, dropped: want} }
	if err := j.rewriteIfItFits(true); err != nil {
		t.Fatal(err)
	}
	if m := load(t, dir); !covers(m.Known(), want) || !covers(m.Dropped(), want) {
		t.Errorf("vectors after a compaction = %v and %v, want %v", m.Known(), m.Dropped(), want)
	}
}
