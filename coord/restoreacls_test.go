package coord

import (
	"bytes"
	"testing"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

func TestRestoreProtectsZnodesCreatedInEmptiedCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		old, emptied := w.addNode(aclConfig(t, "old")), w.addNode(aclConfig(t, "emptied"))
		ready(t, old, emptied)
		putACL(t, old, "/services", createOnly)
		putACL(t, old, "/services/public", tiers.OpenACL)
		raw := backup(t, old)

		putACL(t, emptied, "/services/private", createOnly[:1])
		for _, path := range []string{"/web", "/web/a", "/public", "/public/a", "/private/open"} {
			do(t, tiers.As(emptied.Tier(), aclWeb), 0, create("/services"+path, tiers.Persistent))
		}
		failOnError(t, second(emptied.Restore(t.Context(), bytes.NewReader(raw))))
		expectWriters(t, emptied, "/services/web", aclWeb, aclBatch)
		expectWriters(t, emptied, "/services/web/a", aclWeb, aclBatch)
		expectACL(t, emptied, "/services/private", createOnly[:1])
		for _, path := range []string{"/public", "/public/a", "/private/open"} {
			expectACL(t, emptied, "/services"+path, tiers.OpenACL)
		}
	})
}

func TestRestoreOfOlderBackupKeepsACLInheritance(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, n)
		awaitSettings(t, n)
		raw := backup(t, n)
		failOnError(t, aclinherit.Set(t.Context(), tiers.As(n.Tier(), identity.Super()), true))
		failOnError(t, second(n.Restore(t.Context(), bytes.NewReader(raw))))
		if !n.InheritsACLs() {
			t.Error("InheritsACLs() = false after the restore, want true")
		}
	})
}
