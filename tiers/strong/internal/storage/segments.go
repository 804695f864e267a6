package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// When raft-wal 0.4.0 opens a log, it verifies only the last batch of entries, and drops that batch
// if it is corrupt. This package therefore verifies all segments first (scanLog) and repairs the
// tail (logScan.repair).
//
// A segment has a 32-byte header followed by frames. Each frame has an 8-byte header and a payload
// padded to a multiple of 8 bytes. An entry frame holds a log entry. An index frame, at the end of
// a full segment, holds the entries' offsets. A commit frame ends each batch with the CRC-32C of
// all bytes since the previous commit frame.
const (
	segmentHeader = 32
	segmentMagic  = 0x58eb6b0d
	frameHeader   = 8

	frameEntry  = 1
	frameIndex  = 2
	frameCommit = 3
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segmentScan summarizes the valid contents of a segment file.
type segmentScan struct {
	entries uint64 // number of entries in complete batches
	end     int    // offset just after the last commit frame
	index   uint64 // offset of the index; 0 if the segment is not full
	torn    bool   // data from an incomplete write follows end
}

// scanSegment verifies a whole segment. It returns ErrCorrupt if a batch with a bad checksum is
// followed by a valid batch, which a torn write cannot explain.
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
				"%w: checksum mismatch at offset %d, followed by valid data from %d to %d",
				ErrCorrupt, s.end, at, end,
			)
		}
	}
	return s, nil
}

// scanBatch verifies the batch that starts at offset begin. The batch at offset 0 includes the
// segment header. end is 0 if there is no batch or its checksum does not match, and index is 0 if
// the batch has no index frame.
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

// lastSegment describes the tail segment of the log, which may need repair before raft-wal opens
// it.
type lastSegment struct {
	segmentScan
	info   types.SegmentInfo
	path   string
	b      []byte // from readSegment; nil if raft-wal has yet to create the file
	synced int    // offset up to which the file is known to be durable
}

// logScan is the result of verifying the segments of a log.
type logScan struct {
	state       types.PersistentState
	first, last uint64 // range of entry indexes; both 0 if the log is empty
	tail        lastSegment
}

// scanLog verifies the log in dir without modifying it. The caller chooses whether it checks all
// segments or only the last. It returns file system errors, or ErrCorrupt with the name of the bad
// segment.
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
			return x, fmt.Errorf("%w: %s does not record the last entry of Raft log segment %s",
				ErrCorrupt, filepath.Join(dir, metaFile), path)
		}
		if !all && !last {
			continue
		}
		known := 0
		if marked && flushed.segment == info.ID {
			known = int(flushed.end)
		}
		b, err := readSegment(path)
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
			return x, fmt.Errorf("%w: %s has a checksum mismatch after entry %d: %d bytes were synced, but only %d are valid", ErrCorrupt, path, end, known, s.end)
		case !tail && end < info.MaxIndex:
			return x, fmt.Errorf("%w: Raft log segment %s ends at entry %d, expected %d",
				ErrCorrupt, path, end, info.MaxIndex)
		case !tail:
			continue
		}
		if s.torn && s.end == 0 && len(b) >= 4 {
			// Even after a torn write, a segment starts with either zeros or the magic number.
			if magic := binary.LittleEndian.Uint32(b); magic != 0 && magic != segmentMagic {
				return x, fmt.Errorf("%w: %s has an invalid segment header", ErrCorrupt, path)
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

// readSegment returns the contents of a segment, without the chunks at its end that it has found to
// contain only zeros. Segments are preallocated, so those chunks are most of a short log.
func readSegment(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	for chunk := make([]byte, zeroFillSize); end > 0; {
		start := (end - 1) / zeroFillSize * zeroFillSize
		n, err := f.ReadAt(chunk[:end-start], start)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(chunk[:n], zeros[:n]) {
			break
		}
		end = start
	}
	b := make([]byte, end)
	_, err = f.ReadAt(b, 0)
	return b, err
}

// repair fixes the end of the log before raft-wal opens it. It handles three cases that raft-wal
// does not:
//
//   - The last segment is full, but a crash or a full disk kept its successor out of the metadata.
//     raft-wal would accept no further entries, so repair adds the successor.
//   - The log ends in a torn write, which repair erases. If that write was to fill the segment,
//     raft-wal would likewise accept no further entries.
//   - The log ends in valid entries that may never have been synced. repair syncs them, because
//     Raft acknowledges every entry that it finds in its log.
func (x *logScan) repair(w *walFile) error {
	t := &x.tail
	if t.b == nil {
		return nil
	}
	if t.torn {
		w.log.Warn("removing an incomplete write from the end of the log",
			"segment", t.path, "after", t.end)
	}
	if err := t.rewriteTail(w.disk); err != nil {
		return fmt.Errorf("fsync the end of the Raft log: %w", err)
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

// rewriteTail overwrites any torn write with zeros, which neither allocates nor frees disk space,
// and syncs the segment. It first rewrites the valid data that is not known to be durable, because
// after a failed fsync the page cache can hold data that is marked clean but is not on disk.
func (t *lastSegment) rewriteTail(disk atomicfile.FS) error {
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
	return errors.Join(err, disk.SyncAndClose(f), disk.SyncDir(filepath.Dir(t.path)))
}
