// Package simdisk is an in-memory disk for running whole clusters in testing/synctest bubbles. It
// implements Raft's log, stable and snapshot stores with fsync semantics, and simulates disk
// faults. It uses only timers and mutexes, so fake time advances whenever all goroutines are
// blocked.
package simdisk

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// Tail specifies which unsynced writes survive a crash.
type Tail uint8

const (
	TailKept Tail = iota // all survive in the page cache, which a later power failure may lose
	TailLost             // none survive
	TailTorn             // a random prefix of the entries survives; single values are atomic
)

func (t Tail) String() string { return [...]string{"tail kept", "tail lost", "tail torn"}[t] }

// Faults describes the faults of a disk. The zero value is a healthy disk.
type Faults struct {
	// Stall blocks writes and fsyncs until a later Set clears it. Reads still succeed, as if from
	// the page cache.
	Stall bool
	// Slow is extra latency for each fsync.
	Slow time.Duration
	// Capacity is the size of the disk in bytes, or 0 for no limit. Writes that exceed it fail with
	// ENOSPC and store nothing. Deleting data frees space.
	Capacity int64
	// FailWrites is the number of upcoming log writes that fail with EIO and store nothing.
	FailWrites int
	FailAny    bool // apply FailWrites to all stores and to log truncation too
	// Lies simulates a disk that acknowledges fsync too early: for this long after a log write, a
	// crash may still lose it. No system is safe on such a disk, so it is used only to verify that
	// the test harness detects the data loss.
	Lies time.Duration
}

// Disk is a simulated disk, which outlives the simulated processes that use it. It is safe for
// concurrent use.
type Disk struct {
	mu           sync.Mutex
	rand         *rand.Rand
	latency      time.Duration // the duration of an fsync; guarded by mu
	faults       Faults        // guarded by mu
	changed      chan struct{} // guarded by mu; closed and replaced when faults change, and at a crash
	mounted      *mount        // the current process's view of the disk; guarded by mu
	fsyncs       int64         // guarded by mu
	skipOpenSync bool          // guarded by mu; see Trust
	hooks        Hooks         // guarded by mu
}

// New returns an empty disk with the given fsync latency. The seed determines its torn writes and
// corruption.
func New(seed uint64, latency time.Duration) *Disk {
	d := &Disk{latency: latency, rand: rand.New(rand.NewPCG(seed, 0xd15c)), changed: make(chan struct{})}
	d.mounted = newMount(d)
	return d
}

// AddLatency lengthens each fsync. Unlike Faults.Slow, that outlasts Set.
func (d *Disk) AddLatency(latency time.Duration) {
	d.mu.Lock()
	d.latency += latency
	d.mu.Unlock()
}

// Set replaces the disk's current faults with f.
func (d *Disk) Set(f Faults) {
	d.mu.Lock()
	d.faults = f
	d.wake()
	d.mu.Unlock()
}

// Faults returns the current faults. FailWrites is the number of failures that remain.
func (d *Disk) Faults() Faults {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.faults
}

// Used returns the number of bytes stored, which counts toward Faults.Capacity.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mounted.size()
}

// Fsyncs returns the number of fsyncs so far.
func (d *Disk) Fsyncs() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fsyncs
}

// Flying returns the number of writes in flight.
func (d *Disk) Flying() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.mounted.inFlight)
}

