package coord

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// Sessions survive graceful and abrupt restarts of a single member, whether they own a strong
// znode, an eventual znode or none.
func TestSessionsOutliveRestarts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	paths := []string{"/strong", "/services/e", ""} // the ephemeral znode of each session
	var leases []tiers.Lease
	for start := range 4 {
		n := openNode(t, Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
		ready(t, n)
		for i, path := range paths {
			if start == 0 {
				l, err := n.Sessions().Open(t.Context(), n.member().cfg.MaxSessionTimeout,
					func(error) {})
				if err != nil {
					t.Fatal(err)
				}
				leases = append(leases, l)
				if path != "" {
					do(t, n.Tier(), l.ID, create(path, tiers.Ephemeral))
				}
				continue
			}
			l, err := n.Sessions().Attach(t.Context(), leases[i].ID, leases[i].Password[:],
				n.member().cfg.MaxSessionTimeout, func(error) {})
			if err != nil {
				t.Fatalf("start %d: Attach of the owner of %q: %v", start, path, err)
			}
			if path == "" {
				continue
			}
			v, err := n.Tier().Read(t.Context(), tiers.Query{Path: path})
			if err != nil || v.Stat.EphemeralOwner != l.ID {
				t.Errorf("start %d: Stat of %s = %+v, %v, want the original owner",
					start, path, v.Stat, err)
			}
		}
		until(t, "the session without znodes is recorded", func() bool {
			return start == 0 ||
				len(n.member().sessions.Guests()) == 1
		})
		end := n.Close
		if start == 2 {
			end = n.Abort
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
	}
}
