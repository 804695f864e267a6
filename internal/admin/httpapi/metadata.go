package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/tiers"
)

// checkMetadataAccess returns an error if a caller who is not an operator requests Strata's own
// znodes. They are world-readable, because every agent needs them, but name the paths of drains,
// rules, rate limits and releases regardless of their ACLs. Such a caller may also write
// nothing else below /zookeeper, such as a quota, even at an agent that is a super user.
func checkMetadataAccess(r *http.Request) error {
	path := cmp.Or(httpinput.Param(r, "path"), httpinput.Param(r, "below"))
	reserved := tiers.OwnPath
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		reserved = "/zookeeper"
	}
	// A deletion of these znodes is refused for every caller, with its own reason.
	if !tiers.AtOrBelow(path, reserved) || CallerOf(r).Operator || r.Method == http.MethodDelete {
		return nil
	}
	return fmt.Errorf("access %q: %w: Strata's own znodes need an operator's credential", path,
		tiers.ErrNoAuth)
}
