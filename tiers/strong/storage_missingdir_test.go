package strong

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A member that has had state must not start afresh, or create files, if its directory is missing.
func TestEstablishedMemberRejectsMissingDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "strong")
	_, err := openStores(&Config{Dir: dir, Logger: testLogger(), Established: true}, nil)
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(),
		"empty data directory and --join") {
		t.Errorf("openStores = %v, want ErrCorrupt with a remedy", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the data directory = %v, want ErrNotExist", err)
	}
}
