package strong

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
)

// The tests of small disks use a tenth of realistic sizes.
const (
	mib              = 1 << 20
	smallDiskReserve = 4 * mib
	smallDiskValue   = 50 << 10
	// smallDiskRate is how fast a snapshot is written, in bytes per second. A burst is faster.
	smallDiskRate = 16 * mib
)

// smallDisk derives a member's free space from the contents of its simulated disk.
type smallDisk struct {
	*simdisk.Disk
	size       atomic.Int64
	otherFiles atomic.Int64
	sinks      sync.Map     // the keys are the open *smallDiskSink
	readers    sync.Map     // the keys are the open *smallDiskReader
	started    atomic.Int64 // number of snapshots that were started or received
	lowest     atomic.Int64 // the least free space at any write

	failSnapshots atomic.Bool
}

func (d *smallDisk) free() int64 {
	for { // repeat if a snapshot was committed meanwhile, so that it counts exactly once
		used, unlisted := d.Used(), int64(0)
		for sink := range d.sinks.Range {
			unlisted += sink.(*smallDiskSink).unlisted()
		}
		for reader := range d.readers.Range {
			unlisted += reader.(*smallDiskReader).unlisted()
		}
		if d.Used() == used {
			return max(0, d.size.Load()-d.otherFiles.Load()-used-unlisted)
		}
	}
}

// resize sets the size of the disk, and how much of it other files occupy.
func (d *smallDisk) resize(size, otherFiles int64) {
	d.size.Store(size)
	d.otherFiles.Store(otherFiles)
	d.Set(simdisk.Faults{Capacity: size - otherFiles})
	d.lowest.Store(d.free())
}

func (d *smallDisk) observe() {
	if free := d.free(); free < d.lowest.Load() {
		d.lowest.Store(free)
	}
}

func (d *smallDisk) tune(cfg *Config) {
	cfg.tune = nil // use the default thresholds for snapshots
	cfg.DiskReserve = smallDiskReserve
	cfg.Space = func() (free, total uint64, err error) {
		d.observe()
		return uint64(d.free()), uint64(d.size.Load()), nil
	}
	cfg.Stores = func() (*Stores, error) {
		log, stable, snapshots := d.Open()
		return &Stores{Log: log, Stable: stable, Snapshots: smallDiskSnapshots{snapshots, d}}, nil
	}
}

// smallDiskSnapshots makes unfinished snapshots take space and time. As in a file system, a removed
// snapshot keeps its space while it is open.
type smallDiskSnapshots struct {
	raft.SnapshotStore
	disk *smallDisk
}

func (s smallDiskSnapshots) Remove(id string) error {
	return s.SnapshotStore.(interface{ Remove(string) error }).Remove(id)
}

func (s smallDiskSnapshots) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64,
	trans raft.Transport,
) (raft.SnapshotSink, error) {
	s.disk.started.Add(1)
	if s.disk.failSnapshots.Load() {
		return nil, fs.ErrPermission
	}
	sink, err := s.SnapshotStore.Create(v, index, term, c, configIndex, trans)
	if err != nil {
		return nil, err
	}
	counted := &smallDiskSink{SnapshotSink: sink, store: s}
	s.disk.sinks.Store(counted, nil)
	return counted, nil
}

// unlisted returns size unless the snapshot is listed, in which case the simulated disk counts it.
func (s smallDiskSnapshots) unlisted(id string, size int64) int64 {
	all, _ := s.List() // these tests inject no read errors
	if slices.ContainsFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == id }) {
		return 0
	}
	return size
}

func (s smallDiskSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	counted := &smallDiskReader{r, s, meta}
	s.disk.readers.Store(counted, nil)
	return meta, counted, nil
}

type smallDiskReader struct {
	io.ReadCloser
	store smallDiskSnapshots
	meta  *raft.SnapshotMeta
}

func (r *smallDiskReader) unlisted() int64 { return r.store.unlisted(r.meta.ID, r.meta.Size) }

func (r *smallDiskReader) Read(b []byte) (int, error) {
	if _, open := r.store.disk.readers.Load(r); !open {
		return 0, fs.ErrClosed
	}
	return r.ReadCloser.Read(b)
}

func (r *smallDiskReader) Close() error {
	r.store.disk.readers.Delete(r)
	return r.ReadCloser.Close()
}

type smallDiskSink struct {
	raft.SnapshotSink
	store smallDiskSnapshots
	size  atomic.Int64
}

