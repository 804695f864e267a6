package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// fullSink is a snapshot sink on a full disk, where even Cancel fails.
type fullSink struct{ raft.SnapshotSink }

func (fullSink) ID() string    { return "1-2-3" }
func (fullSink) Cancel() error { return syscall.ENOSPC }

func TestUnfinishedSnapshotsAreRemoved(t *testing.T) {
	dir := t.TempDir()
	half := filepath.Join(dir, "1-2-3.tmp")
	other := filepath.Join(dir, "4-5-6.tmp")
	for _, d := range []string{half, other, filepath.Join(dir, "1-1-1")} {
		if err := os.Mkdir(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := (&sink{SnapshotSink: fullSink{}, dir: half}).Cancel(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(half); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the canceled snapshot = %v, want ErrNotExist", err)
	}
	if err := removeUnfinished(dir); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 || left[0].Name() != "1-1-1" {
		t.Errorf("remaining snapshots = %v, %v; want only 1-1-1", left, err)
	}
}
