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

// massive has a session with a lock and so many ephemerals that they don't go at once.
func massive(t *testing.T, level Level) *driver {
	d := drive(t)
	d.Raise(level)
	d.must(0, mk("/locks", 0), mk("/hosts", 0))
	d.must(1, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second}, mk("/locks/first", tiers.Ephemeral))
	var ops []tiers.Op
	for i := range 3 * maxEphemeralsPerEnd {
		ops = append(ops, mk(fmt.Sprintf("/hosts/%d", i), tiers.Ephemeral))
	}
	d.must(1, ops...)
	return d
}

var closing = tiers.Op{Kind: tiers.OpCloseSession}

func TestEndAtOnceAtFirstLevel(t *testing.T) {
	d := massive(t, FirstLevel)
	z := d.Zxid()
	d.must(1, closing)
	if s := d.Stats(); d.Zxid() != z+1 || s.Ephemerals+s.Sessions != 0 || len(d.Ending()) != 0 {
		t.Errorf("zxid %v behind %v, %+v", d.Zxid(), z, s)
	}
}

func TestEndInPieces(t *testing.T) {
	d := massive(t, NewestLevel)
	var w heard
	d.Hub().Add("/", tiers.ScopeRecursive, &w)
	d.must(1, closing)
	if !slices.Equal(d.Ending(), []tiers.SessionID{1}) || d.Stats().Ephemerals != 3*maxEphemeralsPerEnd+1 {
		t.Fatalf("at the end: %v, %+v", d.Ending(), d.Stats())
	}
	if _, status := d.Session(1); status != SessionEnded {
		t.Errorf("status %d", status)
	}
	for _, op := range []tiers.Op{mk("/late", tiers.Ephemeral), {Kind: tiers.OpOpenSession, Timeout: time.Second}} {
		if _, err := d.do(1, op); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Errorf("%v in its name: %v", op.Kind, err)
		}
	}

	// What is left stands in nobody's way, is not lost by a txn that fails, and can be deleted.
	d.must(2, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Second})
	if _, err := d.do(2, mk("/hosts/7", tiers.Ephemeral), tiers.Op{Kind: tiers.OpDelete, Path: "/hosts/8", Version: -1}, mk("/hosts", 0)); !errors.Is(err, tiers.ErrNodeExists) {
		t.Fatal(err)
	}
	d.must(2, mk("/hosts/7", tiers.Ephemeral), mk("/mine", tiers.Ephemeral))
	d.must(0, tiers.Op{Kind: tiers.OpDelete, Path: "/hosts/9", Version: -1})

	// One member goes on, another begins with a snapshot after the first piece, and does the same.
	next := func(x *Tree) {
		paths := d.Owned(1)
		slices.Sort(paths)
		var rs []Reaping
		for _, path := range paths[:min(len(paths), maxEphemeralsPerEnd)] {
			rs = append(rs, Reaping{Path: path})
		}
		d.Reap(9, append(rs, rs...))
		if x != nil {
			x.Reap(9, rs)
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
			t.Fatal("two members go different ways")
		}
		if pieces > 4 {
			t.Fatalf("no end: %+v", d.Stats())
		}
	}
	z := d.Zxid()
	next(nil)
	if v, err := d.Read(tiers.Query{Path: "/hosts", Want: tiers.WantChildren}); err != nil || !slices.Equal(v.Children, []string{"7"}) || !d.has("/mine") || d.Zxid() != z {
		t.Errorf("left: %d, %v", len(v.Children), err)
	}
	gone := make(map[string]int)
	for _, ev := range w.events {
		if ev.Type == tiers.NodeDeleted {
			gone[ev.Path]++
		}
	}
	if len(gone) != 3*maxEphemeralsPerEnd+1 || gone["/hosts/7"] != 1 {
		t.Errorf("%d deletions were told", len(gone))
	}
}

// TestEndTakenBack: a txn that ends such a session and then fails has changed nothing.
func TestEndTakenBack(t *testing.T) {
	for _, level := range []Level{FirstLevel, NewestLevel} {
		d := massive(t, level)
		before := d.Stats()
		if _, err := d.do(1, closing, mk("/late", 0)); !errors.Is(err, tiers.ErrSessionExpired) {
			t.Fatal(err)
		}
		if d.Stats() != before || len(d.Ending()) != 0 {
			t.Errorf("level %d: %+v, and %+v before; ending: %v", level, d.Stats(), before, d.Ending())
		}
		d.must(1, mk("/late", tiers.Ephemeral))
	}
}

// TestRestoreEndsWhatIsLeft: a backup that was taken between two pieces brings nothing of the
// session back.
func TestRestoreEndsWhatIsLeft(t *testing.T) {
	d := massive(t, NewestLevel)
	d.must(1, closing)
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
	if err := born.Rebirth(9, []byte("key"), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []*Tree{d.Tree, born} {
		if s := x.Stats(); s.Ephemerals != 0 || len(x.Ending()) != 0 || !(&driver{Tree: x, t: t}).has("/hosts") {
			t.Errorf("%+v, ending: %v", s, x.Ending())
		}
	}
}
