package eventual

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/format/servicemarker"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

const (
	fsyncTime   = 10 * time.Millisecond
	diskSession = tiers.SessionID(5)
)

// diskMember is a single member whose journal has fsyncs that take fake time, or fail. It has
// opened diskSession.
type diskMember struct {
	*member
	peernet.Network
	cluster *cluster

	mu      sync.Mutex
	fsync   time.Duration
	perMiB  time.Duration // the time for which each MiB delays an fsync of a compaction's file
	synced  int64         // the size of that file at its last fsync
	failure error
	logged  bytes.Buffer
}

func withDiskMember(t *testing.T, test func(*testing.T, *diskMember)) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		m := &diskMember{member: &member{name: "m1", ip: "10.0.0.1", dir: dir}}
		m.cluster = newCluster(t, 0, withMemberNumbers, func(cfg *Config) { cfg.Logger = newLogger(m) })
		m.cluster.members = []*member{m.member}
		m.wrap = func(n peernet.Network) peernet.Network {
			m.Network = n
			return m
		}
		m.cluster.start(m.member)
		m.member.do(t, diskSession, open(time.Hour))
		m.setDisk(fsyncTime, nil)
		test(t, m)
	})
}

func (m *diskMember) setDisk(fsync time.Duration, failure error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fsync, m.failure = fsync, failure
}

// SimulatedFiles implements simhook.Disk.
func (m *diskMember) SimulatedFiles() atomicfile.FS {
	return atomicfile.FS{Fsync: func(f *os.File) error {
		name := filepath.Base(f.Name())
		if !strings.HasPrefix(name, journalFile) {
			return nil
		}
		info, err := f.Stat()
		if err != nil {
			return err
		}
		m.mu.Lock()
		duration, failure := m.fsync, m.failure
		if name != journalFile {
			duration = time.Duration((info.Size()-m.synced)>>20) * m.perMiB
			m.synced = info.Size()
		}
		m.mu.Unlock()
		<-time.After(duration)
		return failure
	}}
}

// Write receives the member's log.
func (m *diskMember) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logged.Write(b)
}

func (m *diskMember) warnings() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return strings.Count(m.logged.String(), "journal is behind")
}

func (m *diskMember) start(t *testing.T, ops ...tiers.Op) *tiers.Pending {
	return m.tier.Submit(t.Context(), tiers.Txn{Session: diskSession, Ops: ops})
}

// timeWrite returns how long a successful write takes.
func (m *diskMember) timeWrite(t *testing.T, ops ...tiers.Op) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := m.start(t, ops...).Wait(t.Context()); err != nil {
		t.Fatalf("%v %s = %v, want nil", ops[0].Kind, ops[0].Path, err)
	}
	return time.Since(began)
}

// saved reports whether a crash would leave a znode at path.
func (m *diskMember) saved(t *testing.T, path string) bool {
	t.Helper()
	dir := t.TempDir()
	b, err := os.ReadFile(filepath.Join(m.dir, journalFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, journalFile), b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	r := load(t, dir).Get(path)
	return r != nil && !r.Deleted
}

func withData(op tiers.Op, data string) tiers.Op {
	op.Data = []byte(data)
	return op
}

func TestOnlyWritesOfNonEphemeralZnodesWaitForJournal(t *testing.T) {
	const p, e, path = "/services/persistent", "/services/ephemeral", "/services/new"
	ttl := create(path, tiers.PersistentTTL)
	ttl.TTL = time.Hour
	setACL := func(path string) tiers.Op {
		return tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: tiers.OpenACL, Version: tiers.AnyVersion}
	}
	withParents := func(mode tiers.CreateMode) tiers.Op {
		op := create(path+"/a/b", mode)
		op.AutoCreate = tiers.AutoCreate{Levels: 2, Inherit: tiers.InheritShared}
		return op
	}
	for name, c := range map[string]struct {
		ops   []tiers.Op
		waits bool
	}{
		"create":                 {[]tiers.Op{create(path, tiers.Persistent)}, true},
		"create without data":    {[]tiers.Op{withData(create(path, tiers.Persistent), "")}, true},
		"sequential create":      {[]tiers.Op{create(path, tiers.PersistentSequential)}, true},
		"create with a TTL":      {[]tiers.Op{ttl}, true},
		"container with data":    {[]tiers.Op{create(path, tiers.Container)}, true},
		"create with parents":    {[]tiers.Op{withParents(tiers.Persistent)}, true},
		"setData":                {[]tiers.Op{set(p, "x")}, true},
		"setData of the marker":  {[]tiers.Op{set(p, servicemarker.Data)}, true},
		"setACL":                 {[]tiers.Op{setACL(p)}, true},
		"delete":                 {[]tiers.Op{remove(p)}, true},
		"multi of mixed deletes": {[]tiers.Op{remove(p), remove(e)}, true},

		"ephemeral create":       {[]tiers.Op{create(path, tiers.Ephemeral)}, false},
		"ephemeral with parents": {[]tiers.Op{withParents(tiers.Ephemeral)}, false},
		"ephemeral setData":      {[]tiers.Op{set(e, "x")}, false},
		"ephemeral setACL":       {[]tiers.Op{setACL(e)}, false},
		"ephemeral delete":       {[]tiers.Op{remove(e)}, false},
		"close of the session":   {[]tiers.Op{{Kind: tiers.OpCloseSession}}, false},
		"empty container":        {[]tiers.Op{withData(create(path, tiers.Container), "")}, false},
		"marked directory": {
			[]tiers.Op{withData(create(path, tiers.Persistent), servicemarker.Data)}, false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDiskMember(t, func(t *testing.T, m *diskMember) {
				m.timeWrite(t, create(e, tiers.Ephemeral))
				m.timeWrite(t, create(p, tiers.Persistent))
				want := time.Duration(0)
				if c.waits {
					want = fsyncTime
				}
				if got := m.timeWrite(t, c.ops...); got != want {
					t.Errorf("the write took %v, want %v", got, want)
				}
			})
		})
	}
}

