package simdisk

import (
	"time"

	"github.com/hashicorp/raft"
)

// Op is the type of a storage call.
type Op uint8

const (
	ReadStable Op = iota
	WriteStable
	ReadLog // an entry, the first index or the last index
	AppendLog
	DeleteLog
	ReadSnapshot // a snapshot or the list of snapshots
	CreateSnapshot
	WriteSnapshot
	CommitSnapshot
	RemoveSnapshot
	Probe // an fsync that stores nothing
)

// IsRead reports whether the call leaves the disk unchanged and cannot fail with an injected error.
func (op Op) IsRead() bool { return op == ReadStable || op == ReadLog || op == ReadSnapshot }

// Call describes one call of a store. Hooks must not modify its slices.
type Call struct {
	Op      Op
	Key     string      // the stable store key or snapshot ID
	Value   []byte      // the value of WriteStable
	Entries []*raft.Log // the entries of AppendLog
	// Low and High are the range of DeleteLog. Low is also the index of an entry that is read.
	Low, High uint64
	// Done is false before the call takes effect, and true between its effect and its return.
	Done bool
}

// Injection is a fault in one storage call. The zero value injects nothing.
type Injection struct {
	// Delay blocks only this call. A crash cancels the delay.
	Delay time.Duration
	// Err fails a write after the delay. If Call.Done is set, the write stays in effect.
	Err error
}

// Contents is the data on a disk. It is valid only during the call of Hooks.Changed, and must not
// be modified.
type Contents struct {
	Stable   map[string][]byte
	Log      []*raft.Log
	Snapshot raft.SnapshotMeta // the newest snapshot; zero if there is none
}

// Hooks observe and disturb individual storage calls. Each function may be nil. The calls that a
// process makes after it has crashed do not reach them.
type Hooks struct {
	// Intercept runs on the caller's goroutine before each call, and again after the call has taken
	// effect. It may call any method of the disk, including Crash.
	Intercept func(Call) Injection
	// Changed runs atomically with each write and each crash. It must not block or use the disk.
	Changed func(c Contents, crashed bool)
}

// SetHooks replaces the disk's hooks.
func (d *Disk) SetHooks(h Hooks) {
	d.mu.Lock()
	d.hooks = h
	d.mu.Unlock()
}

// run executes a storage call between its two interceptions.
func (m *mount) run(c Call, execute func() error) error {
	if err := m.intercept(c); err != nil {
		return err
	}
	err := execute()
	c.Done = true
	if err != nil && !c.Op.IsRead() {
		return err
	}
	if injected := m.intercept(c); injected != nil {
		return injected
	}
	return err
}

// read is like run for a read, which it executes with d.mu held.
func (m *mount) read(c Call, execute func() error) error {
	return m.run(c, func() error {
		m.d.mu.Lock()
		defer m.d.mu.Unlock()
		return execute()
	})
}

// write is like run for a write of the given size that does not append to the log.
func (m *mount) write(c Call, w *write, size int64) error {
	return m.run(c, func() error { return m.commit(w, size, false) })
}

func (m *mount) intercept(c Call) error {
	m.d.mu.Lock()
	intercept, crashed := m.d.hooks.Intercept, m.detached
	m.d.mu.Unlock()
	if intercept == nil || crashed {
		return nil
	}
	fault := intercept(c)
	if fault.Delay > 0 {
		timer := time.NewTimer(fault.Delay)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-m.crashed:
		}
	}
	if c.Op.IsRead() {
		return nil
	}
	return fault.Err
}

// reportChange passes the disk's contents to Hooks.Changed. Callers hold d.mu.
func (m *mount) reportChange(crashed bool) {
	changed := m.d.hooks.Changed
	if changed == nil || m.detached {
		return
	}
	c := Contents{Stable: m.stable, Log: make([]*raft.Log, len(m.entries))}
	for i := range m.entries {
		c.Log[i] = &m.entries[i].log
	}
	if len(m.snapshots) > 0 {
		c.Snapshot = m.snapshots[0].meta
	}
	changed(c, crashed)
}
