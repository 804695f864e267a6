package cutover

import (
	"os"
	"syscall"
	"testing"
)

func TestStateFileWrittenByRootBelongsToDirectoryOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	w := newFakeEnsemble(t)
	if err := os.Chown(w.dir, 61001, 61001); err != nil {
		t.Fatal(err)
	}
	a := w.hosts["a"].agent
	for range 2 { // create, and replace
		if err := a.save(Record{}); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(a.cfg.File)
		if err != nil {
			t.Fatal(err)
		}
		if uid := info.Sys().(*syscall.Stat_t).Uid; uid != 61001 {
			t.Errorf("the owner of the record is %d, want 61001", uid)
		}
	}
}
