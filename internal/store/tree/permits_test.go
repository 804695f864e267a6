package tree

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestPermitsChecksFirstChangeAndOwnZnodes(t *testing.T) {
	const limits = controlDir + "limits"
	d := newDriver(t)
	d.must(0, put("/open", ""), putPrivate("/private", ""), put(tiers.OwnPath, ""), put(limits, ""))
	d.Raise(NewestLevel)
	before := d.Zxid()
	for name, c := range map[string]struct {
		caller tiers.Identity
		ops    []tiers.Op
		want   bool
	}{
		"open znode":             {bob, []tiers.Op{overwrite("/open", "x")}, true},
		"private znode":          {bob, []tiers.Op{overwrite("/private", "x")}, false},
		"private znode as owner": {alice, []tiers.Op{overwrite("/private", "x")}, true},
		"later own znode":        {bob, []tiers.Op{overwrite("/open", "x"), overwrite(limits, "x")}, false},
		"own znode as super":     {identity("super", ""), []tiers.Op{overwrite(limits, "x")}, true},
	} {
		if got := d.Permits(&tiers.Txn{Caller: []tiers.Identity{c.caller}, Ops: c.ops}); got != c.want {
			t.Errorf("%s: Permits = %v, want %v", name, got, c.want)
		}
	}
	if d.Zxid() != before {
		t.Errorf("zxid after Permits = %v, want %v", d.Zxid(), before)
	}
}