func (s *smallDiskSink) unlisted() int64 { return s.store.unlisted(s.ID(), s.size.Load()) }

func (s *smallDiskSink) Write(b []byte) (int, error) {
	<-time.After(time.Duration(len(b)) * time.Second / smallDiskRate)
	n, err := s.SnapshotSink.Write(b)
	s.size.Add(int64(n))
	s.store.disk.observe()
	return n, err
}

func (s *smallDiskSink) Close() error {
	defer s.store.disk.sinks.Delete(s)
	return s.SnapshotSink.Close()
}

func (s *smallDiskSink) Cancel() error {
	defer s.store.disk.sinks.Delete(s)
	return s.SnapshotSink.Cancel()
}

// smallDiskCluster is a cluster whose members have a smallDisk each.
type smallDiskCluster struct {
	*faultCluster
	leader *faultMember // at the start
	disks  map[string]*smallDisk
}

// runWithSmallDisks runs f with a cluster whose disks have the given size, and the znode /hot.
func runWithSmallDisks(
	t *testing.T, members int, size int64, f func(t *testing.T, c *smallDiskCluster),
) {
	faketime.Test(t, func(t *testing.T) {
		c := &smallDiskCluster{disks: make(map[string]*smallDisk)}
		c.faultCluster = newFaultCluster(t, 1, members, func(cfg *Config) {
			c.disks[cfg.Name].tune(cfg)
		})
		defer c.stop()
		for _, m := range c.members {
			c.disks[m.name] = &smallDisk{Disk: m.disk}
			c.disks[m.name].resize(size, 0)
		}
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.leader = c.awaitLeader(t)
		c.leader.write(t, "/hot")
		f(t, c)
	})
}

// fill creates the znodes /n0, /n1 and so on with the given total size, and returns their number.
func (c *smallDiskCluster) fill(size int) int {
	c.t.Helper()
	n := size / smallDiskValue
	value := string(make([]byte, smallDiskValue))
	for i := range n {
		if err := c.leader.try(c.t, create(fmt.Sprint("/n", i), value, tiers.Persistent)); err != nil {
			c.t.Fatalf("create %d of %d = %v, want success", i, n, err)
		}
	}
	return n
}

// overwriting describes a series of writes to /hot.
type overwriting struct {
	total   int
	value   int           // bytes per write; the default is smallDiskValue
	writers int           // the default is 1
	pause   time.Duration // before each write
}

// tryOverwrite runs o at the first leader. Each writer stops at its first error.
func (c *smallDiskCluster) tryOverwrite(o overwriting) error {
	if o.value == 0 {
		o.value = smallDiskValue
	}
	op := set("/hot", string(make([]byte, o.value)))
	errs := make([]error, max(1, o.writers))
	var writers sync.WaitGroup
	for w := range errs {
		writers.Go(func() {
			for done := 0; done < o.total; done += o.value * len(errs) {
				<-time.After(o.pause)
				if err := c.leader.try(c.t, op); err != nil {
					errs[w] = fmt.Errorf("after %d of %d MiB: %w", done/mib, o.total/mib, err)
					return
				}
			}
		})
	}
	writers.Wait()
	return errors.Join(errs...)
}

func (c *smallDiskCluster) overwrite(o overwriting) {
	c.t.Helper()
	if err := c.tryOverwrite(o); err != nil {
		c.t.Fatalf("overwrite = %v, want success", err)
	}
}

// awaitWrites waits until the first leader accepts a write.
func (c *smallDiskCluster) awaitWrites() {
	c.t.Helper()
	until(c.t, "a write succeeds", 10*time.Second, func() bool {
		return c.leader.currentTier() != nil && c.leader.try(c.t, set("/hot", "")) == nil
	})
}

// expectHealthy checks that all members catch up, and that no disk has been critically full.
func (c *smallDiskCluster) expectHealthy() {
	c.t.Helper()
	for _, m := range c.members {
		m.awaitApplied(c.t, c.leader, 30*time.Second)
		if got := c.disks[m.name].lowest.Load(); got < smallDiskReserve/8 {
			c.t.Errorf("%s had only %d KiB free, want at least an eighth of the reserve",
				m.name, got>>10)
		}
		until(c.t, m.name+" reports no disk problem", 5*time.Second, func() bool {
			return m.currentTier().Status().Disk == ""
		})
	}
}