// This is the sequence of kazoo's makepath, and of Curator's creatingParentsIfNeeded.
func TestMissingParentsOfRegistrationDoNotWaitForJournal(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		instance := create("/services/app/web/1", tiers.Ephemeral)
		if _, err := m.start(t, instance).Wait(t.Context()); !errors.Is(err, tiers.ErrNoNode) {
			t.Fatalf("create without a parent = %v, want ErrNoNode", err)
		}
		for _, step := range []struct {
			op   tiers.Op
			want time.Duration
		}{
			{withData(create("/services/ap", tiers.Persistent), ""), fsyncTime},
			{withData(create("/services/app", tiers.Persistent), ""), 0},
			{withData(create("/services/app/web", tiers.Persistent), "settings"), fsyncTime},
			{instance, 0},
			{remove(instance.Path), 0},
			{remove("/services/app/web"), fsyncTime},
			{withData(create("/services/app/web", tiers.Persistent), ""), fsyncTime},
		} {
			if got := m.timeWrite(t, step.op); got != step.want {
				t.Errorf("%v %s took %v, want %v", step.op.Kind, step.op.Path, got, step.want)
			}
		}
	})
}

func TestAcknowledgedWriteIsInJournal(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		const path = "/services/a"
		m.timeWrite(t, create(path, tiers.Persistent))
		if !m.saved(t, path) {
			t.Errorf("the journal lacks %s after its create", path)
		}
		m.timeWrite(t, remove(path))
		if m.saved(t, path) {
			t.Errorf("the journal has %s after its delete", path)
		}
	})
}

func TestWritesDuringFsyncShareTheNextOne(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		began := time.Now()
		m.start(t, create("/services/first", tiers.Persistent))
		synctest.Wait()
		var results []*tiers.Pending
		for i := range 100 {
			results = append(results, m.start(t, create(fmt.Sprint("/services/", i), tiers.Persistent)))
		}
		for i, p := range results {
			if _, err := p.Wait(t.Context()); err != nil || time.Since(began) != 2*fsyncTime {
				t.Fatalf("write %d = %v after %v, want nil after two fsyncs", i, err, time.Since(began))
			}
		}
	})
}

func TestRequestsAfterDelayedResultAreAppliedImmediately(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		const path = "/services/a"
		first := m.start(t, withData(create(path, tiers.Persistent), "first"))
		read := m.tier.Follow(t.Context(), tiers.Query{Path: path, Want: tiers.WantData}, first)
		m.start(t, set(path, "second"))
		if got := m.timeWrite(t, create(path+"/child", tiers.Ephemeral)); got != 0 {
			t.Errorf("an ephemeral create took %v, want 0", got)
		}
		if r, err := read.Wait(t.Context()); err != nil || string(r.View.Data) != "first" {
			t.Errorf("the read between two writes = %q, %v; want first", r.View.Data, err)
		}
	})
}

func TestCanceledWaitForJournalHasUnknownOutcome(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		ctx, cancel := context.WithTimeout(t.Context(), fsyncTime/2)
		defer cancel()
		p := m.tier.Submit(ctx, tiers.Txn{Ops: []tiers.Op{create("/services/a", tiers.Persistent)}})
		if _, err := p.Wait(t.Context()); !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("create = %v, want ErrUnknownOutcome", err)
		}
	})
}

