package disk

import (
	"errors"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// SnapshotsKept is the number of intact snapshots to retain.
const SnapshotsKept = 2

// Snapshots is a raft.SnapshotStore that keeps corrupt snapshots from spreading. It verifies each
// snapshot when it is received and before it is sent, and retains older snapshots until the new one
// is verified. If the newest snapshot is corrupt, Needed tells the member to take another.
type Snapshots struct {
	raft.SnapshotStore
	c        SnapshotsConfig
	unusable map[string]bool // snapshots hidden from Raft because the log has a gap after them

	mu         sync.Mutex
	damaged    map[string]error         // errors of corrupt snapshots by ID; guarded by mu
	unrestored string                   // ID of a received snapshot awaiting restore; guarded by mu
	readers    map[*snapshotReader]bool // the results of Open that are not closed; guarded by mu
}

// SnapshotsConfig configures a Snapshots store.
type SnapshotsConfig struct {
	Disk   *Disk
	Store  raft.SnapshotStore
	Log    raft.LogStore // the member's Raft log
	Logger *slog.Logger
	// Running reports whether Raft has started. During startup, Open skips verification because
	// restoring the snapshot verifies it anyway.
	Running func() bool
	// Check verifies a snapshot by reading it to the end. If it is nil, snapshots are not verified.
	Check func(io.Reader) error
}

// NewSnapshots wraps c.Store. It hides an older snapshot if the log lacks entries between it and
// the newest one, because falling back to it would lose those entries. It fails if the log or the
// snapshot list cannot be read.
func NewSnapshots(c SnapshotsConfig) (*Snapshots, error) {
	cut, err := findDisconnected(c.Store, c.Log)
	if err != nil {
		return nil, err
	}
	return &Snapshots{
		SnapshotStore: c.Store, c: c, unusable: cut, readers: make(map[*snapshotReader]bool),
	}, nil
}

// remover is a store that can remove a single snapshot.
type remover interface{ Remove(id string) error }

var _ remover = (*storage.Snapshots)(nil)

// findDisconnected returns the IDs of older snapshots for which the log lacks entries up to the
// newest snapshot. If Raft cannot read the newest snapshot at startup, it falls back to an older
// one. Without the entries in between, a voter would lose entries that it has acknowledged.
func findDisconnected(snapshots raft.SnapshotStore, log raft.LogStore) (map[string]bool, error) {
	all, err := snapshots.List()
	if err != nil || len(all) < 2 {
		return nil, err
	}
	first, err := log.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := log.LastIndex()
	if err != nil {
		return nil, err
	}
	cut := make(map[string]bool)
	for _, m := range all[1:] {
		if !storage.Leads(first, last, m.Index, all[0].Index) {
			cut[m.ID] = true
		}
	}
	return cut, nil
}

// List returns the snapshots that are safe to restore. It omits an older snapshot if the log lacks
// entries between it and the newest one.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	return slices.DeleteFunc(
		slices.Clone(all), func(m *raft.SnapshotMeta) bool { return s.unusable[m.ID] },
	), err
}

// Create starts a new snapshot. Raft calls it both for local snapshots and for snapshots received
// from the leader.
func (s *Snapshots) Create(
	v raft.SnapshotVersion,
	index, term uint64,
	c raft.Configuration,
	configIndex uint64,
	trans raft.Transport,
) (raft.SnapshotSink, error) {
	var below raft.SnapshotSink
	err := s.c.Disk.Do(OfSnapshot, false, func(f *Flight) error {
		made, err := s.SnapshotStore.Create(v, index, term, c, configIndex, trans)
		if err != nil {
			return err
		}
		if !s.c.Disk.Land(f) {
			return made.Cancel()
		}
		below = made
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &sink{SnapshotSink: below, store: s, index: index}, nil
}

// Open opens a snapshot to send or restore it. Once Raft is running, it verifies the snapshot
// first.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.c.Running() {
		if err := s.Check(id); err != nil {
			return nil, nil, err
		}
	}
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	reader := &snapshotReader{r, meta, s}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers[reader] = true
	return meta, reader, nil
}

