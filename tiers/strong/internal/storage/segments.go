package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// raft-wal 0.4.0 checks, when it opens a log, only the last batch of entries, and drops it if it is
// damaged. So the segments are read first (scanLog), and what is needed is done to them (ready).
// The format: a header of 32 bytes, then frames of 8 bytes and a payload padded to 8: entries, at
// the end of a full segment an index of their offsets, and after each batch a commit with the
// CRC-32C of everything since the one before.
const (
	segmentHeader = 32
	segmentMagic  = 0x58eb6b0d
	frameHeader   = 8

	frameEntry  = 1
	frameIndex  = 2
	frameCommit = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segmentScan is what a segment holds.
type segmentScan struct {
	entries uint64 // committed
	end     int    // of the last commit
	index   uint64 // where the offsets begin, when the segment is full; 0: it is not
	torn    bool   // there is something behind end: a write that was not finished
}

// scanSegment reads a whole segment. Error: something does not match its checksum, and is followed
// by what does: that is no unfinished write.
func scanSegment(b []byte) (s segmentScan, err error) {
	for at := 0; ; at = s.end {
		entries, index, end := scanBatch(b, at)
		if end == 0 {
			break
		}
		s.entries, s.end, s.index = s.entries+entries, end, max(s.index, index)
	}
	for _, x := range b[s.end:] {
		if x != 0 {
			s.torn = true
			break
		}
	}
	if !s.torn {
		return s, nil
	}
	for at := s.end; at+frameHeader <= len(b); at += frameHeader {
		if b[at] != frameCommit || b[at+1] != 0 {
			continue
		}
		if _, _, end := scanBatch(b, at+frameHeader); end != 0 {
			return s, fmt.Errorf(
				"%w: the bytes from %d on do not match their checksum, and those from %d to %d do",
				ErrCorrupt, s.end, at, end,
			)
		}
	}
	return s, nil
}

// scanBatch reads the batch that begins at begin; at 0 the header belongs to it. end is 0 when
// there is none, or when it does not match its checksum. index is 0 if the batch has none.
func scanBatch(b []byte, begin int) (entries, index uint64, end int) {
	at := begin
	if begin == 0 {
		at = segmentHeader
	}
	for at+frameHeader <= len(b) {
		n := binary.LittleEndian.Uint32(b[at+4:])
		switch b[at] {
		case frameEntry:
			entries++
		case frameIndex:
			index = uint64(at + frameHeader)
		case frameCommit:
			if crc32.Checksum(b[begin:at], castagnoli) != n {
				return 0, 0, 0
			}
			return entries, index, at + frameHeader
		default:
			return 0, 0, 0
		}
		if n > segment.MaxEntrySize {
			return 0, 0, 0
		}
		at += frameHeader + int(n+7)&^7
	}
	return 0, 0, 0
}

// lastSegment is the end of a log, and what it needs before raft-wal can go on with it.
type lastSegment struct {
	segmentScan
	info   types.SegmentInfo
	path   string
	b      []byte // what the file holds; nil: there is none yet, raft-wal makes it
	synced int    // it is on the disk up to here
}

// logScan is what a log holds.
type logScan struct {
	state       types.PersistentState
	first, last uint64 // entries; 0: there are none
	tail        lastSegment
}

// scanLog checks the segments of the log in dir, all or the last one, and changes nothing. Errors:
// ErrCorrupt, which names the segment; those of the file system.
func scanLog(dir string, state types.PersistentState, all bool) (x logScan, err error) {
	x.state = state
	flushed, marked := readMark(dir)
	for i, info := range state.Segments {
		last, tail := i == len(state.Segments)-1, info.SealTime.IsZero()
		if i == 0 {
			x.first = info.MinIndex
		}
		x.last = max(x.last, info.MaxIndex)
		path := filepath.Join(dir, segment.FileName(info))
		if tail && !last {
			return x, fmt.Errorf("%w: %s does not say where %s ends",
				ErrCorrupt, filepath.Join(dir, metaFile), path)
		}
		if !all && !last {
			continue
		}
		known := 0
		if marked && flushed.segment == info.ID {
			known = int(flushed.end)
		}
		b, err := os.ReadFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist) && tail && known == 0:
			x.tail = lastSegment{info: info, path: path}
			continue
		case err != nil:
			return x, fmt.Errorf("%w: read a segment of the log: %w", ErrCorrupt, err)
		}
		s, err := scanSegment(b)
		if err != nil {
			return x, fmt.Errorf("%s: %w", path, err)
		}
		end := info.BaseIndex + s.entries - 1
		switch {
		case s.end < known:
			return x, fmt.Errorf("%w: %s does not match its checksum behind entry %d, "+
				"and was written up to byte %d, not %d", ErrCorrupt, path, end, known, s.end)
		case !tail && end < info.MaxIndex:
			return x, fmt.Errorf("%w: %s ends at entry %d, not at %d",
				ErrCorrupt, path, end, info.MaxIndex)
		case !tail:
			continue
		}
		if s.torn && s.end == 0 && len(b) >= 4 {
			// No unfinished write leaves another beginning than zeros or the format's.
			if magic := binary.LittleEndian.Uint32(b); magic != 0 && magic != segmentMagic {
				return x, fmt.Errorf("%w: %s does not begin as a segment does", ErrCorrupt, path)
			}
		}
		if s.entries > 0 {
			x.last = end
		}
		x.tail = lastSegment{segmentScan: s, info: info, path: path, b: b, synced: known}
	}
	if x.last < x.first {
		x.first, x.last = 0, 0
	}
	return x, nil
}

