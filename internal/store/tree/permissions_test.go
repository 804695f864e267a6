package tree

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

func replaceACL(path string, acl []tiers.ACL) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetACL, Path: path, ACL: acl, Version: tiers.AnyVersion}
}

// mustAsSuper applies a transaction that passes every permission check.
func (d *driver) mustAsSuper(ops ...tiers.Op) {
	d.t.Helper()
	if err := d.submitAs([]tiers.Identity{identity("super", "")}, ops...); err != nil {
		d.t.Fatal(err)
	}
}

// checkRequiredPermission makes a request as bob, once for each combination of permissions that he
// can have on path. It must succeed exactly if he has one of anyOf. All other znodes are open.
func checkRequiredPermission(
	t *testing.T, name, path string, anyOf tiers.Perm, request func(*driver) error,
) {
	t.Helper()
	for perms := range tiers.PermAll + 1 {
		d := newDriver(t)
		d.must(0, put("/app", ""), put("/app/dir", ""), put("/app/dir/sub", ""),
			put("/app/dir/sub/leaf", ""), put("/app/value", ""), put(tiers.OwnPath, ""))
		for _, dir := range []string{"rules", "rollouts", "services", "pieces"} {
			d.must(0, put(controlDir+dir, ""))
		}
		d.must(0, put(controlDir+"pieces/old", "/app/value"), put(controlDir+"pieces/old/turn", ""))
		d.Raise(NewestLevel)
		d.mustAsSuper(replaceACL(path, grantTo(perms, bob)))
		var want error
		if perms&anyOf == 0 {
			want = tiers.ErrNoAuth
		}
		if err := request(d); !errors.Is(err, want) {
			t.Errorf("%s with permissions %05b on %s = %v, want %v", name, perms, path, err, want)
		}
	}
}

func submitAsBob(ops ...tiers.Op) func(*driver) error {
	return func(d *driver) error { return d.submitAs([]tiers.Identity{bob}, ops...) }
}

func TestEachRequestRequiresItsOwnPermission(t *testing.T) {
	const path = "/app"
	read := func(want tiers.Want) func(*driver) error {
		return func(d *driver) error {
			_, err := d.Read(tiers.Query{Path: path, Want: want, Caller: []tiers.Identity{bob}})
			return err
		}
	}
	check := tiers.Op{Kind: tiers.OpCheck, Path: path, Version: tiers.AnyVersion}
	for name, c := range map[string]struct {
		anyOf   tiers.Perm
		request func(*driver) error
	}{
		"exists":      {tiers.PermRead, read(tiers.WantStat)},
		"getData":     {tiers.PermRead, read(tiers.WantData)},
		"getChildren": {tiers.PermRead, read(tiers.WantChildren)},
		"descendants": {tiers.PermRead, read(tiers.WantDescendants)},
		"losses":      {tiers.PermRead, read(tiers.WantLosses)},
		"getACL":      {tiers.PermRead | tiers.PermAdmin, read(tiers.WantACL)},
		"check":       {tiers.PermRead, submitAsBob(check)},
		"get":         {tiers.PermRead, submitAsBob(tiers.Op{Kind: tiers.OpGet, Path: path})},
		"setData":     {tiers.PermWrite, submitAsBob(overwrite(path, "x"))},
		"setACL":      {tiers.PermAdmin, submitAsBob(replaceACL(path, tiers.OpenACL))},
		"create":      {tiers.PermCreate, submitAsBob(put(path+"/new", ""))},
		"delete":      {tiers.PermDelete, submitAsBob(deleteAny(path + "/value"))},
	} {
		checkRequiredPermission(t, name, path, c.anyOf, c.request)
	}
}

