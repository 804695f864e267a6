package tree

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// treeWithLargeSession returns a tree whose session 1 owns a lock and more ephemeral znodes than
// one entry deletes.
func treeWithLargeSession(t *testing.T, level Level) *driver {
	d := newDriver(t)
	d.Raise(level)
	d.must(0, createWithPath("/locks", 0), createWithPath("/hosts", 0))
	d.must(1, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second},
		createWithPath("/locks/first", tiers.Ephemeral))
	var ops []tiers.Op
	for i := range 3 * maxEphemeralsPerEnd {
		ops = append(ops, createWithPath(fmt.Sprintf("/hosts/%d", i), tiers.Ephemeral))
	}
	d.must(1, ops...)
	return d
}

var closeSessionOp = tiers.Op{Kind: tiers.OpCloseSession}

func TestSessionCloseDeletesAllEphemeralsAtFeatureLevel1(t *testing.T) {
	d := treeWithLargeSession(t, FirstLevel)
	z := d.Zxid()
	d.must(1, closeSessionOp)
	if s := d.Stats(); d.Zxid() != z+1 || s.Ephemerals+s.Sessions != 0 || len(d.Ending()) != 0 {
		t.Errorf("zxid = %v after %v with %+v, want one commit and no sessions or ephemeral znodes",
			d.Zxid(), z, s)
	}
}

func TestCloseDefersDeletionOfManyEphemerals(t *testing.T) {
	d := treeWithLargeSession(t, NewestLevel)
	var w eventRecorder
	d.Hub().Add("/", tiers.ScopeRecursive, &w)
	d.must(1, closeSessionOp)
	if !slices.Equal(d.Ending(), []tiers.SessionID{1}) ||
		d.Stats().Ephemerals != 3*maxEphemeralsPerEnd+1 {
		t.Fatalf("after the close, Ending() = %v and Stats() = %+v; want [1] and all ephemeral znodes",
			d.Ending(), d.Stats())
	}
	if _, status := d.Session(1); status != SessionEnded {
		t.Errorf("session status = %d, want SessionEnded", status)
	}
	for _, op := range []tiers.Op{createWithPath("/late", tiers.Ephemeral),
		{Kind: tiers.OpOpenSession, Timeout: time.Second}} {
		if _, err := d.do(1, op); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("%v in the closed session = %v, want ErrSessionExpired", op.Kind, err)
		}
	}

	// The remaining znodes can be replaced or deleted, and a failed transaction leaves them intact.
	d.must(2, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	if _, err := d.do(2, createWithPath("/hosts/7", tiers.Ephemeral),
		tiers.Op{Kind: tiers.OpDelete, Path: "/hosts/8", Version: -1}, createWithPath("/hosts",
			0)); !errors.Is(err, tiers.ErrNodeExists) {
		t.Fatal(err)
	}
	d.must(2, createWithPath("/hosts/7", tiers.Ephemeral), createWithPath("/mine", tiers.Ephemeral))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/hosts/9", Version: -1})

	// A member that loads a snapshot after the first chunk must make the same changes.
	next := func(x *Tree) {
		paths := d.Owned(1)
		slices.Sort(paths)
		var rs []Reaping
		for _, path := range paths[:min(len(paths), maxEphemeralsPerEnd)] {
			rs = append(rs, Reaping{Path: path})
		}
		d.Reap(9, 0, append(rs, rs...))
		if x != nil {
			x.Reap(9, 0, rs)
		}
	}
	next(nil)
	other := New()
	if err := other.Restore(bytes.NewReader(snapshotOf(t, d.Tree))); err != nil {
		t.Fatal(err)
	}
	for pieces := 0; len(d.Ending()) > 0; pieces++ {
		next(other)
		if !bytes.Equal(snapshotOf(t, d.Tree), snapshotOf(t, other)) {
			t.Fatal("the snapshots of the two members differ")
		}
		if pieces > 4 {
			t.Fatalf("deletion did not finish in 5 chunks: %+v", d.Stats())
		}
	}
	z := d.Zxid()
	next(nil)
	if v, err := d.Read(tiers.Query{Path: "/hosts", Want: tiers.WantChildren}); err != nil ||
		!slices.Equal(v.Children, []string{"7"}) || !d.has("/mine") || d.Zxid() != z {
		t.Errorf("/hosts has %d children (error: %v), want only 7, with /mine kept and the zxid unchanged",
			len(v.Children), err)
	}
	deleted := make(map[string]int)
	for _, ev := range w.events {
		if ev.Type == tiers.NodeDeleted {
			deleted[ev.Path]++
		}
	}
	if len(deleted) != 3*maxEphemeralsPerEnd+1 || deleted["/hosts/7"] != 1 {
		t.Errorf("%d paths had deletion events, want %d with one for /hosts/7",
			len(deleted), 3*maxEphemeralsPerEnd+1)
	}
}

func TestFailedTxnRollsBackCloseOfLargeSession(t *testing.T) {
	for _, level := range []Level{FirstLevel, NewestLevel} {
		d := treeWithLargeSession(t, level)
		before := d.Stats()
		if _, err := d.do(1, closeSessionOp, createWithPath("/late", 0)); !errors.Is(err,
			tiers.ErrSessionExpired) {
			t.Fatal(err)
		}
		if d.Stats() != before || len(d.Ending()) != 0 {
			t.Errorf("level %d: Stats() = %+v, want %+v; Ending() = %v, want none",
				level, d.Stats(), before, d.Ending())
		}
		d.must(1, createWithPath("/late", tiers.Ephemeral))
	}
}

// A backup taken between two deletion chunks must not bring back the session's ephemeral znodes.
func TestRestoreDeletesEphemeralsOfEndingSession(t *testing.T) {
	d := treeWithLargeSession(t, NewestLevel)
	d.must(1, closeSessionOp)
	raw := snapshotOf(t, d.Tree)
	for _, s := range stages(t, raw) {
		if err := d.Stage(9, s); err != nil {
			t.Fatal(err)
		}
	}
	born := New()
	if err := born.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	if err := born.Reseed(9, []byte("key"), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []*Tree{d.Tree, born} {
		if s := x.Stats(); s.Ephemerals != 0 || len(x.Ending()) != 0 ||
			!(&driver{Tree: x, t: t}).has("/hosts") {
			t.Errorf("Stats() = %+v and Ending() = %v, want no ephemeral znodes or ending sessions, and /hosts kept",
				s, x.Ending())
		}
	}
}

func TestLeftoverEphemeralsAreLostOnlyAfterExpiry(t *testing.T) {
	for _, closed := range []bool{true, false} {
		d := treeWithLargeSession(t, NewestLevel)
		if closed {
			d.must(1, closeSessionOp)
		} else {
			s, _ := d.Session(1)
			d.Expire(d.At(), []Expiry{{1, s.Since}})
		}
		d.Reap(d.At(), 0, []Reaping{{Path: "/hosts/7"}})

		v, err := d.Read(tiers.Query{Path: "/hosts", Want: tiers.WantLosses})
		if err != nil || (len(v.Losses) == 0) != closed {
			t.Errorf("losses with closed=%v: %v, %v; want one only after an expiry", closed, v.Losses, err)
		}
	}
}