// wake makes all blocked writes recheck the disk's state. Callers hold mu.
func (d *Disk) wake() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// Crash simulates a crash of the process that uses the disk. tail determines which of its
// unfinished writes survive. The process's stores keep working on a private copy, so it can still
// be shut down normally, but its writes no longer reach the disk.
func (d *Disk) Crash(tail Tail) {
	d.mu.Lock()
	defer d.mu.Unlock()
	old := d.mounted
	next := newMount(d)
	next.first = old.first
	next.entries = slices.Clone(old.entries)
	next.stable = maps.Clone(old.stable)
	next.snapshots = slices.Clone(old.snapshots)
	if tail != TailKept {
		if i := slices.IndexFunc(next.entries, func(e entry) bool { return e.unsynced }); i >= 0 {
			next.entries = next.entries[:i]
		}
		now := time.Now()
		for n := len(next.entries); n > 0 && next.entries[n-1].durableAt.After(now); n-- {
			next.entries = next.entries[:n-1]
		}
	}
	flushed := len(next.entries)
	for _, w := range old.inFlight {
		switch {
		case tail == TailLost:
		case w.entries == nil:
			if tail == TailKept || d.rand.IntN(2) == 0 {
				w.apply(next, 0)
			}
		default:
			n := len(w.entries)
			if tail == TailTorn {
				n = d.rand.IntN(n + 1)
			}
			w.apply(next, n)
		}
	}
	for i := range next.entries {
		next.entries[i].durableAt = time.Time{}
		next.entries[i].unsynced = next.entries[i].unsynced || tail == TailKept && i >= flushed
	}
	old.detached = true
	close(old.crashed)
	d.mounted = next
	next.reportChange(true)
	d.wake()
}

// Part selects the data that Spoil corrupts.
type Part uint8

const (
	NewestSnapshot Part = iota
	AnEntry             // a random log entry, other than the most recent ones
)

func (p Part) String() string { return [...]string{"the newest snapshot", "an entry of the log"}[p] }

// recentEntries is the number of newest log entries that Spoil never corrupts, because members also
// hold them in memory.
const recentEntries = 8

// corruption records the flipped bits of one snapshot or log entry.
type corruption struct {
	good []byte
	bits []int // the positions of the flipped bits
}

func (x *corruption) data() []byte {
	if len(x.bits) == 0 {
		return x.good
	}
	b := bytes.Clone(x.good)
	for _, bit := range x.bits {
		b[bit/8] ^= 1 << (bit % 8)
	}
	return b
}

// flipBit flips one more random bit of a snapshot or log entry. It returns the updated list of flipped
// bits and the new bit's position. x is nil if the data is not yet corrupt.
func (x *corruption) flipBit(data []byte, r *rand.Rand) (*corruption, int) {
	if x == nil {
		x = &corruption{good: data}
	}
	bit := 8*r.IntN(len(data)) + r.IntN(8)
	x.bits = append(x.bits, bit)
	return x, bit
}

// Spoil silently flips one bit of the stored data. The returned function restores the bit if the
// data still exists. Spoil returns nil if there is nothing to corrupt.
func (d *Disk) Spoil(p Part) (repair func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.mounted
	var x *corruption
	var bit int
	switch n := len(m.entries) - recentEntries; {
	case p == NewestSnapshot && len(m.snapshots) > 0:
		s := m.snapshots[0]
		x, bit = s.corruption.flipBit(s.data, d.rand)
		s.corruption = x
	case p == AnEntry && n > 0:
		e := &m.entries[d.rand.IntN(n)]
		if e.log.Type != raft.LogCommand || len(e.log.Data) == 0 {
			return nil
		}
		x, bit = e.corruption.flipBit(e.log.Data, d.rand)
		e.corruption = x
	default:
		return nil
	}
	m.reread(x)
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		i := slices.Index(x.bits, bit)
		x.bits = slices.Delete(x.bits, i, i+1)
		d.mounted.reread(x)
	}
}

// reread updates the stored snapshot or log entry that x corrupts, after the set of flipped bits in
// x has changed. Callers hold d.mu.
func (m *mount) reread(x *corruption) {
	data := x.data()
	for i, s := range m.snapshots {
		if s.corruption == x {
			m.snapshots = slices.Clone(m.snapshots) // copy, because readers may hold the old slice
			m.snapshots[i] = &snapshot{meta: s.meta, data: data, corruption: x}
		}
	}
	for i := range m.entries {
		if e := &m.entries[i]; e.corruption == x {
			e.log.Data = data
		}
	}
}

// Trust makes Open skip the sync of log entries that a crashed process left in the page cache. This
// is a deliberate bug, which the test harness must detect.
func (d *Disk) Trust() {
	d.mu.Lock()
	d.skipOpenSync = true
	d.mu.Unlock()
}

