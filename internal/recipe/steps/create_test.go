package steps

import (
	"bytes"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestRecipesDeriveACLs checks that members and recipes create znodes through this package, because
// a hard-coded open ACL undoes the protection of the znode's ancestors.
func TestRecipesDeriveACLs(t *testing.T) {
	allowed := []string{
		"internal/recipe/steps/create.go",
		// These create znodes below tiers.OwnPath, where members authorize each change.
		"coord/config/heartbeat.go", "coord/config/canary.go", "coord/config/release/apply.go",
		"coord/config/rollout/begin.go", "coord/config/rules/store.go",
		"coord/discovery/settingsstore.go", "internal/recipe/stage/heartbeat.go",
		// These create no open znodes.
		"coord/internal/routing/mountacl.go", "coord/internal/routing/movetable.go",
		"coord/internal/routing/movewatches.go", "coord/restoreacls.go",
		"coord/config/rollout/create.go", "internal/recipe/revert/intersect.go",
		// These give restored znodes the ACLs that they had in the backup.
		"coord/restoreeventual.go", "coord/internal/subtree/archive.go",
		"coord/internal/subtree/compare.go", "coord/internal/subtree/write.go",
	}
	module := os.DirFS("../../..")
	for _, dir := range []string{"coord", "internal/recipe"} {
		err := fs.WalkDir(module, dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
				slices.Contains(allowed, name) {
				return err
			}
			source, err := fs.ReadFile(module, name)
			if bytes.Contains(source, []byte("tiers.OpenACL")) {
				t.Errorf("%s uses tiers.OpenACL: use steps.Create or steps.CreateShared", name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
