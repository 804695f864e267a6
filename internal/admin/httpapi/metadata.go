package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/tiers"
)

// checkMetadataAccess applies checkPathAccess to the path in the URL of r.
func checkMetadataAccess(r *http.Request) error {
	if r.Method == http.MethodDelete { // checkDeletable refuses every caller, with its own reason
		return nil
	}
	path := cmp.Or(httpinput.Param(r, "path"), httpinput.Param(r, "below"))
	return checkPathAccess(r, path, r.Method != http.MethodGet && r.Method != http.MethodHead)
}

// checkPathAccess returns an error if a caller who is not an operator requests Strata's own
// znodes. They are world-readable, because every agent needs them, but name the paths of drains,
// rules, rate limits and releases regardless of their ACLs. Such a caller may also write
// nothing else below /zookeeper, such as a quota, even at an agent that is a super user.
func checkPathAccess(r *http.Request, path string, writes bool) error {
	reserved := tiers.OwnPath
	if writes {
		reserved = "/zookeeper"
	}
	if !tiers.AtOrBelow(path, reserved) || CallerOf(r).Operator {
		return nil
	}
	return fmt.Errorf("access %q: %w: Strata's own znodes need an operator's credential", path,
		tiers.ErrNoAuth)
}

// checkDeletable returns an error for a path that no caller may delete over HTTP.
func checkDeletable(path string) error {
	if !tiers.AtOrBelow(path, "/zookeeper") {
		return nil
	}
	return fmt.Errorf("cannot delete %s: the path is reserved for ZooKeeper and Strata: %w",
		path, tiers.ErrBadArguments)
}