// Open returns the Raft stores for the process that now uses the disk. The previous process must
// have crashed or stopped. Like the real stores, Open syncs the log entries that a killed process
// left in the page cache.
func (d *Disk) Open() (raft.LogStore, raft.StableStore, raft.SnapshotStore) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.mounted
	if !d.skipOpenSync {
		m.flush()
	}
	return &logStore{m}, &stableStore{m}, &snapshotStore{m}
}

// Prober returns a function with which the process that now uses the disk tests it with an fsync.
func (d *Disk) Prober() func() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.mounted
	return func() error { return m.write(Call{Op: Probe}, &write{apply: func(*mount, int) {}}, 0) }
}

// mount is one process's view of the disk.
type mount struct {
	d       *Disk
	crashed chan struct{} // closed when detached is set

	// d.mu guards all the fields below.
	detached  bool // the process has crashed, so its writes do not reach the disk
	first     uint64
	entries   []entry // the log entries, starting at index first
	stable    map[string][]byte
	snapshots []*snapshot // newest first
	inFlight  []*write    // writes in flight
}

type entry struct {
	log        raft.Log
	corruption *corruption // nil if the entry is intact
	durableAt  time.Time   // when the entry becomes durable, if Faults.Lies is set
	// unsynced is set if the entry is only in the page cache, where a killed process left it. Later
	// fsyncs do not cover it, because they may apply to other segment files.
	unsynced bool
}

// flush marks the unsynced entries at the end of the log as durable. Callers hold d.mu.
func (m *mount) flush() {
	for i := len(m.entries) - 1; i >= 0 && m.entries[i].unsynced; i-- {
		m.entries[i].unsynced = false
	}
}

// write is a write in flight.
type write struct {
	entries []raft.Log             // the entries to append, for a log write
	apply   func(to *mount, n int) // stores the first few entries, or the whole value
}

func newMount(d *Disk) *mount {
	return &mount{d: d, crashed: make(chan struct{}), stable: make(map[string][]byte)}
}

// size returns the bytes used by the log and the snapshots. Callers hold d.mu.
func (m *mount) size() (n int64) {
	for i := range m.entries {
		n += logSize(&m.entries[i].log)
	}
	for _, s := range m.snapshots {
		n += int64(len(s.data))
	}
	return n
}

func logSize(l *raft.Log) int64 { return int64(len(l.Data)+len(l.Extensions)) + 32 }

// commit performs a write of the given size, and blocks until it has been synced or has failed. For
// a crashed process, it returns immediately.
//
// A log write that a crash interrupts fails. The followers may have acknowledged its entries, so a
// crashed leader would otherwise commit them, and report success for a write that its disk lacks.
func (m *mount) commit(w *write, size int64, toLog bool) error {
	d := m.d
	d.mu.Lock()
	if (toLog || d.faults.FailAny) && d.faults.FailWrites > 0 && !m.detached {
		d.faults.FailWrites--
		d.mu.Unlock()
		return fmt.Errorf("simdisk: write: %w", syscall.EIO)
	}
	if d.faults.Capacity > 0 && size > 0 && !m.detached && m.size()+size > d.faults.Capacity {
		d.mu.Unlock()
		return fmt.Errorf("simdisk: write: %w", syscall.ENOSPC)
	}
	m.inFlight = append(m.inFlight, w)
	d.fsyncs++
	alive := !m.detached
	until := time.Now().Add(d.latency + d.faults.Slow)
	for !m.detached {
		wait, changed := time.Until(until), d.changed
		if !d.faults.Stall && wait <= 0 {
			break
		}
		stalled := d.faults.Stall
		d.mu.Unlock()
		if stalled {
			<-changed
		} else {
			timer := time.NewTimer(wait)
			select {
			case <-timer.C:
			case <-changed:
			}
			timer.Stop()
		}
		d.mu.Lock()
	}
	m.inFlight = slices.DeleteFunc(m.inFlight, func(x *write) bool { return x == w })
	w.apply(m, len(w.entries))
	m.reportChange(false)
	interrupted := alive && m.detached
	d.mu.Unlock()
	if toLog && interrupted {
		return fmt.Errorf("simdisk: the process crashed during a write: %w", syscall.EIO)
	}
	return nil
}
