package servicescmd

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type memoryTree struct{ tier tiers.Tier }

func (m memoryTree) Tier() tiers.Tier { return m.tier }

func TestListDoesNotCountExpiredInstancesAsReady(t *testing.T) {
	tier := memtier.New(memtier.Options{Mounts: []string{"/services"}})
	defer tier.Close()
	for _, op := range []tiers.Op{
		{Kind: tiers.OpOpenSession, Timeout: time.Hour},
		{Kind: tiers.OpCreate, Path: "/services/api", ACL: tiers.OpenACL},
		{Kind: tiers.OpCreate, Path: "/services/api/a:1", ACL: tiers.OpenACL, Mode: tiers.Ephemeral},
		{Kind: tiers.OpCloseSession, Expired: true},
	} {
		if _, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: 1, Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&out)
	if err := new(servicesCommand).list(t.Context(), cmd, memoryTree{tier}); err != nil {
		t.Fatal(err)
	}
	if want := "SERVICE  INSTANCES  READY\napi      1          0\n"; out.String() != want {
		t.Errorf("list = %q, want %q", out.String(), want)
	}
}
