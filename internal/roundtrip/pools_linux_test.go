package roundtrip_test

import (
	"os"
	"syscall"
	"testing"
)

// occupyHalfOfDescriptors lowers the process's limit, and opens half as many files.
func occupyHalfOfDescriptors(t *testing.T) {
	const files = 256
	var original syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &original); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: files, Max: original.Max}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Setrlimit(syscall.RLIMIT_NOFILE, &original) })
	for range files / 2 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
	}
}

func TestScarceDescriptorsEndTheLargerPool(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		x.dialsOfRound(nil, 300)
		occupyHalfOfDescriptors(t)
		x.dialsOfRound(nil, 600)
		if got := x.open.Load(); got > 100 {
			t.Errorf("open connections = %d, want at most the 100 of http.DefaultTransport", got)
		}
	})
}
