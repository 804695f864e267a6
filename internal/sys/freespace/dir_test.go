package freespace

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestUsedByFollowsLinkToDirectory(t *testing.T) {
	platform.RequireSymlinks(t)
	const size = 100
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	err := os.WriteFile(filepath.Join(dir, "f"), make([]byte, size), 0o600)
	if err := errors.Join(err, os.Symlink(dir, link)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int64{dir: size, link: size, "": 0} {
		if got := UsedBy(path); got != want {
			t.Errorf("UsedBy(%q) = %d, want %d", path, got, want)
		}
	}
}
