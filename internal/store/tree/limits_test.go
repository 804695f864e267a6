package tree

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// The depth limit applies only to new creates. Deeper znodes that already exist can be read,
// changed and deleted.
func TestDepthLimitAppliesOnlyToNewZnodes(t *testing.T) {
	d := newDriver(t)
	var paths []string
	for n := range tiers.MaxDepth + 2 {
		paths = append(paths, strings.Repeat("/d", n+1))
		d.must(0, createWithPath(paths[n], 0))
	}
	deepest, last := paths[len(paths)-1], paths[tiers.MaxDepth-1]
	if _, err := d.OverLimit(&tiers.Txn{Ops: []tiers.Op{createWithPath(last, 0),
		{Kind: tiers.OpDelete, Path: deepest}}}); err != nil {
		t.Errorf("OverLimit at depth %d = %v, want nil", strings.Count(last, "/"), err)
	}
	r, err := d.OverLimit(&tiers.Txn{Ops: []tiers.Op{createWithPath("/x", 0),
		createWithPath(last+"/d", 0), createWithPath("/y", 0)}})
	if !errors.Is(err, tiers.ErrBadArguments) || len(r.Results) != 3 ||
		!errors.Is(r.Results[0].Err, tiers.ErrRolledBack) ||
		!errors.Is(r.Results[1].Err, tiers.ErrBadArguments) ||
		!errors.Is(r.Results[2].Err, tiers.ErrNotTried) {
		t.Errorf("OverLimit above MaxDepth = %v, %+v; want ErrBadArguments for the second operation",
			err, r.Results)
	}
	d.must(0, tiers.Op{Kind: tiers.OpSetData, Path: deepest, Data: []byte("x"), Version: 0})
	for n, path := range slices.Backward(paths) {
		if !d.has(path) {
			t.Fatalf("the znode at depth %d is unreadable", n)
		}
		d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion})
	}
}

// The limit applies to the stored entries, so "auth" counts once for each of the caller's
// credentials.
func TestACLLimitCountsExpandedEntries(t *testing.T) {
	d := newDriver(t)
	list := func(scheme string, n int) (acl []tiers.ACL) {
		for i := range n {
			author := tiers.Identity{Scheme: scheme}
			if scheme == "digest" {
				author.ID = fmt.Sprint("user", i, ":x")
			}
			acl = append(acl, tiers.ACL{Perms: tiers.Perm(1 + i%31), Who: author})
		}
		return acl
	}
	var caller []tiers.Identity
	for i := range 50 {
		caller = append(caller, tiers.Identity{Scheme: "digest", ID: fmt.Sprint("me", i, ":x")})
	}
	for _, c := range []struct {
		desc string
		acl  []tiers.ACL
		ok   bool
	}{
		{"at the limit", list("digest", tiers.MaxACL), true},
		{"above the limit", list("digest", tiers.MaxACL+1), false},
		{"at the limit after expansion", list("auth", tiers.MaxACL/50), true},
		{"above the limit after expansion", list("auth", tiers.MaxACL/50+1), false},
	} {
		for _, kind := range []tiers.OpKind{tiers.OpCreate, tiers.OpSetACL} {
			op := tiers.Op{Kind: kind, Path: "/a", ACL: c.acl, Version: tiers.AnyVersion}
			if _, err := d.OverLimit(&tiers.Txn{Caller: caller,
				Ops: []tiers.Op{op}}); c.ok != (err == nil) || !c.ok &&
				!errors.Is(err, tiers.ErrInvalidACL) {
				t.Errorf("%v, %s: OverLimit = %v, want ok = %v (otherwise ErrInvalidACL)",
					kind, c.desc, err, c.ok)
			}
		}
	}
}
