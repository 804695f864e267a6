package steps_test

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

func TestCheckPathRejectsInvalidPathsAndParentDropsLastElement(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"", "/", "a", "a/b", "/a/", "/a//b", "//a", "/a\x00b"} {
		if err := steps.CheckPath(bad); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("CheckPath(%q) = %v, want ErrBadArguments", bad, err)
		}
	}
	for path, parent := range map[string]string{"/a": "/", "/a/b": "/a",
		"/locks/db/users": "/locks/db"} {
		if err := steps.CheckPath(path); err != nil {
			t.Errorf("CheckPath(%q) = %v, want nil", path, err)
		}
		if got := steps.Parent(path); got != parent {
			t.Errorf("Parent(%q) = %q, want %q", path, got, parent)
		}
	}
}