func TestControlPlaneChangeRequiresPermissionOnAffectedPaths(t *testing.T) {
	rollout := func(path string, deleted bool) tiers.Op {
		return put(controlDir+"rollouts/new", fmt.Sprintf(
			`{"name":"new","changes":[{"path":"/other"},{"path":%q,"deleted":%v}]}`, path, deleted))
	}
	rule, store := put(rulepath.Of("/app"), ""), controlDir+"pieces/"
	for _, c := range []struct {
		name, path string
		perm       tiers.Perm
		ops        []tiers.Op
	}{
		{"stage an update", "/app/value", tiers.PermWrite, []tiers.Op{rollout("/app/value", false)}},
		{"stage a create", "/app", tiers.PermCreate, []tiers.Op{rollout("/app/new", false)}},
		{"stage a deep create", "/app/dir", tiers.PermCreate,
			[]tiers.Op{rollout("/app/dir/a/b", false)}},
		{"stage a delete", "/app", tiers.PermDelete, []tiers.Op{rollout("/app/value", true)}},
		{"stage a delete", "/app/value", tiers.PermWrite, []tiers.Op{rollout("/app/value", true)}},
		{"set a rule", "/app", tiers.PermAdmin, []tiers.Op{rule}},
		{"set a rule", "/app/dir", tiers.PermAdmin, []tiers.Op{rule}},
		{"set a rule", "/app/dir/sub", tiers.PermAdmin, []tiers.Op{rule}},
		{"set a service's policy", "/app", tiers.PermWrite,
			[]tiers.Op{put(controlDir+"services/%2Fapp", "{}")}},
		{"begin a large value", "/app/value", tiers.PermWrite,
			[]tiers.Op{put(store+"new", "/app/value"), put(store+"new/turn", "")}},
		{"add a chunk", "/app/value", tiers.PermWrite, []tiers.Op{put(store+"old/00", "x")}},
		{"set a quota", "/app", tiers.PermAdmin,
			[]tiers.Op{put(quotaRoot+"/app", ""), put(quotaRoot+"/app"+limitsName, "count=1")}},
	} {
		checkRequiredPermission(t, c.name, c.path, c.perm, submitAsBob(c.ops...))
	}
}

// In each case, the caller has every permission on the affected paths.
func TestControlPlaneRejectsChangesThatCouldHarmOtherClients(t *testing.T) {
	ephemeral := put(controlDir+"services/%2Fopen", "")
	ephemeral.Mode = tiers.Ephemeral
	for name, op := range map[string]tiers.Op{
		"overwrite a chunk":          overwrite(controlDir+"pieces/a/00", "x"),
		"delete a chunk":             deleteAny(controlDir + "pieces/a/00"),
		"retarget a large value":     overwrite(controlDir+"pieces/a", "/team"),
		"overwrite a staged value":   overwrite(controlDir+"staged/mine/%2Fopen", "x"),
		"delete a rollout's reports": deleteAny(controlDir + "reports/mine"),
		"delete an active rollout":   deleteAny(controlDir + "rollouts/mine"),
		"overwrite a release":        overwrite(controlDir+"releases/applied", "{}"),
		"restrict a rollout":         replaceACL(controlDir+"rollouts/mine", grantTo(tiers.PermAll, bob)),
		"second name of a rule":      put(rulepath.Root+"/%2Fopen%", ""),
		"private rule":               putPrivate(rulepath.Of("/open"), ""),
		"private service settings":   putPrivate(controlDir+"services/%2Fopen", ""),
		"second name of a service":   put(controlDir+"services/%2fopen", ""),
		"settings of a system znode": put(controlDir+"services/%2Fzookeeper", ""),
		"ephemeral service settings": ephemeral,
		"turn on ACL inheritance":    put(controlDir+"acl-inherit", ""),
	} {
		d := legacyControlPlane(t, NewestLevel)
		d.mustAsSuper(put(controlDir+"services", ""), put(controlDir+"staged/mine/%2Fopen", ""),
			put(controlDir+"pieces/a", "/open"), put(controlDir+"pieces/a/turn", ""),
			put(controlDir+"pieces/a/00", ""))
		if err := d.submitAs([]tiers.Identity{alice}, op); !errors.Is(err, tiers.ErrNoAuth) {
			t.Errorf("%s = %v, want ErrNoAuth", name, err)
		}
	}
}

