package tree

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func TestGraftRequiresLevelAndCurrentSettings(t *testing.T) {
	for _, c := range []struct {
		level    Level
		settings string
		want     bool
	}{{Level3, "paused", false}, {Level4, "switched", false}, {Level4, "paused", true}} {
		d := newDriver(t)
		d.Raise(c.level)
		d.SetSettings([]byte(c.settings))
		d.Graft(1, &Graft{[]byte("paused"), []Znode{{Path: "/a", ACL: tiers.OpenACL}}})
		if got := d.has("/a"); got != c.want {
			t.Errorf("level %d, settings %q: stored = %v, want %v", c.level, c.settings, got, c.want)
		}
	}
}

func TestGraftKeepsInvariantsAcrossSnapshot(t *testing.T) {
	d := newDriver(t)
	d.Raise(Level4)
	d.must(7, tiers.Op{Kind: tiers.OpOpenSession, Timeout: 1e9})
	d.must(0, createOp("/a", tiers.Container), createOp("/a/kept", tiers.Persistent))
	stored := []Znode{
		{Path: "/a"}, {Path: "/a/n-0000005003"}, {Path: "/a/n-9999999999"},
		{Path: "/e", Stat: tiers.Stat{EphemeralOwner: 7}},
		{Path: "/box"}, {Path: "/box", Container: true, Stat: tiers.Stat{Cversion: 2}},
	}
	skipped := []Znode{
		{Path: "/e/child"}, {Path: "/missing/child"}, {Path: "/zookeeper/x"}, {Path: "/ttl", TTL: -1},
		{Path: "/orphan", Stat: tiers.Stat{EphemeralOwner: 8}},
	}
	all := slices.Concat(stored, skipped)
	for i := range all {
		all[i].ACL = tiers.OpenACL
	}
	d.Graft(1, &Graft{Znodes: all})
	if due := d.dueAt(1); !slices.Equal(due, []string{"/box"}) {
		t.Errorf("due znodes = %v, want /box", due)
	}
	d.Tree = restored(t, d.Tree)
	for i, z := range all {
		if got, want := d.has(z.Path), i < len(stored); got != want {
			t.Errorf("%s exists = %v, want %v", z.Path, got, want)
		}
	}
	next := d.must(0, createOp("/a/n-", tiers.PersistentSequential)).Results[0].Path
	if want := "/a/n-0000005005"; next != want {
		t.Errorf("sequential create = %s, want %s", next, want)
	}
	d.must(7, tiers.Op{Kind: tiers.OpCloseSession})
	if d.has("/e") {
		t.Error("/e exists after its session has closed")
	}
}

func TestGraftKeepsDataACLVersionsAndTimes(t *testing.T) {
	d := newLevel4Driver(t)
	d.must(0, put("/replaced", "hidden"))
	for _, path := range []string{"/new", "/replaced"} {
		want := Znode{
			Path: path, Data: []byte("x"), ACL: grantTo(tiers.PermAll, alice), TTL: time.Hour,
			Stat: tiers.Stat{Ctime: 1, Mtime: 2, Version: 3, Aversion: 4, DataLength: 1},
		}
		e, err := DecodeEntry(AppendEntry(nil, &Entry{Graft: &Graft{Znodes: []Znode{want}}}))
		if err != nil {
			t.Fatal(err)
		}
		zxid := d.Zxid() + 1
		d.Graft(1, e.Graft)
		want.Stat.Czxid, want.Stat.Mzxid, want.Stat.Pzxid = zxid, zxid, zxid
		if got, _ := describeZnode(d.Tree, path, 2); !reflect.DeepEqual(got, &want) {
			t.Errorf("grafted znode = %+v, want %+v", got, want)
		}
	}
}

func TestGraftChangesNoOwnerOfExistingZnode(t *testing.T) {
	d := newLevel4Driver(t)
	d.must(1, createOp("/ephemeral", tiers.Ephemeral), createOp("/persistent", tiers.Persistent))
	d.Graft(1, &Graft{Znodes: []Znode{
		{Path: "/ephemeral", ACL: tiers.OpenACL},
		{Path: "/persistent", ACL: tiers.OpenACL, Stat: tiers.Stat{EphemeralOwner: 1}},
	}})
	for path, want := range map[string]tiers.SessionID{"/ephemeral": 1, "/persistent": 0} {
		if got := d.znode(path).stat().EphemeralOwner; got != want {
			t.Errorf("owner of %s = %v, want %v", path, got, want)
		}
	}
}
