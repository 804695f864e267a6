package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// syncMark records how much of the last log segment is known to be durable. It distinguishes a torn
// write, which was never acknowledged, from synced data that was corrupted later. raft-wal treats
// both as torn writes and silently drops them.
//
// The mark is written after each sync of the segment and before the entries are acknowledged. The
// mark itself is not synced, so it costs only a microsecond or two. It is exact after a process
// crash. After a power failure it may be outdated, which weakens the check but never causes a false
// alarm. Segment IDs are never reused and segments only grow, so a mark also stays valid if a
// release that ignores it writes to the log.
//
// The file contains the segment ID, the end offset in bytes, and the CRC-32C of both.
type syncMark struct {
	segment uint64
	end     uint64
}

const (
	markFile = "flushed"
	markSize = 20
)

// readMark reads the file that records how much of the last log segment is durable. ok is false if
// that file is missing or corrupt.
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

// markWriter updates the file that holds the syncMark.
type markWriter struct {
	mu   sync.Mutex
	file *os.File // nil if marks are disabled; guarded by mu
	last syncMark // guarded by mu
}

// openMarker opens the file in dir that records how much of the log is durable. If that fails, for
// example on a full disk, it returns the error together with a writer that does nothing.
func openMarker(dir string) (*markWriter, error) {
	f, err := os.OpenFile(filepath.Join(dir, markFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return &markWriter{}, fmt.Errorf("open the file that records how much of the Raft log is synced: %w", err)
	}
	return &markWriter{file: f}, nil
}

// flushed records that a log segment is durable up to the given offset. It ignores write errors,
// because an outdated offset only weakens the corruption check at startup.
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

// Probe tests whether the disk of a data directory completes writes. It syncs the file of the
// syncMark, which each log write leaves dirty.
func Probe(disk atomicfile.FS, dir string) error {
	f, err := os.OpenFile(filepath.Join(dir, logDir, markFile), os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("probe the disk: %w", err)
	}
	return disk.SyncAndClose(f)
}
