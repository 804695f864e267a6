package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// The subtree /new has received a transaction that the saved subtree /old has missed.
func TestOfflinePartsWithPrefixShowOneState(t *testing.T) {
	acl := tiers.Op{Kind: tiers.OpSetACL, Path: "/new/dir/x", Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}}
	for name, c := range map[string]struct {
		ops      []tiers.Op
		path     string
		oneState bool
	}{
		"unchanged znode":   {[]tiers.Op{set("/new", "2")}, "/new/dir/x", true},
		"unchanged absence": {[]tiers.Op{set("/new/dir/x", "2")}, "/new/dir/none", true},
		"changed data":      {[]tiers.Op{set("/new/dir/x", "2")}, "/new/dir/x", false},
		"changed ACL":       {[]tiers.Op{acl}, "/new/dir/x", false},
		"deleted znode":     {[]tiers.Op{remove("/new/dir/x")}, "/new/dir/x", false},
		"deleted root":      {[]tiers.Op{remove("/new/dir/x"), remove("/new/dir"), remove("/new")}, "/new", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			faketime.Test(t, func(t *testing.T) {
				up := newFlakyUpstream(t, "one")
				up.do(t, create("/old"), create("/new"), create("/new/dir"), create("/new/dir/x"))
				tier, stop := startTier(t, up, dir, "web")
				get(t, tier, "/old")
				get(t, tier, "/new")
				<-time.After(time.Second)
				stop()
				tier, stop = startTier(t, up, dir, "web")
				get(t, tier, "/new")
				<-time.After(time.Second)
				up.do(t, append(c.ops, set("/old", "2"))...)
				<-time.After(time.Second)
				stop()

				up.disconnected.Store(true)
				tier, stop = startTier(t, up, dir, "web")
				defer stop()
				q := tiers.Query{Path: "/old", Want: tiers.WantParts,
					Parts: []tiers.Part{{Path: "/old", Want: tiers.WantData}, {Path: c.path, Want: tiers.WantData}}}
				if _, err := tier.Read(t.Context(), q); err != nil {
					t.Errorf("Read without Prefix = %v, want nil", err)
				}
				q.Prefix = true
				_, err := tier.Read(t.Context(), q)
				if c.oneState && err != nil || !c.oneState && !errors.Is(err, tiers.ErrUnavailable) {
					t.Errorf("Read with Prefix = %v, want success = %v", err, c.oneState)
				}
			})
		})
	}
}
