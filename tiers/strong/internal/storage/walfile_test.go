package storage

import (
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

func TestCloseDuringReads(t *testing.T) {
	for range 50 {
		inner, err := wal.Open(t.TempDir(), wal.WithSegmentSize(4096),
			wal.WithLogger(hclog.NewNullLogger()))
		if err != nil {
			t.Fatal(err)
		}
		log := &segments{WAL: inner}
		if err := log.StoreLog(&raft.Log{Index: 1}); err != nil {
			t.Fatal(err)
		}
		var started, readers sync.WaitGroup
		for _, read := range []func() error{
			func() error { _, err := log.FirstIndex(); return err },
			func() error { _, err := log.LastIndex(); return err },
			func() error { return log.GetLog(1, new(raft.Log)) },
		} {
			started.Add(1)
			readers.Go(func() {
				err := read()
				for started.Done(); err == nil; {
					err = read()
				}
				if !errors.Is(err, wal.ErrClosed) {
					t.Errorf("a read returned %v, want %v", err, wal.ErrClosed)
				}
			})
		}
		started.Wait()
		if err := log.Close(); err != nil {
			t.Error(err)
		}
		readers.Wait()
	}
}
