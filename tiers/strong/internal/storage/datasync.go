package storage

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/strata-coord/strata/internal/sys/deletion"
)

// dataFS wraps raft-wal's file system to make syncs cheaper. It uses fdatasync, which skips file
// metadata that is not needed to read a segment, and it zero-fills blocks ahead of the write
// position. It also watches the segments for their deletion.
type dataFS struct {
	types.VFS
	removals *remover
	marks    *markWriter
	watch    *deletion.Watch
}

var _ types.VFS = dataFS{}

// Delete removes a segment in the background. raft-wal blocks appends during a deletion, and all
// members compact their logs at about the same time, so a synchronous deletion would stall the
// cluster.
func (d dataFS) Delete(dir, name string) error {
	d.watch.Forget(filepath.Join(dir, name))
	d.removals.remove(filepath.Join(dir, name), func() error { return d.VFS.Delete(dir, name) })
	return nil
}

// Create creates a segment, but never in the place of a missing one.
func (d dataFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if err := d.watch.Check(filepath.Join(dir, name)); err != nil {
		return nil, err
	}
	f, err := d.VFS.Create(dir, name, size)
	return d.segment(dir, name, f, err)
}

func (d dataFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := d.VFS.OpenWriter(dir, name)
	return d.segment(dir, name, f, err)
}

func (d dataFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := d.VFS.OpenReader(dir, name)
	if err != nil {
		return nil, err
	}
	if err := d.pin(dir, name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// pin watches a segment that has just been opened. It fails if the log is being reopened, and a copy
// has taken the segment's place.
func (d dataFS) pin(dir, name string) error {
	path := filepath.Join(dir, name)
	err := d.watch.Check(path)
	if err == nil {
		d.watch.Pin(path)
	}
	return err
}

func (d dataFS) segment(
	dir, name string, f types.WritableFile, err error,
) (types.WritableFile, error) {
	if err != nil {
		return nil, err
	}
	s := &segmentFile{
		WritableFile: f, flush: dataSync(f), metaPath: filepath.Join(dir, metaFile), watch: d.watch,
	}
	if err := d.pin(dir, name); err != nil {
		return nil, errors.Join(err, s.Close())
	}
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

// segmentFile is a log segment that is written sequentially. The file is preallocated, so its size
// never changes and a sync can skip the file's metadata.
type segmentFile struct {
	types.WritableFile
	metaPath string // of the metaFile beside the segment
	watch    *deletion.Watch
	flush    func() error // fdatasync; nil if the system does not support it
	flushed  atomic.Bool  // a full sync, including the directory, has succeeded
	size     int64        // preallocated file size; 0 if unknown
	cleared  int64        // end of the zero-filled range; used only by the writer
	end      int64        // end of the written data; used only by the writer
	onSync   func(end int64)
}

// zeroFillSize is the granularity at which a segment is zero-filled ahead of its writes. The first
// write to a block also changes file system metadata, which every sync would otherwise have to wait
// for. PostgreSQL zero-fills its WAL segments for the same reason.
const zeroFillSize = 256 << 10

// maxZeroFilledWrite is the write size from which zero-filling costs more than it saves, because
// the next write is probably as large.
const maxZeroFilledWrite = 32 << 10

var zeros [zeroFillSize]byte

func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	if end := at + int64(len(b)); end > f.cleared {
		cleared := min(f.size, (end/zeroFillSize+1)*zeroFillSize)
		if len(b) >= maxZeroFilledWrite {
			cleared = end
		}
		if cleared > end {
			if _, err := f.WritableFile.WriteAt(zeros[:cleared-end], end); err != nil {
				return 0, fmt.Errorf("zero-fill a log segment: %w", err)
			}
		}
		f.cleared = cleared
	}
	f.end = at + int64(len(b))
	return f.WritableFile.WriteAt(b, at)
}

// Sync makes the written data durable, and then records its end offset so that the next startup can
// tell corruption from a torn write (see syncMark). It fails if the log's directory is missing.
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
	// Leave the segment itself to the periodic check. A stat of it makes Linux record a precise
	// modification time at the next write, which slows every append.
	return cmp.Or(f.watch.Check(f.metaPath), err)
}

// segmentOf parses the file name of a log segment. ok is false if name is not a segment name.
func segmentOf(name string) (info types.SegmentInfo, ok bool) {
	n, err := fmt.Sscanf(name, "%020d-%016x.wal", &info.BaseIndex, &info.ID)
	return info, err == nil && n == 2 && segment.FileName(info) == name
}
