package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
)

// mark says how far the last segment is known to be on the disk. It tells a write that was cut
// short, and that nobody was told of, from one that was flushed and then damaged: raft-wal takes
// both for the first.
//
// It is written after each flush of the segment, and before anybody is told of that, but is not
// flushed itself: that costs a microsecond or two. So it is exact when the process ends in any way;
// when the machine does, it may be an older one, which says less and nothing wrong. Segments have
// numbers of their own for ever and only grow, so it holds also after a version that does not know
// it has written.
//
// The file has the segment's number, the end in bytes, and the CRC-32C of both.
type syncMark struct {
	segment uint64
	end     uint64
}

const (
	markFile = "flushed"
	markSize = 20
)

// readMark reads the mark in a log's directory. One that is not there, or damaged, says nothing.
func readMark(dir string) (m syncMark, ok bool) {
	b, err := os.ReadFile(filepath.Join(dir, markFile))
	if err != nil || len(b) != markSize {
		return syncMark{}, false
	}
	if crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return syncMark{}, false
	}
	return syncMark{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}, true
}

// marker writes the mark.
type markWriter struct {
	mu   sync.Mutex
	file *os.File // guarded by mu; nil: no marks are written
	last syncMark // guarded by mu
}

// openMarker opens the file for marks. Without one, as on a full disk, none are written.
func openMarker(dir string) (*markWriter, error) {
	f, err := os.OpenFile(filepath.Join(dir, markFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return &markWriter{}, fmt.Errorf("note what is flushed: %w", err)
	}
	return &markWriter{file: f}, nil
}

// flushed notes that a segment is on the disk up to end. That it can't be noted harms nothing.
func (m *markWriter) flushed(segment, end uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file == nil || segment < m.last.segment || segment == m.last.segment && end <= m.last.end {
		return
	}
	m.last = syncMark{segment, end}
	var b [markSize]byte
	binary.LittleEndian.PutUint64(b[:], segment)
	binary.LittleEndian.PutUint64(b[8:], end)
	binary.LittleEndian.PutUint32(b[16:], crc32.Checksum(b[:16], castagnoli))
	_, _ = m.file.WriteAt(b[:], 0)
}

// Close implements io.Closer.
func (m *markWriter) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.file == nil {
		return nil
	}
	f := m.file
	m.file = nil
	return f.Close()
}