// ready makes the log ready for raft-wal, which can't go on after two things that can happen to it,
// and takes for flushed what it finds.
//
//   - A segment that is full, while the next one is not in the metadata yet: a crash just then, or
//     a full disk, would leave a log that takes no more entries. The next one is added.
//   - An unfinished write at the end is removed. If it was to fill the segment, the same would
//     follow.
//   - What is whole, but was perhaps never flushed, is: raft tells others what it finds in its log.
func (x *logScan) repair(w *walFile) error {
	t := &x.tail
	if t.b == nil {
		return nil
	}
	if t.torn {
		w.log.Warn("removes an unfinished write from the end of the log",
			"segment", t.path, "after", t.end)
	}
	if err := t.rewriteTail(w.flush); err != nil {
		return fmt.Errorf("make the end of the log durable: %w", err)
	}
	w.marks.flushed(t.info.ID, uint64(t.end))
	if t.index == 0 {
		return nil
	}
	now := time.Now()
	full, last := &x.state.Segments[len(x.state.Segments)-1], t.info.BaseIndex+t.entries-1
	full.SealTime, full.MaxIndex, full.IndexStart = now, last, t.index
	x.state.Segments = append(x.state.Segments, types.SegmentInfo{
		ID: x.state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		Codec: t.info.Codec, CreateTime: now, SizeLimit: t.info.SizeLimit,
	})
	x.state.NextSegmentID++
	return w.meta.CommitState(x.state)
}

// settle writes zeros over what is behind the end, which takes no room on the disk and frees none,
// and flushes what is before it. That is written once more, as a flush that has failed before may
// have left it in memory as if it were on the disk.
func (t *lastSegment) rewriteTail(flush func(*os.File) error) error {
	n := len(t.b)
	for n > t.end && t.b[n-1] == 0 {
		n--
	}
	f, err := os.OpenFile(t.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if n > t.end {
		_, err = f.WriteAt(make([]byte, n-t.end), int64(t.end))
	}
	if err == nil && t.end > t.synced {
		_, err = f.WriteAt(t.b[t.synced:t.end], int64(t.synced))
	}
	dir, openErr := os.Open(filepath.Dir(t.path))
	if openErr != nil {
		return errors.Join(err, openErr, f.Close())
	}
	return errors.Join(err, flush(f), f.Close(), flush(dir), dir.Close())
}
