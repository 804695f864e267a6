package routing

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// protectMounts gives the prefix of each new eventual route the ACL that governed it under the old
// routes. The prefix always exists in the eventual tier, and would otherwise be open. A prefix that
// already has an ACL there keeps it.
func (r *Table) protectMounts(was, now []Route) error {
	for _, prefix := range slices.Sorted(slices.Values(EventualMounts(now))) {
		if slices.Contains(EventualMounts(was), prefix) {
			continue
		}
		acl, err := r.nearestACL(was, prefix)
		if err != nil {
			return fmt.Errorf("read the ACL for the route %s: %w", prefix, err)
		}
		own, err := r.treeOf(Route{Tier: TierEventual}).Read(aclQuery(prefix))
		if isOpen(acl) || err == nil && !isOpen(own.ACL) {
			continue
		}
		at := time.Now().UnixMilli()
		err = r.importer.Protect([]eventual.Imported{
			{Path: prefix, Data: []byte{}, ACL: acl, Stat: tiers.Stat{Ctime: at, Mtime: at}},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// nearestACL returns the ACL of path or of its nearest existing ancestor, on whichever tier.
func (r *Table) nearestACL(routes []Route, path string) ([]tiers.ACL, error) {
	for {
		v, err := r.treeOf(clusterconf.Lookup(routes, path)).Read(aclQuery(path))
		if !errors.Is(err, tiers.ErrNoNode) || path == "/" {
			return v.ACL, err
		}
		path = tiers.ParentPath(path)
	}
}

func aclQuery(path string) tiers.Query {
	return tiers.Query{Path: path, Want: tiers.WantACL, Caller: []tiers.Identity{{Scheme: "super"}}}
}

func isOpen(acl []tiers.ACL) bool { return len(acl) == 0 || slices.Equal(acl, tiers.OpenACL) }
