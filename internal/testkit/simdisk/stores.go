package simdisk

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// errNotFound must have this text, which hashicorp/raft compares to detect a missing key.
var errNotFound = errors.New("not found")

// logStore is a raft.LogStore that rejects gaps between indexes.
type logStore struct{ m *mount }

var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
)

// IsMonotonic reports to Raft that the store does not allow gaps.
func (s *logStore) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, or 0 if the log is empty.
func (s *logStore) FirstIndex() (first uint64, err error) {
	err = s.m.read(Call{Op: ReadLog}, func() error {
		if len(s.m.entries) > 0 {
			first = s.m.first
		}
		return nil
	})
	return first, err
}

// LastIndex returns the index of the last entry, or 0 if the log is empty.
func (s *logStore) LastIndex() (last uint64, err error) {
	err = s.m.read(Call{Op: ReadLog}, func() error {
		last = s.m.last()
		return nil
	})
	return last, err
}

// last is like LastIndex, for callers that hold d.mu.
func (m *mount) last() uint64 {
	if len(m.entries) == 0 {
		return 0
	}
	return m.first + uint64(len(m.entries)) - 1
}

// GetLog reads the entry at index. It returns raft.ErrLogNotFound if there is none.
func (s *logStore) GetLog(index uint64, to *raft.Log) error {
	return s.m.read(Call{Op: ReadLog, Low: index}, func() error {
		if len(s.m.entries) == 0 || index < s.m.first || index > s.m.last() {
			return raft.ErrLogNotFound
		}
		*to = s.m.entries[index-s.m.first].log
		return nil
	})
}

// StoreLog appends one entry.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs appends consecutive entries. It fails if they would leave a gap, or with a simulated
// ENOSPC or EIO.
func (s *logStore) StoreLogs(ls []*raft.Log) error {
	if len(ls) == 0 {
		return nil
	}
	return s.m.run(Call{Op: AppendLog, Entries: ls}, func() error { return s.append(ls) })
}

func (s *logStore) append(ls []*raft.Log) error {
	w := &write{}
	var size int64
	for _, l := range ls {
		x := *l
		x.Data, x.Extensions = bytes.Clone(l.Data), bytes.Clone(l.Extensions)
		w.entries = append(w.entries, x)
		size += logSize(l)
	}
	d := s.m.d
	d.mu.Lock()
	next := ls[0].Index
	if last := s.m.last(); last > 0 {
		next = last + 1
	}
	for i, l := range ls {
		if l.Index != next+uint64(i) {
			d.mu.Unlock()
			return fmt.Errorf("simdisk: cannot append log entry %d: the next index must be %d",
				l.Index, next+uint64(i))
		}
	}
	lies := d.faults.Lies
	d.mu.Unlock()
	w.apply = func(to *mount, n int) {
		if len(to.entries) == 0 && n > 0 {
			to.first = w.entries[0].Index
		}
		var durableAt time.Time
		if lies > 0 {
			durableAt = time.Now().Add(lies)
		}
		for _, l := range w.entries[:n] {
			to.entries = append(to.entries, entry{log: l, durableAt: durableAt})
		}
	}
	return s.m.commit(w, size, true)
}

// DeleteRange deletes a prefix or a suffix of the log.
func (s *logStore) DeleteRange(low, high uint64) error {
	w := &write{apply: func(to *mount, _ int) {
		if len(to.entries) == 0 || low > to.last() || high < to.first {
			return
		}
		low, high := max(low, to.first), min(high, to.last())
		switch {
		case low == to.first:
			to.entries = slices.Clone(to.entries[high-to.first+1:])
			to.first = high + 1
		case high == to.last():
			to.entries = slices.Clip(to.entries[:low-to.first])
		}
	}}
	return s.m.write(Call{Op: DeleteLog, Low: low, High: high}, w, 0)
}

// stableStore is a raft.StableStore.
type stableStore struct{ m *mount }

var _ raft.StableStore = (*stableStore)(nil)

// Set stores a value, and returns once it is synced.
func (s *stableStore) Set(key, value []byte) error {
	return s.setBatch([]string{string(key)}, [][]byte{value})
}

// SetVote atomically stores Raft's term and a vote in it.
func (s *stableStore) SetVote(term uint64, candidate []byte) error {
	b := binary.BigEndian.AppendUint64(nil, term)
	keys := []string{"LastVoteTerm", "LastVoteCand", "CurrentTerm"}
	return s.setBatch(keys, [][]byte{b, candidate, b})
}

