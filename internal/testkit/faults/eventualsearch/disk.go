package eventualsearch

import (
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
)

const (
	journalName = "records.journal"
	// stallTime is the duration of an fsync on a stalled disk. It exceeds the longest wait of a write.
	stallTime = time.Minute
)

// machine is a simulated host on which the fsyncs of the eventual tier's journal can take time.
// Its methods are safe for concurrent use.
type machine struct {
	*clustertest.Machine

	mu       sync.Mutex    // guards the fields below
	fsync    time.Duration // 0 unless the disk is slow
	repaired chan struct{} // closed when a slow disk is repaired
	syncing  bool          // the last frame of the journal is not on the disk yet
}

// SimulatedFiles implements simhook.Disk.
func (m *machine) SimulatedFiles() atomicfile.FS { return atomicfile.FS{Fsync: m.sync} }

func (m *machine) sync(f *os.File) error {
	m.mu.Lock()
	duration, repaired := m.fsync, m.repaired
	if duration == 0 || filepath.Base(f.Name()) != journalName {
		m.mu.Unlock()
		return nil
	}
	m.syncing = true
	m.mu.Unlock()

	select {
	case <-time.After(duration):
	case <-repaired:
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncing = false
	return nil
}

// slowDisk makes each fsync of the journal take the given time, until repairDisk.
func (m *machine) slowDisk(fsync time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fsync = fsync
	m.repaired = make(chan struct{})
}

// repairDisk completes an fsync that is in flight, and makes the later ones instant.
func (m *machine) repairDisk() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fsync != 0 {
		m.fsync = 0
		close(m.repaired)
	}
}

// afterPowerLoss returns the part of a file's content that a power loss leaves. It tears a frame
// whose fsync is in flight.
func (m *machine) afterPowerLoss(path string, content []byte) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.syncing && filepath.Base(path) == journalName {
		return content[:len(content)-1]
	}
	return content
}
