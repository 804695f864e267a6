package tree

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestQuotaChangesRequireAdminOnTheirPath(t *testing.T) {
	const q, limits = quotaRoot, "count=-1,bytes=1"
	owner := []tiers.Identity{alice}
	setACL := func(path string, acl ...tiers.ACL) tiers.Op {
		return tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: tiers.AnyVersion}
	}
	readOnly := tiers.ACL{Perms: tiers.PermRead, Who: tiers.Anyone}
	quota := func(path string) []tiers.Op {
		return []tiers.Op{put(q+path, ""), put(q+path+limitsName, limits), put(q+path+statsName, "")}
	}
	one := func(op tiers.Op) []tiers.Op { return []tiers.Op{op} }
	for _, row := range []struct {
		name    string
		caller  []tiers.Identity
		ops     []tiers.Op
		allowed bool
	}{
		{"open path", nil, quota("/open"), true},
		{"protected path", nil, quota("/apps"), false},
		{"missing path below a protected one", nil, quota("/future"), false},
		{"directory for a missing path", nil, one(put(q+"/future", "")), false},
		{"directory for a protected path", nil, one(put(q+"/apps", "")), false},
		{"directory above an own path", owner, one(put(q+"/apps", "")), true},
		{"delete the directory for a protected path", nil, one(deleteAny(q + "/capped/mine")), false},
		{"delete the directory for an own path", owner, one(deleteAny(q + "/capped/mine")), true},
		{"delete the directory above an own path", owner,
			[]tiers.Op{put(q+"/apps", ""), deleteAny(q + "/apps")}, true},
		{"own path below a protected one", owner,
			append(one(put(q+"/apps", "")), quota("/apps/mine")...), true},
		{"own path below another quota", owner, quota("/capped/mine")[1:], false},
		{"private directory", owner, one(putPrivate(q+"/apps", "")), false},
		{"set limits", owner, one(overwrite(q+"/capped"+limitsName, limits)), false},
		{"set usage", owner, one(overwrite(q+"/capped"+statsName, "")), false},
		{"delete limits", owner, one(deleteAny(q + "/capped" + limitsName)), false},
		{"set the ACL of the limits", owner, one(setACL(q+"/capped"+limitsName, readOnly)), false},
		{"set the ACL of the quota root", owner, one(setACL(q, readOnly)), false},
		{"superuser", []tiers.Identity{{Scheme: "super"}}, quota("/apps"), true},
	} {
		for level := range NewestLevel + 1 {
			d := newDriver(t)
			d.must(0, put("/open", ""), put("/apps", ""), putPrivate("/apps/mine", ""),
				put("/capped", ""), putPrivate("/capped/mine", ""))
			d.must(0, append(quota("/capped"), put(q+"/capped/mine", ""))...)
			d.must(0, setACL("/apps", readOnly), setACL("/capped", readOnly), setACL("/", readOnly))
			d.Raise(level)
			err := d.submitAs(row.caller, row.ops...)
			allowed := row.allowed || level < Level3 // members authorized those entries before the log
			if allowed && err != nil || !allowed && !errors.Is(err, tiers.ErrNoAuth) {
				t.Errorf("level %d: %s: err = %v, want allowed = %v", level, row.name, err, allowed)
			}
		}
	}
}

func TestQuotaCanBeSetBelowLargeProtectedSubtree(t *testing.T) {
	d := newDriver(t)
	d.must(0, put("/apps", ""))
	readOnly := []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}
	for i := range 2000 {
		op := put(fmt.Sprint("/apps/", i), "")
		op.ACL = readOnly
		d.must(0, op)
	}
	d.must(0, putPrivate("/apps/mine", ""),
		tiers.Op{Kind: tiers.OpSetACL, Path: "/apps", ACL: readOnly, Version: tiers.AnyVersion})
	d.Raise(NewestLevel)
	if err := d.submitAs(nil, put(quotaRoot+"/apps", "")); !errors.Is(err, tiers.ErrNoAuth) {
		t.Fatalf("create the quota directory without permission = %v, want ErrNoAuth", err)
	}
	for i := range 10_000 { // a large lower level must not hide the levels above it
		op := put(fmt.Sprint("/apps/mine/", i), "")
		op.ACL = readOnly
		if err := d.submitAs([]tiers.Identity{alice}, op); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.submitAs(nil, put(quotaRoot+"/apps", "")); !errors.Is(err, tiers.ErrNoAuth) {
		t.Fatalf("create the quota directory beyond the search limit = %v, want ErrNoAuth", err)
	}
	// Like zkCli.sh, create one znode per request.
	for _, path := range []string{"/apps", "/apps/mine", "/apps/mine" + limitsName} {
		if err := d.submitAs([]tiers.Identity{alice}, put(quotaRoot+path, "")); err != nil {
			t.Errorf("create %s: %v", quotaRoot+path, err)
		}
	}
}