// CloseRemoved closes the readers of removed snapshots, which occupy the disk until then. That
// aborts their transfers. It reports whether there were any.
func (s *Snapshots) CloseRemoved() (closed bool, err error) {
	s.mu.Lock()
	readers := slices.Collect(maps.Keys(s.readers))
	s.mu.Unlock()
	if len(readers) == 0 {
		return false, nil
	}
	all, err := s.SnapshotStore.List()
	if err != nil {
		return false, err
	}
	for _, r := range readers {
		if !slices.ContainsFunc(all, func(m *raft.SnapshotMeta) bool { return m.ID == r.meta.ID }) {
			closed = true
			err = errors.Join(err, r.Close())
		}
	}
	return closed, err
}

// Check verifies a snapshot by reading it to the end. It skips the read if the snapshot is known to
// be corrupt or was just verified on receipt.
func (s *Snapshots) Check(id string) error {
	s.mu.Lock()
	known, came := s.damaged[id], s.unrestored == id
	s.mu.Unlock()
	if known != nil || came || s.c.Check == nil {
		return known
	}
	_, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return err
	}
	if err = errors.Join(s.c.Check(r), r.Close()); err != nil {
		s.Spoiled(id, err)
	}
	return err
}

// Spoiled marks a snapshot as corrupt. It is never sent to another member, and is deleted once a
// newer snapshot exists.
func (s *Snapshots) Spoiled(id string, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged == nil {
		s.damaged = make(map[string]error)
	}
	if s.damaged[id] == nil {
		s.damaged[id] = cause
		s.c.Logger.Error(
			"snapshot is corrupt; it will not be sent to other members and will be replaced",
			"snapshot", id, "why", cause)
	}
}

func (s *Snapshots) isCorrupt(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damaged[id] != nil
}

// Needed reports whether the member must take a new snapshot because its newest one is corrupt.
func (s *Snapshots) Needed() bool {
	s.mu.Lock()
	some := len(s.damaged) > 0
	s.mu.Unlock()
	if !some {
		return false
	}
	all, err := s.List()
	return err == nil && len(all) > 0 && s.isCorrupt(all[0].ID)
}

// setUnrestored records the ID of a snapshot that was received completely and awaits its restore.
func (s *Snapshots) setUnrestored(id string) {
	s.mu.Lock()
	s.unrestored = id
	s.mu.Unlock()
}

// Restored records whether Raft succeeded in restoring a received snapshot. On success, old
// snapshots are deleted. On failure, the received snapshot is deleted and the previous ones remain
// valid.
func (s *Snapshots) Restored(id string, ok bool) {
	s.setUnrestored("")
	store, removes := s.SnapshotStore.(remover)
	switch {
	case ok:
		s.reap()
	case removes && s.c.Check != nil:
		if err := store.Remove(id); err != nil {
			s.c.Logger.Error("failed to remove a snapshot that could not be restored",
				"snapshot", id, "err", err)
		}
	}
}

// reap deletes all but the newest SnapshotsKept intact snapshots.
func (s *Snapshots) reap() { s.Keep(SnapshotsKept) }

// Keep deletes all but the newest n intact snapshots, and any corrupt snapshot that is older than
// an intact one.
func (s *Snapshots) Keep(n int) {
	store, ok := s.SnapshotStore.(remover)
	all, err := s.SnapshotStore.List()
	if err != nil || !ok {
		return // the store applies its own retention limit
	}
	good := 0
	for _, m := range all {
		spoiled := s.isCorrupt(m.ID)
		if !spoiled {
			good++
		}
		if good > n || spoiled && good > 0 {
			if err := store.Remove(m.ID); err != nil {
				s.c.Logger.Warn(
					"failed to remove an old snapshot; will retry after the next one", "err", err,
				)
			}
		}
	}
}

// snapshotReader is an open snapshot together with its metadata.
type snapshotReader struct {
	io.ReadCloser
	meta  *raft.SnapshotMeta
	store *Snapshots
}

// Close may be called repeatedly, and during a Read.
func (r *snapshotReader) Close() error {
	r.store.mu.Lock()
	open := r.store.readers[r]
	delete(r.store.readers, r)
	r.store.mu.Unlock()
	if !open {
		return nil
	}
	return r.ReadCloser.Close()
}

// MetaOf returns the metadata of the snapshot that Raft passes to FSM.Restore as r, or nil if it is
// unknown.
func MetaOf(r io.ReadCloser) *raft.SnapshotMeta {
	for {
		switch x := r.(type) {
		case *snapshotReader:
			return x.meta
		case raft.ReadCloserWrapper:
			r = x.WrappedReadCloser()
		default:
			return nil
		}
	}
}
