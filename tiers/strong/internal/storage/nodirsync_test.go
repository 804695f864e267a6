package storage

import (
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// Without directory syncs, this package creates the log's files instead of raft-wal.
func TestVolatileAndDurableStoresReadEachOthersFiles(t *testing.T) {
	const batch, segmentSize = 20, 4 << 10
	volatile := atomicfile.FS{Volatile: true, Fsync: func(f *os.File) error {
		t.Errorf("%s was synced, want no sync on a volatile disk", f.Name())
		return nil
	}}
	dir, last := t.TempDir(), uint64(0)
	for _, disk := range []atomicfile.FS{volatile, {}, volatile, {}} {
		o := Options{Dir: dir, Disk: disk, SegmentSize: segmentSize, Established: last > 0}
		err := openOnce(t, o, func(s *Stores) error {
			if got, err := s.Log.LastIndex(); err != nil || got != last {
				t.Errorf("LastIndex() = %d, %v, want %d", got, err, last)
			}
			for range batch {
				last++
				entry := &raft.Log{Index: last, Term: 1, Data: make([]byte, segmentSize/4)}
				if err := s.Log.StoreLog(entry); err != nil {
					return err
				}
			}
			return errors.Join(s.Stable.SetUint64([]byte(TermKey), 1), Probe(disk, dir))
		})
		if err != nil {
			t.Fatalf("Open with %d entries = %v, want success", last, err)
		}
	}
}
