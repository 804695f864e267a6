package disk

import (
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// SnapshotsKept is how many good snapshots are kept.
const SnapshotsKept = 2

// Snapshots is raft's snapshot store. Its writes are tracked, and a damaged snapshot goes no
// further: one that is received counts when it was read to its end, one that is sent was read
// before, and the older ones stay until then. A member whose newest snapshot is damaged takes
// another one: see Needed.
type Snapshots struct {
	raft.SnapshotStore
	c        SnapshotsConfig
	unusable map[string]bool // what cutOff has found, by ID; constant

	mu         sync.Mutex
	damaged    map[string]error // guarded by mu; what is wrong with a snapshot, by ID
	unrestored string           // guarded by mu; the ID of one that was received, until it is restored
}

// SnapshotsConfig is what Snapshots are made of.
type SnapshotsConfig struct {
	Disk   *Disk
	Store  raft.SnapshotStore
	Log    raft.LogStore // of the member
	Logger *slog.Logger
	// Running tells that raft has started. Before that, what is opened is checked as it is
	// restored.
	Running func() bool
	// Check reads a snapshot to its end and finds damage; nil: all are taken as they are.
	Check func(io.Reader) error
}

// NewSnapshots returns the snapshots that lead to the end of the log. Error: log or snapshots can't
// be read.
func NewSnapshots(c SnapshotsConfig) (*Snapshots, error) {
	cut, err := findDisconnected(c.Store, c.Log)
	if err != nil {
		return nil, err
	}
	return &Snapshots{SnapshotStore: c.Store, c: c, unusable: cut}, nil
}

// remover is a store that can remove a single snapshot.
type remover interface{ Remove(id string) error }

var _ remover = (*storage.Snapshots)(nil)

// cutOff returns the snapshots from which the log does not lead to the newest one. When raft can't
// read the newest at its start it takes the next; without what is between, a voter would forget
// what it has acknowledged.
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

// List returns the snapshots, but for those that are cut off.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	return slices.DeleteFunc(
		slices.Clone(all), func(m *raft.SnapshotMeta) bool { return s.unusable[m.ID] },
	), err
}

// Create begins a snapshot. Raft does so for its own, and for what a leader sends.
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

// Open reads a snapshot, to send it or to restore it.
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
	return meta, snapshotReader{r, meta}, nil
}

// Check reads a snapshot to its end, unless it is known to be damaged, or was read as it came.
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

// Spoiled notes that a snapshot can't be read. It is never sent, and goes when there is a newer
// one.
func (s *Snapshots) Spoiled(id string, why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.damaged == nil {
		s.damaged = make(map[string]error)
	}
	if s.damaged[id] == nil {
		s.damaged[id] = why
		s.c.Logger.Error("a snapshot is damaged: it is sent to nobody, and another one is taken",
			"snapshot", id, "why", why)
	}
}

// Receives reports whether a received snapshot is yet to be restored.
func (s *Snapshots) Receives() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unrestored != ""
}

func (s *Snapshots) isCorrupt(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damaged[id] != nil
}

// Needed reports whether the newest snapshot is damaged: another one must be taken.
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

// received notes that a snapshot was received whole.
func (s *Snapshots) setUnrestored(id string) {
	s.mu.Lock()
	s.unrestored = id
	s.mu.Unlock()
}

// Restored notes that raft has restored a snapshot that was received, or could not. A snapshot that
// could not be restored goes: what was there before still counts.
func (s *Snapshots) Restored(id string, ok bool) {
	s.setUnrestored("")
	store, removes := s.SnapshotStore.(remover)
	switch {
	case ok:
		s.reap()
	case removes && s.c.Check != nil:
		if err := store.Remove(id); err != nil {
			s.c.Logger.Error("a snapshot that can't be restored could not be removed",
				"snapshot", id, "err", err)
		}
	}
}

// reap removes the snapshots beyond those that are kept.
func (s *Snapshots) reap() { s.Keep(SnapshotsKept) }

// Keep removes all but the newest n good snapshots, and the damaged ones that a newer one replaces.
func (s *Snapshots) Keep(n int) {
	store, ok := s.SnapshotStore.(remover)
	all, err := s.SnapshotStore.List()
	if err != nil || !ok {
		return // the store removes them itself when there are more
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
					"an old snapshot could not be removed; the next one tries again", "err", err,
				)
			}
		}
	}
}

// snapshotReader reads a snapshot, and has its metadata.
type snapshotReader struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// MetaOf returns the metadata of the snapshot that raft restores; nil: not known.
func MetaOf(r io.ReadCloser) *raft.SnapshotMeta {
	for {
		switch x := r.(type) {
		case snapshotReader:
			return x.meta
		case raft.ReadCloserWrapper:
			r = x.WrappedReadCloser()
		default:
			return nil
		}
	}
}
