package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/sys/freespace"
)

// filer wraps raft-wal's segment filer with three changes. It can open segments that have no index
// because they were truncated before they were full, and a log whose last segment does not fit on
// the disk. It also reads entries with a small buffer instead of 64 KiB, which matters because
// startup reads every entry since the last snapshot twice.
type filer struct {
	*segment.Filer
	dir string
	fs  types.VFS
}

func newFiler(dir string, fs types.VFS) filer { return filer{segment.NewFiler(dir, fs), dir, fs} }

func (f filer) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	if info.IndexStart == 0 {
		return f.RecoverTail(info)
	}
	checked, err := f.Filer.Open(info)
	if err != nil {
		return nil, err
	}
	if err := checked.Close(); err != nil {
		return nil, err
	}
	file, err := f.fs.OpenReader(f.dir, segment.FileName(info))
	if err != nil {
		return nil, err
	}
	return &frameReader{file, (&segmentIndex{info: info, file: file}).offset}, nil
}

// segmentIndex reads the index of a full log segment, which stores a 4-byte file offset for each
// entry.
type segmentIndex struct {
	info types.SegmentInfo
	file types.ReadableFile

	mu    sync.Mutex
	part  [1 << 10]byte // cached part of the index; guarded by mu
	first uint64        // entry whose offset is at the start of part; guarded by mu
	size  int           // valid bytes in part; guarded by mu
}

func (x *segmentIndex) offset(entry uint64) (uint32, error) {
	if entry < x.info.MinIndex || x.info.MaxIndex > 0 && entry > x.info.MaxIndex {
		return 0, types.ErrNotFound
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if entry < x.first || entry >= x.first+uint64(x.size/4) {
		n, err := x.file.ReadAt(x.part[:], int64(x.info.IndexStart+4*(entry-x.info.BaseIndex)))
		if n < 4 {
			x.size = 0
			return 0, fmt.Errorf("read the index of a Raft log segment: %w", err)
		}
		x.first, x.size = entry, n
	}
	return binary.LittleEndian.Uint32(x.part[4*(entry-x.first):]), nil
}

func (f filer) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.Create(info)
	return f.tail(info, w, err)
}

func (f filer) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.RecoverTail(info)
	if errors.Is(err, fs.ErrNotExist) && info.SealTime.IsZero() {
		if w, err = f.Filer.Create(info); freespace.IsFull(err) {
			return missingTail{err}, nil
		}
	}
	return f.tail(info, w, err)
}

// missingTail stands in for an empty last segment that could not be created on a full disk. The
// earlier entries are readable. Appends fail, which makes the caller reopen the log, and so retries
// the creation.
type missingTail struct{ cause error }

func (t missingTail) Append([]types.LogEntry) error            { return t.cause }
func (missingTail) GetLog(uint64) (*types.PooledBuffer, error) { return nil, types.ErrNotFound }
func (missingTail) Sealed() (bool, uint64, error)              { return false, 0, nil }
func (missingTail) LastIndex() uint64                          { return 0 }
func (missingTail) Close() error                               { return nil }

func (f filer) tail(
	info types.SegmentInfo, w types.SegmentWriter, err error,
) (types.SegmentWriter, error) {
	if err != nil {
		return nil, err
	}
	index, ok := w.(interface {
		OffsetForFrame(entry uint64) (uint32, error)
	})
	if !ok {
		return w, nil
	}
	file, err := f.fs.OpenReader(f.dir, segment.FileName(info))
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return tail{w, &frameReader{file, index.OffsetForFrame}}, nil
}

// tail is the last segment of the log, to which entries are appended.
type tail struct {
	types.SegmentWriter
	frames *frameReader
}

func (t tail) GetLog(entry uint64) (*types.PooledBuffer, error) { return t.frames.GetLog(entry) }

func (t tail) Close() error { return errors.Join(t.SegmentWriter.Close(), t.frames.Close()) }

// frameReader reads entries from a segment file. It is safe for concurrent use.
type frameReader struct {
	types.ReadableFile
	// offset returns the file offset of an entry's frame, or types.ErrNotFound if the entry is not
	// in this segment.
	offset func(entry uint64) (uint32, error)
}

// frameBufferSize is the size of the pooled read buffers, which fit most log entries.
const frameBufferSize = 1 << 10

var frameBuffers = sync.Pool{New: func() any { return new([frameBufferSize]byte) }}

func (f *frameReader) GetLog(entry uint64) (*types.PooledBuffer, error) {
	at, err := f.offset(entry)
	if err != nil {
		return nil, err
	}
	room := frameBuffers.Get().(*[frameBufferSize]byte)
	free := func() { frameBuffers.Put(room) }
	n, err := f.ReadAt(room[:], int64(at))
	if err != nil && !errors.Is(err, io.EOF) { // the file may end before the buffer is full
		free()
		return nil, err
	}
	if n < frameHeader || room[0] != frameEntry {
		free()
		return nil, fmt.Errorf("%w: no log entry at offset %d", types.ErrCorrupt, at)
	}
	size := binary.LittleEndian.Uint32(room[4:])
	switch {
	case size > segment.MaxEntrySize:
		free()
		return nil, fmt.Errorf("%w: invalid log entry size %d at offset %d", types.ErrCorrupt, size, at)
	case frameHeader+int(size) <= n:
		return &types.PooledBuffer{Bs: room[frameHeader : frameHeader+size], CloseFn: free}, nil
	}
	free()
	b := make([]byte, size)
	if n, err := f.ReadAt(b, int64(at)+frameHeader); n < len(b) {
		return nil, fmt.Errorf("%w: truncated log entry at offset %d: %w", types.ErrCorrupt, at, err)
	}
	return &types.PooledBuffer{Bs: b}, nil
}
