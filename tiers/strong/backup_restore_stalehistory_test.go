package strong

import (
	"bytes"
	"os"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Release 0.9.0 wrote this backup after it had restored one with an unfinished rollout. That
// release cannot read it, because it has the history of a deleted staged value.
func TestBackupWithStaleHistoryIsRestored(t *testing.T) {
	backup, err := os.ReadFile("testdata/stale-history-0.9.0.strata")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ReadSeed(bytes.NewReader(backup)); err != nil {
		t.Errorf("read the backup for a new cluster: %v", err)
	}

	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		m := c.members[0]
		c.form()
		if _, err := m.tier.restoreSeekable(t.Context(), bytes.NewReader(backup)); err != nil {
			t.Fatalf("Restore = %v, want nil", err)
		}
		if got := m.get(t, "/config/app"); got != "1" {
			t.Errorf("/config/app = %q, want 1", got)
		}
	})
}
