package eventual

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/boundary"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const counterPath = "/services/counter"

var (
	setCounter    = tiers.Op{Kind: tiers.OpSetData, Path: counterPath, Version: tiers.AnyVersion}
	setCounterACL = tiers.Op{Kind: tiers.OpSetACL, Path: counterPath, ACL: tiers.OpenACL,
		Version: tiers.AnyVersion}
)

func (m *member) expectVersions(t *testing.T, version, aversion int32) {
	t.Helper()
	if s := m.inspect(t, counterPath, 0).Stat; s.Version != version || s.Aversion != aversion {
		t.Errorf("%s: version and ACL version = %d and %d, want %d and %d",
			m.name, s.Version, s.Aversion, version, aversion)
	}
}

// writeUnchecked publishes a record of counterPath as a faulty member would.
func (m *member) writeUnchecked(edit func(*crdt.Record)) *crdt.Record {
	m.tier.view.mu.Lock()
	defer m.tier.view.mu.Unlock()
	r := m.tier.writer.next(counterPath, time.Now())
	edit(r)
	m.tier.writer.commit(r)
	m.tier.publish([]*crdt.Record{r})
	return r
}

func TestVersionsWrapToZero(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		m.importZnodes(t, Imported{Path: counterPath, ACL: tiers.OpenACL,
			Stat: tiers.Stat{Version: math.MaxInt32, Aversion: math.MaxInt32}})
		m.do(t, 0, setCounter)
		m.do(t, 0, setCounterACL)
		m.expectVersions(t, 0, 0)
	})
}

func TestVersionConditionFollowsWrapWithinTransaction(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		m.importZnodes(t, Imported{Path: counterPath, ACL: tiers.OpenACL, Timeout: time.Minute,
			Stat: tiers.Stat{Version: math.MaxInt32, EphemeralOwner: id}})
		m.do(t, id, open(time.Minute))
		ifZero := setCounter
		ifZero.Version = 0
		txn := tiers.Txn{Session: id, Ops: []tiers.Op{setCounter, ifZero}}
		if _, err := tiers.Do(t.Context(), m.tier, txn); err != nil {
			t.Fatalf("setData that expects version 0 after the wrap = %v, want nil", err)
		}
		m.expectVersions(t, 1, 0)
	})
}

func TestRestoreAlwaysChangesVersion(t *testing.T) {
	const limit = math.MaxInt32
	for _, c := range []struct{ saved, current, want int32 }{
		{3, 7, 8}, {7, 3, 8}, {3, limit, 0}, {limit, limit, 0}, {limit, 0, 1},
	} {
		if got := restoredVersion(c.saved, c.current); got != c.want {
			t.Errorf("restoredVersion(%d, %d) = %d, want %d", c.saved, c.current, got, c.want)
		}
	}
}

// The first member writes the versions that release 0.6.0 writes after a wrap.
func TestNegativeVersionsAreRepairedFromPeerAndJournal(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) { cfg.Dir = filepath.Join(dir, cfg.Name) })
		old, peer := c.members[0], c.members[1]
		old.writeUnchecked(func(r *crdt.Record) {
			r.Version, r.Aversion = math.MinInt32+2, math.MinInt32
		})
		time.Sleep(time.Second) // the next record gets a frame of its own
		old.do(t, 0, create("/services/later", tiers.Persistent))
		c.until("the later write has replicated", func() bool { return peer.has(t, "/services/later") })
		peer.expectVersions(t, 2, 0)

		c.stop(peer)
		c.stop(old)
		c.start(old)
		old.expectVersions(t, 2, 0)
		if !old.has(t, "/services/later") {
			t.Error("the write after the negative version is missing after a restart")
		}
	})
}

// writeJournal writes a journal with one frame for each record, and returns dir. Each frame has the
// version vector that covers its record.
func writeJournal(t *testing.T, dir string, rs ...*crdt.Record) string {
	t.Helper()
	var b []byte
	for _, r := range rs {
		var err error
		b, err = appendFrame(b, &message{records: []*crdt.Record{r}, known: crdt.Vector{r.Origin: r.Seq}})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, journalFile), b, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMalformedJournalRecordIsReportedAndNotMarkedAsReceived(t *testing.T) {
	bad := record("/bad", 2)
	bad.Timeout = -1
	dir := writeJournal(t, t.TempDir(), record("/a", 1), bad, record("/b", 3))
	if _, err := openJournal(atomicfile.FS{}, dir, crdt.New(), unlimitedDisk(), nil, testLogger()); !errors.Is(err, errBadRecord) {
		t.Errorf("openJournal with a malformed record in the middle = %v, want errBadRecord", err)
	}

	var log syncLog
	m := crdt.New()
	j, err := openJournal(atomicfile.FS{}, writeJournal(t, dir, record("/a", 1), bad), m, unlimitedDisk(), nil, newLogger(&log))
	if err != nil {
		t.Fatal(err)
	}
	defer j.close()
	if m.Known().Covers(bad.Origin, bad.Seq) {
		t.Error("the malformed last record is marked as received")
	}
	if log.count("/bad") != 1 {
		t.Errorf("log = %q, want a report of /bad", log.lines)
	}
}

// syncLog collects the log lines of running members.
type syncLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *syncLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

func (l *syncLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(strings.Join(l.lines, ""), text)
}

func TestMalformedPeerRecordIsReportedAndNotMarkedAsReceived(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var log syncLog
		c := newCluster(t, 2, func(cfg *Config) { cfg.Logger = newLogger(&log) })
		faulty, peer := c.members[0], c.members[1]
		bad := faulty.writeUnchecked(func(r *crdt.Record) { r.Timeout = -1 })
		faulty.do(t, 0, create("/services/later", tiers.Persistent))
		time.Sleep(repeatRejection * 3 / 2)
		if peer.tier.known().known.Covers(bad.Origin, bad.Seq) {
			t.Error("the malformed record is marked as received")
		}
		if n := log.count("the session timeout is out of range"); n != 2 {
			t.Errorf("the record was reported %d times in 1.5 intervals, want 2", n)
		}

		faulty.writeUnchecked(func(*crdt.Record) {})
		c.until("replication resumes", func() bool { return peer.has(t, "/services/later") })
	})
}

