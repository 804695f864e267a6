package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/types"
)

// fullFS is a file system that creates no files.
type fullFS struct{ types.VFS }

func (fullFS) Create(string, string, uint64) (types.WritableFile, error) { return nil, syscall.ENOSPC }

func TestLogOpensIfNextSegmentDoesNotFit(t *testing.T) {
	d := newDiskLog(t)
	system := d.file.files
	reopen := func(files types.VFS) {
		t.Helper()
		var err error
		d.file.files = files
		if d.log, err = d.file.reopen(); err != nil {
			t.Fatalf("reopen: %v", err)
		}
	}
	reopen(fullFS{system})
	var last uint64
	for d.store(last+1, last+1) == nil {
		last++
	}
	reopen(fullFS{system})
	if err := d.log.GetLog(last, new(raft.Log)); err != nil {
		t.Errorf("GetLog(%d) on a full disk: %v", last, err)
	}
	if err := d.store(last+1, last+1); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("StoreLog on a full disk = %v, want ENOSPC", err)
	}
	reopen(system)
	if err := d.store(last+1, last+1); err != nil {
		t.Errorf("StoreLog with free space: %v", err)
	}
}
