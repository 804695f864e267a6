package roundtrip_test

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/internal/roundtrip"
)

// occupyHalfOfDescriptors lowers the process's limit, and opens half as many files. release
// restores the limit.
func occupyHalfOfDescriptors(t *testing.T) (release func()) {
	const files = 256
	var original syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &original); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: files, Max: original.Max}); err != nil {
		t.Fatal(err)
	}
	release = func() { syscall.Setrlimit(syscall.RLIMIT_NOFILE, &original) }
	t.Cleanup(release)
	for range files / 2 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
	}
	return release
}

func TestScarceDescriptorsEndTheLargerPool(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		x.dialsOfRound(nil, 300)
		release := occupyHalfOfDescriptors(t)
		x.dialsOfRound(nil, 600)
		if got := x.open.Load(); got > 100 {
			t.Errorf("open connections = %d, want at most the 100 of http.DefaultTransport", got)
		}

		release()
		x.dialsOfRound(nil, 300)
		if got := x.dialsOfRound(nil, 300); got > 1 { // the first one was opened by the default transport
			t.Errorf("new connections once descriptors are free = %d, want at most 1", got)
		}
	})
}

func TestSmallServicesShareDefaultTransportWhileDescriptorsAreScarce(t *testing.T) {
	withInstances(t, func(t *testing.T, x *instances) {
		occupyHalfOfDescriptors(t)
		services := make([]roundtrip.Pools, 150)
		for i := range 2 * len(services) {
			if err := sendTo(&services[i/2], nil, "http://api/", i); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if got := x.open.Load(); got > 100 {
			t.Errorf("open connections = %d, want at most the 100 of http.DefaultTransport", got)
		}
	})
}
