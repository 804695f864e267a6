package tree

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

const controlDir = tiers.OwnPath + "/"

func controlRecord(name, path string) string {
	return fmt.Sprintf(`{"name":%q,"changes":[{"path":%q}]}`, name, path)
}

func setPlan(entries ...string) tiers.Op {
	return overwrite(controlDir+"stages", `{"releases":[`+strings.Join(entries, ",")+`]}`)
}

func deleteAny(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

func putPrivate(path, data string) tiers.Op {
	op := put(path, data)
	op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: alice}}
	return op
}

// legacyControlPlane returns a tree that was upgraded with two staged releases in progress: "mine"
// changes an open value and "theirs" a private one.
func legacyControlPlane(t *testing.T, level Level) *driver {
	d := newDriver(t)
	d.must(0, put("/open", ""), putPrivate("/open/leaf", ""), putPrivate("/team", ""),
		put(tiers.OwnPath, ""))
	if err := d.submitAs([]tiers.Identity{alice}, put("/team/shared", "")); err != nil {
		t.Fatal(err)
	}
	for dir := range strings.FieldsSeq("rules releases rollouts stages staged staged/mine reports reports/mine reports/theirs pieces") {
		d.must(0, put(controlDir+dir, ""))
	}
	mine, theirs := controlRecord("mine", "/open"), controlRecord("theirs", "/team")
	d.must(0, put(controlDir+"rollouts/mine", mine), put(controlDir+"rollouts/theirs", theirs),
		put(controlDir+"releases/applied", controlRecord("applied", "/team")),
		setPlan(theirs, mine))
	d.Raise(level)
	return d
}

// submitAs records the sender of a transaction and applies it, as a member does.
func (d *driver) submitAs(caller []tiers.Identity, ops ...tiers.Op) error {
	txn := &tiers.Txn{Caller: caller, Ops: ops}
	RecordSender(txn)
	d.n++
	_, err := d.Apply(int64(1000+d.n), testOrigin, d.n, txn)
	return err
}

func TestAnonymousControlPlaneWritesAreRestricted(t *testing.T) {
	check := func(name string, want error, ops ...tiers.Op) {
		t.Helper()
		for _, level := range []Level{Level2, NewestLevel} {
			if err := legacyControlPlane(t, level).submitAs(nil, ops...); !errors.Is(err, want) {
				t.Errorf("level %d: %s: got %v, want %v", level, name, err, want)
			}
		}
	}
	record := func(dir, name, path string) tiers.Op {
		return put(controlDir+dir+"/"+name, controlRecord(name, path))
	}
	denied, write := tiers.ErrNoAuth, overwrite("/open", "1")
	mine, theirs := controlRecord("mine", "/open"), controlRecord("theirs", "/team")

	check("remove own entry", nil, setPlan(theirs))
	check("remove foreign entry", denied, setPlan(mine))
	check("identical plan", denied, setPlan(theirs, mine))
	check("identical plan with own record", nil, setPlan(theirs, mine),
		overwrite(controlDir+"rollouts/mine", mine))
	check("identical plan with foreign record", denied, setPlan(theirs, mine),
		overwrite(controlDir+"rollouts/theirs", theirs))
	check("reorder entries", denied, setPlan(mine, theirs))
	check("duplicate entry", denied, setPlan(theirs, mine, mine))
	check("retarget own entry", denied, setPlan(theirs, controlRecord("mine", "/team")))
	check("retarget foreign entry", denied, setPlan(controlRecord("theirs", "/open"), mine))
	check("entry without record", denied, setPlan(theirs, mine, controlRecord("new", "/open")))
	check("duplicate key", denied, overwrite(controlDir+"stages",
		`{"releases":[{"state":"back"}],"releases":[`+theirs+`]}`))
	check("delete plan", denied, deleteAny(controlDir+"stages"))
	stale := setPlan(mine)
	stale.Version = 0
	check("stale plan", tiers.ErrBadVersion, stale)

	check("stage creation", nil, record("rollouts", "new", "/open/a/b"))
	check("stage below private parent", denied, record("rollouts", "new", "/team/a/b"))
	check("stage control znode", denied, record("rollouts", "new", controlDir+"stages"))
	check("stage invalid path", denied, record("rollouts", "new", "team"))
	check("stage deletion", denied, put(controlDir+"rollouts/new",
		`{"name":"new","changes":[{"path":"/team/shared","deleted":true}]}`))
	check("stage nothing", denied, put(controlDir+"rollouts/new", `{"name":"new"}`))
	check("misnamed record", denied, put(controlDir+"rollouts/new", mine))
	check("hidden record", denied,
		putPrivate(controlDir+"rollouts/new", controlRecord("new", "/open")))
	check("late staged value", denied, put(controlDir+"staged/mine/%2Fopen", ""))
	check("unlisted staged value", denied, record("rollouts", "new", "/open"),
		put(controlDir+"staged/new", ""), put(controlDir+"staged/new/%2Fteam", ""))
	check("shadow applied release", denied, record("rollouts", "applied", "/open"))
	check("name in use", tiers.ErrNodeExists, record("rollouts", "theirs", "/open"))

	sequential := put("/team", "")
	sequential.Mode = tiers.PersistentSequential
	check("release", nil, record("releases", "new", "/open"), write)
	check("release of other path", denied, record("releases", "new", "/team"), sequential)
	check("take staged name", denied, record("releases", "theirs", "/open"), write)
	check("claim rollback", denied, write, put(controlDir+"releases/new",
		`{"name":"new","undid":"applied","changes":[{"path":"/open"}]}`))

	rule := put(rulepath.Of("/open"), "")
	check("rule above private leaf", nil, rule)
	check("rule above private directory", denied, put(rulepath.Of("/"), ""))
	check("pin rule", denied, rule, put(rule.Path+"/child", ""))
	rule.Mode = tiers.PersistentSequential
	check("sequential rule", denied, rule)

	check("first rate limit", denied, put(controlDir+"limits", ""))
	check("delete directory", denied, deleteAny(controlDir+"rules"))
	check("store without turn", denied, put(controlDir+"pieces/a", "/open"))
	check("collected store", tiers.ErrNoNode, put(controlDir+"pieces/a/00", ""))
}

