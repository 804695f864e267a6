package strong

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A member that has had state does not begin anew where that is gone, and makes nothing there.
func TestAnEstablishedMemberNeedsItsState(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "strong")
	_, err := openStores(&Config{Dir: dir, Logger: testLogger(), Established: true})
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "empty data directory and --join") {
		t.Errorf("%v; want ErrCorrupt, and what to do", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory was made: %v", err)
	}
}
