package tree

import (
	"bytes"
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

// Once a rule is in effect, the tree rejects values that a member validated without knowing the
// rule. Rules survive snapshots, and changing one requires ADMIN on its path.
func TestRulesRejectWritesValidatedBeforeThem(t *testing.T) {
	d := newDriver(t)
	write := func(ops []tiers.Op, by tiers.Zxid, caller ...tiers.Identity) error {
		d.n++
		txn := &tiers.Txn{Ops: ops, Checked: by, Caller: caller}
		b := AppendBatch(nil, &Batch{Origin: testOrigin, First: d.n, Txns: []tiers.Txn{*txn}})
		x, err := DecodeBatch(b)
		if err != nil {
			t.Fatal(err)
		}
		_, err = d.Apply(int64(1000+d.n), testOrigin, d.n, &x.Txns[0])
		return err
	}
	rule := rulepath.Of("/a")
	top := []tiers.Op{put("/a", ""), put("/ab", ""), put("/zookeeper/strata", ""),
		put(rulepath.Root, ""), put(rule, "1")}
	known := []tiers.Op{put(rule+"/known", ""),
		{Kind: tiers.OpDelete, Path: rule + "/known", Version: -1}}
	for _, level := range []Level{FirstLevel, NewestLevel} {
		d.Raise(level)
		if level == FirstLevel {
			d.must(0, top...)
		} else {
			d.must(0, overwrite(rule, "2"))
		}
		all, at := d.Rules("/a/b")
		if level == FirstLevel {
			if len(all) > 0 {
				t.Errorf("Rules at level 0 = %v, want none", all)
			}
		} else if len(all) != 1 || all[0].Prefix != "/a" || string(all[0].Text) != "2" ||
			all[0].Zxid != at {
			t.Errorf("Rules = %+v at zxid %v, want one rule for /a with text 2 and that zxid",
				all, at)
		}
		before := at - 1
		if err := write([]tiers.Op{overwrite("/a", "1")}, before); err != nil {
			t.Errorf("write before the rule took effect = %v, want success", err)
		}
		d.must(0, known...)
		for by, refused := range map[tiers.Zxid]bool{0: true, before: true, at: false, at + 9: false} {
			refused = refused && level > FirstLevel
			for _, op := range []tiers.Op{overwrite("/a", "1"), put("/a/b", "1")} {
				if err := write([]tiers.Op{put("/c", ""), op}, by); errors.Is(err,
					tiers.ErrUnavailable) != refused {
					t.Errorf("level %d: write to %s validated at zxid %v = %v, want rejected = %v",
						level, op.Path, by, err, refused)
				}
				_ = write([]tiers.Op{{Kind: tiers.OpDelete, Path: "/c", Version: -1}}, at)
				_ = write([]tiers.Op{{Kind: tiers.OpDelete, Path: "/a/b", Version: -1}}, at)
			}
		}
		if err := write([]tiers.Op{overwrite("/ab", "1"), overwrite("/", "1")}, 0); err != nil {
			t.Errorf("write outside the rule's path = %v, want success", err)
		}
	}

	var saved bytes.Buffer
	s, err := d.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.WriteTo(&saved); err != nil {
		t.Fatal(err)
	}
	s.Release()
	restored := New()
	if err := restored.Restore(&saved); err != nil {
		t.Fatal(err)
	}
	if all, _ := restored.Rules("/a"); len(all) != 1 {
		t.Errorf("Rules after Restore = %v, want one rule", all)
	}

	ann, bob := tiers.Identity{Scheme: "digest", ID: "ann:x"}, tiers.Identity{Scheme: "digest",
		ID: "bob:x"}
	own := put("/own", "")
	own.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: ann},
		{Perms: tiers.PermAll &^ tiers.PermAdmin, Who: bob}}
	d.must(0, own)
	of := []tiers.Op{put(rulepath.Of("/own/x/y"), "1")}
	if err := write(of, 0, bob); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("creating a rule without ADMIN = %v, want ErrNoAuth", err)
	}
	if err := write(of, 0, ann); err != nil {
		t.Errorf("creating a rule with ADMIN = %v, want success", err)
	}
	if err := write([]tiers.Op{{Kind: tiers.OpDelete, Path: of[0].Path, Version: -1}}, 0,
		bob); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("deleting a rule without ADMIN = %v, want ErrNoAuth", err)
	}
}
