package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// dataFS is raft-wal's file system, with cheaper flushes: without what is not needed to read a
// segment, and into blocks that were written before.
type dataFS struct {
	types.VFS
	removals *remover
	marks    *markWriter
}

var _ types.VFS = dataFS{}

// Delete returns before the segment is gone: raft-wal takes no entry meanwhile, and all members
// remove segments at about the same time.
func (d dataFS) Delete(dir, name string) error {
	d.removals.remove(filepath.Join(dir, name), func() error { return d.VFS.Delete(dir, name) })
	return nil
}

func (d dataFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := d.VFS.Create(dir, name, size)
	return d.segment(name, f, err)
}

func (d dataFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.VFS.OpenWriter(dir, name)
	return d.segment(name, f, err)
}

func (d dataFS) segment(name string, f types.WritableFile, err error) (types.WritableFile, error) {
	if err != nil {
		return nil, err
	}
	s := &segmentFile{WritableFile: f, flush: dataSync(f)}
	if info, ok := segmentOf(name); ok {
		s.onSync = func(end int64) { d.marks.flushed(info.ID, uint64(end)) }
	}
	if f, ok := f.(interface{ Stat() (os.FileInfo, error) }); ok {
		info, err := f.Stat()
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		s.size = info.Size()
	}
	return s, nil
}

// segmentFile is a segment that is written, from its beginning to its end. It has its length from
// the start, so that a flush may leave out its time stamps.
type segmentFile struct {
	types.WritableFile
	flush   func() error // without time stamps; nil: the system knows only whole flushes
	flushed atomic.Bool  // as a whole, once, with its directory
	size    int64        // 0: not known
	cleared int64        // the blocks before it were written; the writer's
	end     int64        // of what was written; the writer's
	onSync  func(end int64)
}

// clearAhead is how much is written at once of what a segment will need. The first write to a block
// of a file changes also what the file system notes about the file, and each flush would wait for
// that too; PostgreSQL fills its log's segments with zeros for the same reason.
const zeroFillSize = 64 << 10

var zeros [zeroFillSize]byte

func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	if end := at + int64(len(b)); end > f.cleared {
		cleared := min(f.size, (end/zeroFillSize+1)*zeroFillSize)
		if cleared > end {
			if _, err := f.WritableFile.WriteAt(zeros[:cleared-end], end); err != nil {
				return 0, fmt.Errorf("clear what follows in a segment: %w", err)
			}
		}
		f.cleared = cleared
	}
	f.end = at + int64(len(b))
	return f.WritableFile.WriteAt(b, at)
}

// Sync returns when what was written is on the disk, and that is noted.
func (f *segmentFile) Sync() error {
	flush := f.flush
	if flush == nil || !f.flushed.Load() {
		flush = f.WritableFile.Sync
	}
	err := flush()
	f.flushed.Store(err == nil)
	if err == nil && f.onSync != nil {
		f.onSync(f.end)
	}
	return err
}

// segmentOf reads from a file's name which segment it is; not ok: it is none.
func segmentOf(name string) (info types.SegmentInfo, ok bool) {
	n, err := fmt.Sscanf(name, "%020d-%016x.wal", &info.BaseIndex, &info.ID)
	return info, err == nil && n == 2 && segment.FileName(info) == name
}