// setBatch atomically stores values[i] under keys[i]. Hooks see a write of the first key.
func (s *stableStore) setBatch(keys []string, values [][]byte) error {
	batch, size := make(map[string][]byte), 0
	for i, key := range keys {
		batch[key] = bytes.Clone(values[i])
		size += len(key) + len(values[i])
	}
	w := &write{apply: func(to *mount, _ int) { maps.Copy(to.stable, batch) }}
	return s.m.write(Call{Op: WriteStable, Key: keys[0], Value: batch[keys[0]]}, w, int64(size))
}

// Get returns the value for key, or errNotFound.
func (s *stableStore) Get(key []byte) (value []byte, err error) {
	err = s.m.read(Call{Op: ReadStable, Key: string(key)}, func() error {
		v, ok := s.m.stable[string(key)]
		if !ok {
			return errNotFound
		}
		value = bytes.Clone(v)
		return nil
	})
	return value, err
}

// SetUint64 stores an integer, and returns once it is synced.
func (s *stableStore) SetUint64(key []byte, v uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 returns the integer for key, or errNotFound.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	b, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("simdisk: %q holds %d bytes, not a number", key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// snapshot is a completed, immutable snapshot.
type snapshot struct {
	meta       raft.SnapshotMeta
	data       []byte
	corruption *corruption // nil if the snapshot is intact
}

// snapshotStore is a raft.SnapshotStore.
type snapshotStore struct{ m *mount }

var _ raft.SnapshotStore = (*snapshotStore)(nil)

// Create starts a snapshot, which becomes visible only when its sink is closed.
func (s *snapshotStore) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64,
	_ raft.Transport,
) (raft.SnapshotSink, error) {
	id := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
	if err := s.m.run(Call{Op: CreateSnapshot, Key: id}, func() error { return nil }); err != nil {
		return nil, err
	}
	return &sink{m: s.m, meta: raft.SnapshotMeta{
		Version: v, ID: id, Index: index, Term: term, Configuration: c, ConfigurationIndex: cIndex,
	}}, nil
}

// List returns the completed snapshots, newest first.
func (s *snapshotStore) List() (ms []*raft.SnapshotMeta, err error) {
	err = s.m.read(Call{Op: ReadSnapshot}, func() error {
		for _, x := range s.m.snapshots {
			meta := x.meta
			ms = append(ms, &meta)
		}
		return nil
	})
	return ms, err
}

// Open reads a finished snapshot.
func (s *snapshotStore) Open(id string) (meta *raft.SnapshotMeta, r io.ReadCloser, err error) {
	err = s.m.read(Call{Op: ReadSnapshot, Key: id}, func() error {
		for _, x := range s.m.snapshots {
			if x.meta.ID == id {
				meta, r = new(x.meta), io.NopCloser(bytes.NewReader(x.data))
				return nil
			}
		}
		return fmt.Errorf("simdisk: no snapshot %s", id)
	})
	return meta, r, err
}

// sink is a snapshot being written. It is not safe for concurrent use.
type sink struct {
	m    *mount
	meta raft.SnapshotMeta
	data []byte
	done bool
}

func (s *sink) ID() string { return s.meta.ID }

// Write buffers b. It fails with ENOSPC if the disk is full, and blocks while the disk is stalled.
func (s *sink) Write(b []byte) (int, error) {
	nothing := &write{apply: func(*mount, int) {}}
	call := Call{Op: WriteSnapshot, Key: s.meta.ID}
	if err := s.m.write(call, nothing, int64(len(s.data)+len(b))); err != nil {
		return 0, err
	}
	s.data = append(s.data, b...)
	return len(b), nil
}

// Remove removes a snapshot.
func (s *snapshotStore) Remove(id string) error {
	w := &write{apply: func(to *mount, _ int) {
		to.snapshots = slices.DeleteFunc(
			slices.Clone(to.snapshots), func(x *snapshot) bool { return x.meta.ID == id },
		)
	}}
	return s.m.write(Call{Op: RemoveSnapshot, Key: id}, w, 0)
}

// Close makes the snapshot durable.
func (s *sink) Close() error {
	if s.done {
		return nil
	}
	s.done = true
	s.meta.Size = int64(len(s.data))
	w := &write{apply: func(to *mount, _ int) {
		all := append([]*snapshot{{meta: s.meta, data: s.data}}, to.snapshots...)
		slices.SortStableFunc(all, func(a, b *snapshot) int {
			return cmp.Compare(b.meta.Index, a.meta.Index)
		})
		to.snapshots = all
	}}
	return s.m.write(Call{Op: CommitSnapshot, Key: s.meta.ID}, w, s.meta.Size)
}

// Cancel discards the unfinished snapshot.
func (s *sink) Cancel() error {
	s.done = true
	return nil
}
