package tree

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestConfigureUpdatesConfigZnode(t *testing.T) {
	d := newDriver(t)
	d.must(0, createWithPath("/a", 0))
	var w, deep eventRecorder
	if _, err := d.Read(tiers.Query{Path: ConfigPath, Want: tiers.WantData,
		Watch: &tiers.WatchSpec{Watcher: &w, Scope: tiers.ScopeData}}); err != nil {
		t.Fatal(err)
	}
	d.Hub().Add("/zookeeper", tiers.ScopeRecursive, &deep)
	for i := range 12 { // the final version has a hexadecimal letter
		d.Configure(2000+int64(i), []byte("server.1=h:1:1:participant;h:2"))
	}
	v, err := d.Read(tiers.Query{Path: ConfigPath, Want: tiers.WantData})
	if err != nil || string(v.Data) != "server.1=h:1:1:participant;h:2\nversion=d" || v.Zxid != 13 {
		t.Errorf("Read = %q at zxid %v, %v; want the configuration with version=d at zxid 13",
			v.Data, v.Zxid, err)
	}
	want := tiers.Stat{Mzxid: 13, Mtime: 2011, Version: -1, Aversion: -1,
		DataLength: int32(len(v.Data))}
	if v.Stat != want {
		t.Errorf("Stat = %+v, want %+v", v.Stat, want)
	}
	if d.dataBytes != int64(len("/a")+len(v.Data)) {
		t.Errorf("dataBytes = %d, want %d", d.dataBytes, len("/a")+len(v.Data))
	}
	if len(w.events) != 1 || w.events[0].Type != tiers.NodeDataChanged ||
		w.events[0].Path != ConfigPath || w.events[0].Zxid != 2 {
		t.Errorf("events = %+v, want one NodeDataChanged at zxid 2", w.events)
	}
	if len(deep.events) != 12 {
		t.Errorf("the recursive watch received %d events, want 12", len(deep.events))
	}
	behind := New()
	if err := behind.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	if got, err := behind.Read(tiers.Query{Path: ConfigPath, Want: tiers.WantData}); err != nil ||
		!bytes.Equal(got.Data, v.Data) || got.Stat != v.Stat {
		t.Errorf("Read after Restore = %q, %+v, %v; want %q, %+v",
			got.Data, got.Stat, err, v.Data, v.Stat)
	}
}

func TestMayConfigureFollowsConfigACL(t *testing.T) {
	d := newDriver(t)
	root := identity("super", "")
	if d.MayConfigure([]tiers.Identity{alice}) || d.MayConfigure(nil) ||
		!d.MayConfigure([]tiers.Identity{alice, root}) {
		t.Error("MayConfigure with the default ACL must allow only the superuser")
	}
	d.n++
	op := tiers.Op{Kind: tiers.OpSetACL, Path: ConfigPath, ACL: grantTo(tiers.PermWrite, alice),
		Version: -1}
	if r, err := d.Apply(3000, testOrigin, d.n,
		&tiers.Txn{Caller: []tiers.Identity{root}, Ops: []tiers.Op{op}}); err != nil ||
		r.Results[0].Stat.Aversion != 0 {
		t.Fatalf("SetACL by the superuser = %+v, %v; want ACL version 0", r, err)
	}
	if !d.MayConfigure([]tiers.Identity{alice}) || d.MayConfigure([]tiers.Identity{bob}) {
		t.Error("MayConfigure with the new ACL must allow alice and deny bob")
	}
	if _, err := d.do(0, tiers.Op{Kind: tiers.OpSetData, Path: ConfigPath,
		Version: -1}); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("SetData on the config znode = %v, want ErrNoAuth", err)
	}
}

func TestMemberRanksSurviveSnapshotAndReregistration(t *testing.T) {
	d := newDriver(t)
	for _, name := range []string{"a", "b", "c"} {
		d.Register(name, [16]byte{1})
	}
	d.SetStandings([]Standing{{2, RankRemoved}, {3, RankReplica}, {4, RankRemoved}, {1, ranks}})
	d.SetStandings([]Standing{{3, RankOwn}, {1, RankReplica}})
	ranked := func(t *Tree) (rs []Rank) {
		for _, m := range t.Members() {
			rs = append(rs, m.Rank)
		}
		return rs
	}
	want := []Rank{RankReplica, RankRemoved, RankOwn}
	if got := ranked(d.Tree); !slices.Equal(got, want) {
		t.Errorf("ranks = %v, want %v", got, want)
	}
	raw := snapshotOf(t, d.Tree)
	again := New()
	if err := again.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	if got := ranked(again); !slices.Equal(got, want) {
		t.Errorf("ranks after Restore = %v, want %v", got, want)
	}
	if !bytes.Equal(raw, snapshotOf(t, again)) {
		t.Error("the snapshot of the restored tree differs from the original")
	}
	if n := d.Register("b", [16]byte{1}); n != 2 || ranked(d.Tree)[1] != RankRemoved {
		t.Errorf("Register with the same identity = %d, want 2 with RankRemoved", n)
	}
	if n := d.Register("b", [16]byte{2}); n != 4 || ranked(d.Tree)[3] != RankOwn {
		t.Errorf("Register with a new identity = %d with ranks %v, want 4 with RankOwn",
			n, ranked(d.Tree))
	}
}
