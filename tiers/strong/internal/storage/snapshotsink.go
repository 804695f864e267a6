package storage

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc64"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// flushEvery is the number of snapshot bytes written between two syncs. A single large sync at the
// end would stall log writes.
const flushEvery = 8 << 20

// sink is a snapshot that is being written. Its directory has the suffix unfinished until Close.
type sink struct {
	fs     atomicfile.FS
	dir    string // path of the finished snapshot
	meta   raft.SnapshotMeta
	file   *os.File // nil after Close or Cancel
	buffer *bufio.Writer
	sum    hash.Hash64
	dirty  int // bytes written since the last sync
	// stored, if not nil, is called once the snapshot has its final name.
	stored func(*snapshotFile)
}

// newSink starts a snapshot in the directory parent, which must exist.
func newSink(fs atomicfile.FS, parent string, meta raft.SnapshotMeta) (*sink, error) {
	s := &sink{
		fs: fs, dir: filepath.Join(parent, meta.ID), meta: meta,
		sum: crc64.New(crc64.MakeTable(crc64.ECMA)),
	}
	err := os.Mkdir(s.dir+unfinished, 0o755)
	if err != nil {
		return nil, err
	}
	if s.file, err = os.Create(filepath.Join(s.dir+unfinished, stateFile)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.dir+unfinished))
	}
	s.buffer = bufio.NewWriter(s.file)
	return s, nil
}

func (s *sink) ID() string { return s.meta.ID }

func (s *sink) Write(b []byte) (int, error) {
	if s.file == nil {
		return 0, fmt.Errorf("write snapshot %s: %w", s.meta.ID, os.ErrClosed)
	}
	n, err := s.buffer.Write(b)
	s.sum.Write(b[:n])
	s.meta.Size += int64(n)
	s.dirty += n
	if err != nil || s.dirty < flushEvery {
		return n, err
	}
	s.dirty = 0
	return n, s.fs.Sync(s.file)
}

// Close durably commits the snapshot, or deletes it if it is incomplete. It does nothing after an
// earlier Close or Cancel.
func (s *sink) Close() error {
	if s.file == nil {
		return nil
	}
	err := errors.Join(s.buffer.Flush(), s.fs.SyncAndClose(s.file))
	s.file = nil
	if err == nil {
		err = s.writeMeta()
	}
	if err == nil {
		err = atomicfile.RenameWithoutSync(s.dir+unfinished, s.dir)
	}
	if err != nil {
		return fmt.Errorf("store snapshot %s: %w", s.meta.ID,
			errors.Join(err, os.RemoveAll(s.dir+unfinished)))
	}
	if s.stored != nil {
		s.stored(&snapshotFile{path: s.dir, meta: s.meta})
	}
	return s.fs.SyncDir(filepath.Dir(s.dir))
}

// writeMeta durably writes the snapshot's metadata. The CRC keeps the directory in the format of
// raft.FileSnapshotStore, which verifies it.
func (s *sink) writeMeta() error {
	f, err := os.Create(filepath.Join(s.dir+unfinished, snapshotMeta))
	if err != nil {
		return err
	}
	err = json.NewEncoder(f).Encode(struct {
		raft.SnapshotMeta
		CRC []byte
	}{s.meta, s.sum.Sum(nil)})
	return errors.Join(err, s.fs.SyncAndClose(f), s.fs.SyncDir(s.dir+unfinished))
}

// Cancel deletes the partial snapshot. It does nothing after an earlier Close or Cancel.
func (s *sink) Cancel() error {
	if s.file == nil {
		return nil
	}
	_ = s.file.Close() // the data is discarded
	s.file = nil
	return os.RemoveAll(s.dir + unfinished)
}
