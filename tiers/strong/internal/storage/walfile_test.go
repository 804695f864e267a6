package storage

import (
	"errors"
	"runtime"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestCloseWaitsForReads(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoDirSync) // raft-wal's defaults sync them
	inner, err := wal.Open(t.TempDir(), wal.WithSegmentSize(4096),
		wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	log := &segments{WAL: inner}
	if err := log.StoreLog(&raft.Log{Index: 1}); err != nil {
		t.Fatal(err)
	}
	closed := make(chan error, 1)
	first, err := log.readIndex(func() (uint64, error) {
		go func() { closed <- log.Close() }()
		for len(closed) == 0 && log.closing.TryRLock() { // until Close blocks or returns
			log.closing.RUnlock()
			runtime.Gosched()
		}
		return inner.FirstIndex()
	})
	if err := errors.Join(err, <-closed); err != nil || first != 1 {
		t.Errorf("a read during Close returned %d, %v; want 1", first, err)
	}
	_, firstErr := log.FirstIndex()
	_, lastErr := log.LastIndex()
	for _, err := range []error{firstErr, lastErr, log.GetLog(1, new(raft.Log))} {
		if !errors.Is(err, wal.ErrClosed) {
			t.Errorf("a read after Close returned %v, want %v", err, wal.ErrClosed)
		}
	}
}
