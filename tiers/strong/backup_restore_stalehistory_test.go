package strong

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// Release 0.9.0 wrote this backup after it had restored one with an unfinished rollout. That
// release cannot read it, because it has the history of a deleted staged value.
func TestBackupWithStaleHistoryIsRestoredFromLevel7(t *testing.T) {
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
		m.tier.BeginAt(tree.Level6, nil)
		c.form()

		before := m.tier.raft.LastIndex()
		_, err := m.tier.RestoreBackup(t.Context(), bytes.NewReader(backup))
		if !errors.Is(err, ErrBackup) || !strings.Contains(err.Error(), "feature level 7") {
			t.Errorf("restore at level 6 = %v, want ErrBackup that names feature level 7", err)
		}
		if n := m.tier.raft.LastIndex() - before; n != 0 {
			t.Errorf("the rejected restore wrote %d log entries, want none", n)
		}

		if err := m.tier.RaiseLevel(tree.Level7); err != nil {
			t.Fatal(err)
		}
		if _, err := m.tier.RestoreBackup(t.Context(), bytes.NewReader(backup)); err != nil {
			t.Fatalf("restore at level 7: %v", err)
		}
		if got := m.get(t, "/config/app"); got != "1" {
			t.Errorf("/config/app = %q, want 1", got)
		}
	})
}