func TestWritesSkipBadDiskUntilJournalHasCaughtUp(t *testing.T) {
	for name, c := range map[string]struct {
		fsync   time.Duration
		failure error
		first   time.Duration
	}{
		"stalled": {fsync: 8 * time.Second, first: maxDelay},
		"slow":    {fsync: maxDelay + fsyncTime, first: maxDelay},
		"failing": {fsync: fsyncTime, failure: syscall.EIO, first: fsyncTime},
	} {
		t.Run(name, func(t *testing.T) {
			withDiskMember(t, func(t *testing.T, m *diskMember) {
				const path = "/services/a"
				m.setDisk(c.fsync, c.failure)
				if got := m.timeWrite(t, create(path, tiers.Persistent)); got != c.first {
					t.Errorf("the first write took %v, want %v", got, c.first)
				}
				for range 20 {
					if got := m.timeWrite(t, set(path, "x")); got != 0 {
						t.Fatalf("a later write took %v, want 0", got)
					}
					<-time.After(maxDelay / 4)
				}
				if got := m.warnings(); got != 1 {
					t.Errorf("logged %d warnings, want 1", got)
				}

				m.setDisk(fsyncTime, nil)
				<-time.After(c.fsync + 2*retryDisk)
				if got := m.timeWrite(t, set(path, "y")); got != fsyncTime {
					t.Errorf("a write after the recovery took %v, want %v", got, fsyncTime)
				}
			})
		})
	}
}

func TestWaitIsLimitedFromTheWriteAndNotFromItsFsync(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		m.setDisk(maxDelay*3/4, nil)
		m.start(t, create("/services/a", tiers.Persistent))
		synctest.Wait()
		if got := m.timeWrite(t, create("/services/b", tiers.Persistent)); got != maxDelay {
			t.Errorf("the write during an fsync took %v, want %v", got, maxDelay)
		}
	})
}

func TestStallReleasesAllWaitingWritesWithOneWarning(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		m.setDisk(5*maxDelay, nil)
		m.start(t, create("/services/a", tiers.Persistent))
		<-time.After(maxDelay / 2)
		if got := m.timeWrite(t, create("/services/b", tiers.Persistent)); got != maxDelay/2 {
			t.Errorf("the second write took %v, want %v", got, maxDelay/2)
		}
		if got := m.warnings(); got != 1 {
			t.Errorf("logged %d warnings, want 1", got)
		}
	})
}

func TestFollowWaitsForRequestOfAnotherTier(t *testing.T) {
	withMember(t, func(t *testing.T, m *member) {
		other := new(tiers.Pending)
		read := m.tier.Follow(t.Context(), tiers.Query{Path: "/services"}, other)
		if read.Answered() {
			t.Error("the read completed before the request that it follows")
		}
		other.Complete(tiers.Receipt{}, nil)
		if _, err := read.Wait(t.Context()); err != nil {
			t.Errorf("read = %v, want nil", err)
		}
	})
}

func TestCloseAcknowledgesWaitingWritesOnlyAfterTheirFsync(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		began := time.Now()
		m.start(t, create("/services/a", tiers.Persistent))
		synctest.Wait()
		p := m.start(t, create("/services/b", tiers.Persistent))
		var took time.Duration
		p.Then(func(tiers.Receipt, error) { took = time.Since(began) })
		m.cluster.stop(m.member)
		if _, err, done := p.Result(); !done || err != nil || took != 2*fsyncTime {
			t.Errorf("write = %v (done: %t) after %v, want nil after two fsyncs", err, done, took)
		}
	})
}

func TestWritesStayDurableDuringLongCompaction(t *testing.T) {
	withDiskMember(t, func(t *testing.T, m *diskMember) {
		large := func(i int) tiers.Op {
			op := create(fmt.Sprint("/services/large", i), tiers.Persistent)
			op.Data = make([]byte, maxData)
			return op
		}
		m.mu.Lock()
		m.perMiB = 55 * time.Millisecond // 16 MiB take less than maxDelay, and all 20 MiB more
		m.mu.Unlock()
		before, err := os.Stat(filepath.Join(m.dir, journalFile))
		// Windows reads a file's identity at its first comparison.
		if err != nil || !os.SameFile(before, before) {
			t.Fatalf("cannot identify the journal (error: %v)", err)
		}

		for i := range minRewrite/maxData - 1 {
			m.timeWrite(t, large(i))
		}
		m.start(t, large(-1))
		m.start(t, large(-2))
		<-time.After(3 * fsyncTime)
		m.timeWrite(t, create("/services/during", tiers.Persistent))
		<-time.After(2 * maxDelay)
		m.timeWrite(t, create("/services/after", tiers.Persistent))

		if after, err := os.Stat(filepath.Join(m.dir, journalFile)); err != nil || os.SameFile(before, after) {
			t.Fatalf("the journal was not replaced (error: %v), want a compaction", err)
		}
		if got := m.warnings(); got != 0 {
			t.Errorf("logged %d warnings, want none", got)
		}
		for _, path := range []string{"/services/during", "/services/after"} {
			if !m.saved(t, path) {
				t.Errorf("the compacted journal lacks %s", path)
			}
		}
	})
}