// Below level 2, members authorized a write before they logged it. Every entry of such a log was
// acknowledged, so a replay must not evaluate the policy again.
func TestReplayBelowLevel2DoesNotAuthorizeControlPlaneWrites(t *testing.T) {
	web := []tiers.Identity{identity("x509", "CN=web")}
	for name, op := range map[string]tiers.Op{
		"report without read permission": put(controlDir+"reports/theirs/web", ""),
		"mark without a claim":           put(controlDir+"reports/mine/web,live.1", ""),
		"plan without a foreign entry":   setPlan(controlRecord("mine", "/open")),
	} {
		for level := range Level2 + 1 {
			err := legacyControlPlane(t, level).submitAs(web, op)
			if got, want := err == nil, level < Level2; got != want {
				t.Errorf("level %d: %s = %v, want it applied: %v", level, name, err, want)
			}
		}
	}
}

func TestRolloutReportsRequireHostIdentityAndReadPermission(t *testing.T) {
	d := legacyControlPlane(t, Level2)
	web, db := identity("x509", "CN=web"), identity("x509", "CN=db")
	local, remote := identity("ip", "fe80::1%eth0"), identity("ip", "10.0.0.2")
	host, denied := controlDir+"reports/theirs/web", tiers.ErrNoAuth
	check := func(name string, want error, op tiers.Op, caller ...tiers.Identity) {
		t.Helper()
		if err := d.submitAs(caller, op); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	check("ZooKeeper client", denied, put(host, ""), remote)
	check("no read permission", denied, put(host, ""), web, local)
	check("unclaimed host", tiers.ErrUnavailable, put(host+",new", ""), web, local, alice)
	check("custom ACL", denied, putPrivate(host, ""), web, local, alice)
	check("claim", nil, put(host, ""), web, local, alice)
	check("other machine", denied, put(host+",live.1", ""), db, remote, alice)
	check("same machine", nil, put(host+",live.1", ""), db, local, alice)
	check("neighbor's report", denied, overwrite(host+",live.1", ""), web, local, alice)
	check("unreadable value", denied, overwrite(host+",live.1", `{"uses":[0]}`), db)
	check("new address", nil, overwrite(host+",live.1", `{"uses":[0,7,-1]}`), db, remote, alice)
	check("oversized", denied, overwrite(host, strings.Repeat("x", 64<<10+1)), web)
	check("delete", denied, deleteAny(host), web, local, alice)

	d.must(0, put(host+"-old", "{}"), put(host+"-member", `{"heartbeats":true}`))
	check("claim from 0.2.0", nil, put(host+"-old,live.1", ""), web, local, alice)
	check("claim of a member", denied, put(host+"-member,live.1", ""), web, local, alice)
}

// The same rule applies to the records of releases.
func TestAnonymousCallerDeletesOnlyRolloutRecordsBeyondRetention(t *testing.T) {
	for dir, retained := range map[string]int{"releases/": 1000, "rollouts/": 200} {
		d := legacyControlPlane(t, 1)
		for i := range retained + 1 { // Apply alone accepts these, as members of 0.2.0 do.
			d.must(0, put(fmt.Sprint(controlDir, dir, i), ""))
		}
		d.Raise(Level2)
		for path, want := range map[string]error{
			dir + "0": nil, dir + "1": tiers.ErrNoAuth, "rollouts/theirs": tiers.ErrNoAuth,
		} {
			if err := d.submitAs(nil, deleteAny(controlDir+path)); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", path, err, want)
			}
		}
	}
}

// TestControlRootBelowReadOnlyParent checks that an anonymous caller can create the control-plane
// root below a read-only /zookeeper, but not with a custom ACL.
func TestControlRootBelowReadOnlyParent(t *testing.T) {
	d := newDriver(t)
	d.Raise(Level2)
	d.must(0, tiers.Op{Kind: tiers.OpSetACL, Path: "/zookeeper", Version: tiers.AnyVersion,
		ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.Anyone}}})
	if err := d.submitAs(nil, putPrivate(tiers.OwnPath, "")); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("custom ACL: got %v, want ErrNoAuth", err)
	}
	d.must(0, put(tiers.OwnPath, ""))
}
