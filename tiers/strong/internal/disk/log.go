package disk

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// Log is raft's log over one that may fail. Raft goes on after an error with what it knew before;
// the store below may hold more by then, or be unusable. So here, before the next write:
//
//   - a store that has failed is opened again, where that is possible: raft-wal refuses every write
//     after a failed one;
//   - entries that raft does not know of, of a write that failed or was given up, are cut off;
//   - entries in front of a gap, which the installation of a snapshot should have removed, are.
//
// Nor does raft learn that its log is shorter when a write fails after entries of an old term were
// cut off: it would look for them for ever. It is given what can't match, so that it cuts them off
// once more: see GetLog.
type Log struct {
	c LogConfig

	// writing is held by one write after the other, also by those that were given up; capacity 1.
	// Taken before mu.
	writing         chan struct{}
	needsReopen     bool          // guarded by writing; the store below may be unusable
	hasStrayEntries bool          // guarded by writing; it may hold entries that raft does not know of
	claimed         atomic.Uint64 // what raft may take for its last entry
	cache           entryCache    // of what was stored

	mu    sync.RWMutex  // held for writing while inner is replaced
	inner raft.LogStore // guarded by mu
}

// LogConfig is what a Log is made of. Its functions must not block; all but Leads may be nil.
type LogConfig struct {
	Disk  *Disk
	Store raft.LogStore
	// Opens Store again, after a failed write; nil: it can't be.
	Reopen    func() (raft.LogStore, error)
	Snapshots raft.SnapshotStore
	Check     func(command []byte) error // finds damage in the data of a command

	Leads      func() bool              // raft is the leader here
	Ahead      func([]*raft.Log)        // gets what a leader is about to write
	Configured func(raft.Configuration) // is told of each configuration before raft goes by it
	Stored     func(last uint64)        // is told how far the log reaches after each write
	Took       func(time.Duration)      // is told how long each write took
}

// NewLog returns a Log. Error: the store can't be read.
func NewLog(c LogConfig) (*Log, error) {
	if c.Check == nil {
		c.Check = func([]byte) error { return nil }
	}
	if c.Ahead == nil {
		c.Ahead = func([]*raft.Log) {}
	}
	if c.Configured == nil {
		c.Configured = func(raft.Configuration) {}
	}
	if c.Stored == nil {
		c.Stored = func(uint64) {}
	}
	if c.Took == nil {
		c.Took = func(time.Duration) {}
	}
	l := &Log{c: c, writing: make(chan struct{}, 1), inner: c.Store}
	last, err := c.Store.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("strong: read the log: %w", err)
	}
	l.claimed.Store(last)
	return l, nil
}

// now returns the store below, and a function that releases it.
func (l *Log) acquire() (raft.LogStore, func()) {
	l.mu.RLock()
	return l.inner, l.mu.RUnlock
}

// IsMonotonic lets raft remove the whole log when it installs a snapshot: no entry of an old term
// is left behind it.
func (l *Log) IsMonotonic() bool { return true }

func (l *Log) FirstIndex() (uint64, error) {
	s, free := l.acquire()
	defer free()
	return s.FirstIndex()
}

func (l *Log) LastIndex() (uint64, error) {
	s, free := l.acquire()
	defer free()
	return s.LastIndex()
}

// placeholderMark is in Log.Extensions of a placeholder.
var placeholderMark = []byte("strata/placeholder")

// IsPlaceholder reports whether an entry only stands for one that is gone: it is never sent, nor
// stored.
func IsPlaceholder(x *raft.Log) bool { return bytes.Equal(x.Extensions, placeholderMark) }

// snapshotTerm returns the term of the entry with which a snapshot ends; 0: none ends there.
func (l *Log) snapshotTerm(index uint64) uint64 {
	metas, err := l.c.Snapshots.List()
	if err != nil {
		return 0
	}
	for _, m := range metas {
		if m.Index == index {
			return m.Term
		}
	}
	return 0
}

// GetLog reads an entry. For one that was cut off and that raft still counts it is a placeholder,
// of term 0: it differs from whatever the leader has there.
//
// The entry with which a snapshot ends, that was installed in place of the whole log, has the
// leader's term: what follows the snapshot follows it, and raft, which believes in a longer log
// than it has, would refuse that for ever. Nor would it find the end of the snapshot if what it has
// behind it differs from the leader's; so it would after a snapshot of its own that ends behind the
// installation of a newer one, as it then takes the older one for the last.
//
// What can't be read is a placeholder as well, as raft panics if it can't read what it is to apply.
// The disk is spoiled then: nothing is applied, written or sent any more. So an entry that was
// damaged since it was written does not spread: raft would send it as it is, and its receiver would
// store it as good.
func (l *Log) GetLog(index uint64, to *raft.Log) error {
	err := l.get(index, to)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		err = l.retryGet(index, to)
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		l.c.Disk.Spoil(
			fmt.Errorf("%w: entry %d of the log can't be read: %w", storage.ErrCorrupt, index, err),
			StartEmpty,
		)
		*to = raft.Log{Index: index, Extensions: placeholderMark}
		return nil
	}
	return err
}

