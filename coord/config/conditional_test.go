package config_test

import (
	"context"
	"errors"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestPutIfSeesEphemeralZnodeThatReplacedDeletedValue(t *testing.T) {
	clustertest.Run(t, memtier.Options{Histories: 10}, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewNode()
		defer n.Leave()
		op := operator{t, n}
		op.put("/a", "1")
		op.remove("/a")
		s := must(n.Session(t.Context()))
		must(tiers.Do(t.Context(), s.Tier(), tiers.Txn{Session: s.ID(), Ops: []tiers.Op{
			{Kind: tiers.OpCreate, Path: "/a", Mode: tiers.Ephemeral, ACL: tiers.OpenACL},
		}}))

		const maxReads = 20
		app, reads := &hookedTier{Tier: n.Tier()}, 0
		app.failReads(context.Canceled, func(tiers.Query) bool { reads++; return reads > maxReads })
		_, err := config.PutIf(t.Context(), reader{app}, "/a", nil, config.Never, "")
		if !errors.Is(err, tiers.ErrBadVersion) {
			t.Errorf("PutIf(Never) = %v after %d reads, want ErrBadVersion", err, reads)
		}
	})
}

func TestPutIfWithMzxidDetectsRecreatedValue(t *testing.T) {
	clustertest.Run(t, memtier.Options{}, func(t *testing.T, c *clustertest.Cluster) {
		n := c.NewNode()
		defer n.Leave()
		first := must(config.Put(t.Context(), n, "/a", []byte("1"), ""))
		operator{t, n}.remove("/a")
		second := must(config.Put(t.Context(), n, "/a", []byte("2"), ""))

		if _, err := config.PutIf(t.Context(), n, "/a", nil, int64(first.Mzxid), ""); !errors.Is(err, tiers.ErrBadVersion) {
			t.Errorf("PutIf with the zxid of the deleted znode = %v, want ErrBadVersion", err)
		}
		if _, err := config.PutIf(t.Context(), n, "/a", nil, int64(second.Mzxid), ""); err != nil {
			t.Errorf("PutIf with the current zxid = %v, want nil", err)
		}
	})
}
