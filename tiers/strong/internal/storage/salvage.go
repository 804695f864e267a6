package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Remains holds the readable parts of a data directory whose files may be corrupt or missing.
type Remains struct {
	Term        uint64 // the member's last known term; 0 if unknown
	Incarnation uint32 // incarnation of the member's last start; 0 if unknown
	Snapshots   []Snapshot
	// Damage describes each corrupt or missing file. A torn write from a crash does not count as
	// damage.
	Damage   []string
	segments []readableSegment
	last     uint64 // highest index that any file refers to
}

// Snapshot is a Raft snapshot that Salvage found in a possibly damaged data directory. Its contents
// have not been verified.
type Snapshot struct {
	raft.SnapshotMeta
	path string // path of the state file
}

// Open opens the snapshot's state file without verifying it.
func (s *Snapshot) Open() (io.ReadCloser, error) { return os.Open(s.path) }

// readableSegment describes the readable entries, first to last, of a log segment.
type readableSegment struct {
	path        string
	base        uint64 // index of the first entry in the file
	first, last uint64
}

// Salvage finds the readable parts of the data directory of a stopped member, without modifying it.
// It returns file system errors, including fs.ErrNotExist if dir does not exist.
func Salvage(dir string) (*Remains, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	x := &Remains{}
	facts, err := readStable(filepath.Join(dir, stableFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		x.Damage = append(x.Damage, filepath.Join(dir, stableFile)+" is missing")
	case err != nil:
		x.Damage = append(x.Damage, err.Error())
	}
	x.Term, x.Incarnation, x.last = facts.term, facts.incarnation, facts.reach

	snapshots, err := listSnapshots(filepath.Join(dir, snapshotsDir))
	if err != nil {
		return nil, err
	}
	for _, s := range snapshots {
		x.last = max(x.last, s.meta.Index)
		if s.err != nil {
			x.Damage = append(x.Damage, s.err.Error())
			continue
		}
		x.Snapshots = append(x.Snapshots, Snapshot{s.meta, filepath.Join(s.path, stateFile)})
	}
	state, err := readMeta(filepath.Join(dir, logDir), true)
	if err != nil {
		x.Damage = append(x.Damage, err.Error())
		if state, err = guessMeta(filepath.Join(dir, logDir)); err != nil {
			return nil, err
		}
	}
	for i, info := range state.Segments {
		if err := x.addSegment(dir, info, i == len(state.Segments)-1); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// guessMeta reconstructs the list of log segments from their file names, for use when wal-meta.db
// is unreadable. Each segment supersedes the entries of older segments from its first index on.
func guessMeta(dir string) (state types.PersistentState, err error) {
	names, err := fs.Glob(os.DirFS(dir), "*.wal")
	if err != nil {
		return state, err
	}
	for _, name := range names {
		if info, ok := segmentOf(name); ok {
			info.MinIndex = info.BaseIndex
			state.Segments = append(state.Segments, info)
		}
	}
	slices.SortFunc(
		state.Segments, func(a, b types.SegmentInfo) int { return cmp.Compare(a.ID, b.ID) },
	)
	var kept []types.SegmentInfo
	for _, info := range state.Segments {
		for len(kept) > 0 && kept[len(kept)-1].BaseIndex >= info.BaseIndex {
			kept = kept[:len(kept)-1]
		}
		if len(kept) > 0 {
			kept[len(kept)-1].MaxIndex = info.BaseIndex - 1
		}
		kept = append(kept, info)
	}
	state.Segments = kept
	return state, nil
}

// addSegment records which entries of a segment are readable, and any damage to it.
func (x *Remains) addSegment(dir string, info types.SegmentInfo, tail bool) error {
	path := filepath.Join(dir, logDir, segment.FileName(info))
	known := 0
	if m, ok := readMark(filepath.Dir(path)); ok && m.segment == info.ID {
		known = int(m.end)
	}
	b, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && tail && known == 0:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		x.Damage = append(x.Damage, path+" is missing")
		return nil
	case err != nil:
		return err
	}
	s, err := scanSegment(b)
	last := info.BaseIndex + s.entries - 1
	if err != nil || s.end < known || info.MaxIndex > last {
		x.Damage = append(x.Damage, fmt.Sprintf("Raft log segment %s is corrupt after entry %d", path, last))
	}
	if info.MaxIndex > 0 {
		last = min(last, info.MaxIndex)
	}
	if last >= info.MinIndex && s.entries > 0 {
		x.segments = append(x.segments, readableSegment{path, info.BaseIndex, info.MinIndex, last})
		x.last = max(x.last, last)
	}
	return nil
}

// Entries iterates over the readable log entries from the given index up to the first gap. It stops
// after yielding an error.
func (x *Remains) Entries(from uint64) iter.Seq2[*raft.Log, error] {
	return func(yield func(*raft.Log, error) bool) {
		for _, s := range x.segments {
			if from < s.first || from > s.last {
				continue
			}
			b, err := os.ReadFile(s.path)
			if err != nil {
				yield(nil, err)
				return
			}
			index := s.base
			for data := range entriesOf(b) {
				if index > s.last {
					break
				}
				index++
				if index <= from {
					continue
				}
				l := new(raft.Log)
				if err := new(wal.BinaryCodec).Decode(data, l); err != nil || l.Index != from {
					err = errors.Join(
						fmt.Errorf("%w: Raft log entry %d is missing from %s", ErrCorrupt, from, s.path), err,
					)
					yield(nil, err)
					return
				}
				from++
				if !yield(l, nil) {
					return
				}
			}
		}
	}
}

// First returns the index of the first readable log entry, or 0 if there is none.
func (x *Remains) First() uint64 {
	if len(x.segments) == 0 {
		return 0
	}
	return x.segments[0].first
}

// Last returns the highest log index that the directory refers to, whether or not that entry is
// readable.
func (x *Remains) Last() uint64 { return x.last }

// entriesOf iterates over the entries in the segment data b, up to the first checksum mismatch.
func entriesOf(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		s, _ := scanSegment(b)
		for at := segmentHeader; at+frameHeader <= s.end; {
			n, kind := int(binary.LittleEndian.Uint32(b[at+4:])), b[at]
			at += frameHeader
			if kind == frameCommit {
				continue
			}
			if kind == frameEntry && !yield(b[at:at+n]) {
				return
			}
			at += (n + 7) &^ 7
		}
	}
}
