package cluster

import (
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestIdleCPUMeasuresBusyProcess(t *testing.T) {
	busy := exec.Command("sh", "-c", "while :; do :; done")
	if err := busy.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = busy.Process.Kill(), busy.Wait() }()
	// A loaded machine may not schedule the process during a short window.
	for window := 50 * time.Millisecond; ; window *= 4 {
		share, err := IdleCPU(t.Context(), []int{busy.Process.Pid}, 0, window)
		if err != nil || share > 1.5 || share <= 0 && window > 10*time.Second {
			t.Fatalf("one busy thread uses %v cores, error %v", share, err)
		}
		if share > 0 {
			return
		}
	}
}

func TestIdleCPUFailsForMissingProcess(t *testing.T) {
	// Linux process IDs are at most 2^22.
	if share, err := IdleCPU(t.Context(), []int{os.Getpid(), 1 << 23}, 0, 0); err == nil {
		t.Errorf("got %v, want an error", share)
	}
}
