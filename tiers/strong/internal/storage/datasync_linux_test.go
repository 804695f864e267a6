package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
)

// powerModel replaces the system calls. Linux refuses to sync the null device, so that error proves
// that the real functions reach the kernel and report its result.
func TestSyncsReportErrorsOfTheKernel(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	dir := t.TempDir()
	if err := errors.Join(
		os.Mkdir(filepath.Join(dir, logDir), 0o700),
		os.Symlink(os.DevNull, filepath.Join(dir, logDir, markFile)),
	); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"fsync": atomicfile.FS{}.Sync(null), "fdatasync": dataSync(null)(), "Probe": Probe(atomicfile.FS{}, dir),
	} {
		if !errors.Is(err, syscall.EINVAL) {
			t.Errorf("%s of the null device = %v, want EINVAL", name, err)
		}
	}
}