func (l *Log) get(index uint64, to *raft.Log) error {
	if l.cache.get(index, to) {
		return nil
	}
	s, free := l.acquire()
	defer free()
	err := s.GetLog(index, to)
	if err == nil && to.Type == raft.LogCommand {
		err = l.c.Check(to.Data)
	}
	if errors.Is(err, raft.ErrLogNotFound) && !l.c.Leads() {
		first, firstErr := s.FirstIndex()
		last, lastErr := s.LastIndex()
		if firstErr != nil || lastErr != nil || index <= last && index+1 != first {
			return err
		}
		if term := l.snapshotTerm(index); term > 0 || index > last && index <= l.claimed.Load() {
			*to = raft.Log{Index: index, Term: term, Extensions: placeholderMark}
			return nil
		}
	}
	return err
}

// getAgain reads while no write is under way, and opens the store again first if it has failed.
func (l *Log) retryGet(index uint64, to *raft.Log) error {
	timeout := time.NewTimer(l.c.Disk.deadline)
	defer timeout.Stop()
	select {
	case l.writing <- struct{}{}:
		err := l.reopenIfFailed()
		<-l.writing
		if err != nil {
			return err
		}
	case <-timeout.C:
	}
	return l.get(index, to)
}

func (l *Log) StoreLog(x *raft.Log) error { return l.StoreLogs([]*raft.Log{x}) }

func (l *Log) StoreLogs(xs []*raft.Log) error {
	if len(xs) == 0 {
		return nil
	}
	begin := time.Now()
	if l.c.Leads() {
		l.c.Ahead(xs)
	}
	size := 0
	for _, x := range xs {
		size += len(x.Data)
	}
	err := l.write(size, true, func(s raft.LogStore) error {
		if err := l.alignEnd(s, xs[0].Index); err != nil {
			return err
		}
		err := s.StoreLogs(xs)
		l.hasStrayEntries = l.hasStrayEntries && err != nil
		return err
	})
	l.c.Took(time.Since(begin))
	for _, x := range xs {
		if x.Type == raft.LogConfiguration {
			l.c.Configured(raft.DecodeConfiguration(x.Data))
		}
	}
	if err == nil {
		last := xs[len(xs)-1].Index
		l.claimed.Store(last)
		l.cache.add(xs)
		l.c.Stored(last)
	} else {
		l.cache.reset()
	}
	return err
}

// DeleteRange implements raft.LogStore. Raft compacts from 0 on if the log was empty when it
// looked, which not every store understands: the first entry is 1.
func (l *Log) DeleteRange(from, to uint64) error {
	from = max(from, 1)
	l.cache.reset()
	return l.write(0, false, func(s raft.LogStore) error { return s.DeleteRange(from, to) })
}

// write runs f, which writes size bytes, on a store that works.
func (l *Log) write(size int, bounded bool, f func(raft.LogStore) error) error {
	return l.c.Disk.DoSized(OfLog, size, bounded, func(at *Flight) error {
		l.writing <- struct{}{}
		defer func() { <-l.writing }()
		if l.c.Disk.Given(at) {
			return errSkipped
		}
		if err := l.c.Disk.Damage(); err != nil {
			return err
		}
		if err := l.reopenIfFailed(); err != nil {
			return err
		}
		s, free := l.acquire()
		free() // only mend replaces it, whose callers hold writing
		err := f(s)
		if !l.c.Disk.Land(at) || err != nil {
			l.needsReopen, l.hasStrayEntries = true, true
		}
		return err
	})
}

// mend opens the store again if it has failed. Callers hold writing.
func (l *Log) reopenIfFailed() error {
	if !l.needsReopen || l.c.Reopen == nil {
		return nil
	}
	next, err := l.c.Reopen()
	if err != nil {
		return fmt.Errorf("open the log again: %w", err)
	}
	l.mu.Lock()
	l.inner = next
	l.mu.Unlock()
	l.needsReopen = false
	return nil
}

// fit makes s end right before entry first, as raft expects. Callers hold
// writing.
func (l *Log) alignEnd(s raft.LogStore, first uint64) error {
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if last >= first && l.hasStrayEntries {
		if err := s.DeleteRange(first, last); err != nil {
			return fmt.Errorf("cut off what a failed write left: %w", err)
		}
		if last, err = s.LastIndex(); err != nil {
			return err
		}
	}
	if last+1 >= first {
		return nil
	}
	// What is missing must be in a snapshot: else acknowledged entries are lost.
	snapshots, err := l.c.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	if len(snapshots) == 0 || snapshots[0].Index+1 < first {
		return fmt.Errorf(
			"%w: the log ends at entry %d, and entry %d is to follow: stop this member and start "+
				"it with an empty directory, the cluster will fill it",
			storage.ErrCorrupt,
			last,
			first,
		)
	}
	if last == 0 {
		return nil
	}
	begin, err := s.FirstIndex()
	if err != nil {
		return err
	}
	return s.DeleteRange(begin, last)
}