// Every record that the tier writes must decode unchanged. A negative version would be repaired, so
// this also shows that release 0.6.0 can read the records.
func TestWrittenRecordsDecodeAtLimits(t *testing.T) {
	const seeds, steps = 10, 100
	for seed := range uint64(seeds) {
		withMember(t, func(t *testing.T, m *member) {
			s := boundary.New(seed)
			for step := range steps {
				before := m.tier.known().known
				m.writeAtLimits(t, s)
				m.checkRecordsDecode(t, before, fmt.Sprintf("seed %d, step %d", seed, step))
			}
		})
	}
}

// writeAtLimits attempts a random write with extreme values. The tier may refuse it.
func (m *member) writeAtLimits(t *testing.T, s boundary.Source) {
	const longest = maxTimeout * time.Millisecond
	z := Imported{
		Path:    boundary.Pick(s, "/services/a", "/services/a/b", "/services/c"),
		Data:    boundary.Pick(s, nil, []byte{}, []byte("x")),
		Stat:    *boundary.Fill[tiers.Stat](s),
		TTL:     boundary.Pick(s, 0, 0, 0, 1, time.Millisecond, tiers.MaxTTL, tiers.MaxTTL+time.Millisecond),
		Timeout: boundary.Pick(s, -time.Millisecond, 1, time.Minute, longest, longest+time.Millisecond),
		ACL:     slices.Clone(tiers.OpenACL),
	}
	for i := range boundary.Pick(s, 0, 0, 0, 0, 0, 0, 1, tiers.MaxACL-1, tiers.MaxACL) {
		z.ACL = append(z.ACL,
			tiers.ACL{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "sasl", ID: fmt.Sprint(i)}})
	}
	session := boundary.Pick[tiers.SessionID](s, 0, 0, -2, math.MinInt64, math.MaxInt64)
	z.Stat.EphemeralOwner = session
	op := tiers.Op{Path: z.Path, Data: z.Data, ACL: z.ACL, Version: tiers.AnyVersion, Timeout: z.Timeout}
	switch importer := m.tier.Importer(); s.IntN(6) {
	case 0:
		importer.Write([]Imported{z})
	case 1:
		z.Stat.EphemeralOwner = 0
		importer.Restore([]Imported{z})
	case 2:
		op.Kind = boundary.Pick(s, tiers.OpCreate, tiers.OpCreate, tiers.OpDelete, tiers.OpOpenSession,
			tiers.OpOpenSession, tiers.OpCloseSession)
		op.Mode, op.TTL = tiers.CreateMode(s.IntN(8)), z.TTL
	default:
		op.Kind = boundary.Pick(s, tiers.OpSetData, tiers.OpSetACL)
	}
	if op.Kind != 0 {
		tiers.Do(t.Context(), m.tier, tiers.Txn{Session: session, Ops: []tiers.Op{op}})
	}
}

// checkRecordsDecode checks the records that were written after the given version vector.
func (m *member) checkRecordsDecode(t *testing.T, after crdt.Vector, when string) {
	t.Helper()
	m.tier.view.mu.RLock()
	want, known, _ := m.tier.view.records.Delta(after, nil, math.MaxInt)
	m.tier.view.mu.RUnlock()
	frame, err := appendFrame(nil, &message{records: want, known: known})
	if err != nil {
		t.Fatalf("%s: appendFrame = %v, want nil", when, err)
	}
	got, _, err := readFrame(frame)
	if err != nil {
		t.Fatalf("%s: readFrame = %v, want nil", when, err)
	}
	for i, r := range got.records {
		if !reflect.DeepEqual(r, want[i]) {
			t.Fatalf("%s: decoded record = %.20v, want %.20v", when, r, want[i])
		}
	}
}