// Servers use the ACL of an event to decide which clients may receive it.
func TestEventsCarryACLOfTheirZnode(t *testing.T) {
	const dir, child = "/app", "/app/a"
	acls := map[string][]tiers.ACL{
		dir: grantTo(tiers.PermRead, bob), child: grantTo(tiers.PermAll, alice),
	}
	d, r := newDriver(t), new(eventRecorder)
	d.mustAsSuper(put(dir, ""), replaceACL(dir, acls[dir]))
	empty := snapshotOf(t, d.Tree)
	d.Hub().Add(dir, tiers.ScopePersistent, r)
	d.Hub().Add(child, tiers.ScopePersistent, r)
	var full []byte
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"create", func() { d.mustAsSuper(putPrivate(child, "")) }},
		{"setData", func() {
			full = snapshotOf(t, d.Tree)
			d.mustAsSuper(overwrite(child, "secret"))
		}},
		{"move of a watch", func() { d.AdoptWatch(r, child, tiers.ScopeData, true) }},
		{"restore of older data", func() { restoreByStages(t, d.Tree, 2000, full) }},
		{"delete", func() { d.mustAsSuper(deleteAny(child)) }},
		{"restore of the znode", func() { restoreByStages(t, d.Tree, 3000, full) }},
		{"restore without the znode", func() { restoreByStages(t, d.Tree, 4000, empty) }},
	} {
		r.events = nil
		step.run()
		if len(r.events) == 0 {
			t.Errorf("%s fired no event, want one for %s", step.name, child)
		}
		for _, e := range r.events {
			if !slices.Equal(e.ACL, acls[e.Path]) {
				t.Errorf("%s: ACL of %v %s = %v, want %v", step.name, e.Type, e.Path, e.ACL, acls[e.Path])
			}
		}
	}
}

func TestUnauthenticatedReporterNeedsWritePermissionOnRollout(t *testing.T) {
	address := []tiers.Identity{identity("ip", "10.0.0.2")}
	for release, want := range map[string]error{"mine": nil, "theirs": tiers.ErrNoAuth} {
		d := legacyControlPlane(t, NewestLevel)
		d.mustAsSuper(replaceACL("/team", grantTo(tiers.PermRead, tiers.Anyone)))
		err := d.submitAs(address, put(controlDir+"reports/"+release+"/web", ""))
		if !errors.Is(err, want) {
			t.Errorf("report for the rollout %s = %v, want %v", release, err, want)
		}
	}
}

// Clients behind a relay have no address, so they cannot show that they share a machine.
func TestRelayedClientCannotReportUnderAnotherClientsHost(t *testing.T) {
	d, host := legacyControlPlane(t, NewestLevel), controlDir+"reports/mine/web"
	for _, c := range []struct {
		subject, path string
		want          error
	}{{"CN=web", host, nil}, {"CN=db", host + ",1", tiers.ErrNoAuth}, {"CN=web", host + ",1", nil}} {
		err := d.submitAs([]tiers.Identity{identity("x509", c.subject)}, put(c.path, ""))
		if !errors.Is(err, c.want) {
			t.Errorf("create %s as %s = %v, want %v", c.path, c.subject, err, c.want)
		}
	}
}

// A rollback trusts the record, so it must not claim a change that needs other permissions.
func TestReleaseRecordMustMatchChangesOfItsTransaction(t *testing.T) {
	for _, op := range []tiers.Op{overwrite("/open/leaf", ""), deleteAny("/open/leaf")} {
		for _, deleted := range []bool{false, true} {
			record := put(controlDir+"releases/new",
				fmt.Sprintf(`{"name":"new","changes":[{"path":%q,"deleted":%v}]}`, op.Path, deleted))
			var want error
			if deleted != (op.Kind == tiers.OpDelete) {
				want = tiers.ErrNoAuth
			}
			err := legacyControlPlane(t, NewestLevel).submitAs([]tiers.Identity{alice}, record, op)
			if !errors.Is(err, want) {
				t.Errorf("%v recorded with deleted = %v: got %v, want %v", op.Kind, deleted, err, want)
			}
		}
	}
}
