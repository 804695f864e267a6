package coord

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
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

func TestRestoreOnNewRouteKeepsACLsOfZnodesAndTheirParents(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		n := w.addNode(aclConfig(t, "one"))
		ready(t, n)
		awaitSettings(t, n)
		const parent, app = "/services/team", "/services/team/app"
		putACL(t, n, parent, createOnly)
		putACL(t, n, app, createOnly[:1])
		raw := backup(t, n)
		saved, err := decodeEventualBackup(attachmentOf(t, raw))
		failOnError(t, err)

		// The parent's ACL decides who may delete and replace the znode.
		var inserted []string
		for _, z := range n.member().withMissingParents(saved.znodes[1:], saved.znodes) {
			inserted = append(inserted, z.Path)
			if z.Path == parent && !slices.Equal(z.ACL, createOnly) {
				t.Errorf("ACL of the inserted parent = %v, want %v", z.ACL, createOnly)
			}
		}
		if want := []string{"/services", parent, app}; !slices.Equal(inserted, want) {
			t.Errorf("withMissingParents = %v, want %v", inserted, want)
		}

		changeRoutes(t, n, moveTo(app, TierStrong))
		failOnError(t, second(n.Restore(t.Context(), bytes.NewReader(raw))))
		expectACL(t, n, app, createOnly[:1])
		putACL(t, n, app, tiers.OpenACL)
		failOnError(t, n.member().restoreAttachment(t.Context(), saved))
		expectACL(t, n, app, createOnly[:1])
	})
}

func attachmentOf(t *testing.T, raw []byte) []byte {
	t.Helper()
	info, err := ReadBackup(bytes.NewReader(raw))
	failOnError(t, err)
	return strong.BackupAttachment(&info)
}

// Another member can accept a create before the restored ACL of its parent arrives.
func TestRestoreProtectsOpenZnodeThatArrivesLate(t *testing.T) {
	withMoveCluster(t, func(t *testing.T, _ *testCluster, ns []*Node) {
		const path = "/services/late"
		saved := &eventualBackup{znodes: []eventual.Imported{{Path: "/services", ACL: createOnly}}}
		done := make(chan error, 1)
		go func() { done <- ns[0].member().restoreAttachment(t.Context(), saved) }()
		<-time.After(aclSpreadDelay / 2)
		failOnError(t, ns[1].member().eventual.Importer().Write(
			[]eventual.Imported{{Path: path, ACL: tiers.OpenACL}}))
		failOnError(t, <-done)
		<-time.After(aclSpreadDelay / 2)
		expectWriters(t, ns[0], path, aclWeb, aclBatch)
	})
}
