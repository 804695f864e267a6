package tree

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/tiers"
)

func upsert(path string, levels uint16) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte("x"), Version: tiers.AnyVersion,
		AutoCreate: tiers.AutoCreate{Levels: levels, Inherit: tiers.InheritOwned}}
}

func lockRequest(prefix string) tiers.Op {
	op := createWithPath(prefix, tiers.EphemeralSequential)
	op.Version, op.Inherit = tiers.Implicit, tiers.InheritOwned
	op.AutoCreate = tiers.AutoCreate{Levels: 9, Inherit: tiers.InheritShared, Implicit: true}
	return op
}

// newLevel4Driver returns a driver in which session 1 is open.
func newLevel4Driver(t *testing.T) *driver {
	d := newDriver(t)
	d.Raise(Level4)
	d.must(1, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
	return d
}

func TestAutoCreateIsIgnoredOutsideItsLimits(t *testing.T) {
	conditional, ephemeral := upsert("/a", 1), upsert("/a", 1)
	conditional.Version, ephemeral.Mode = 0, tiers.Ephemeral
	for name, op := range map[string]tiers.Op{
		"too few levels": upsert("/a/b/c", 2),
		"control plane":  upsert(tiers.OwnPath+"/x", 9),
		"too deep":       upsert(strings.Repeat("/a", tiers.MaxDepth+1), 2*tiers.MaxDepth),
		"too much data":  upsert(strings.Repeat("/"+strings.Repeat("a", 1000), 100), 100),
		"conditional":    conditional,
		"ephemeral":      ephemeral,
	} {
		d := newLevel4Driver(t)
		before := d.Stats()
		_, err := d.Apply(1, testOrigin, d.n+1,
			&tiers.Txn{Ops: []tiers.Op{op}, Caller: []tiers.Identity{{Scheme: "super"}}})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("%s: Apply = %.80v, want ErrNoNode", name, err)
		}
		if got := d.Stats(); got != before {
			t.Errorf("%s: Stats = %+v, want %+v", name, got, before)
		}
	}
	d := newDriver(t)
	d.Raise(Level3)
	if _, err := d.do(0, upsert("/a", 1)); !errors.Is(err, tiers.ErrNoNode) {
		t.Errorf("Apply at level 3 = %v, want ErrNoNode", err)
	}
}

func TestAutoCreateEqualsExplicitCreates(t *testing.T) {
	create := func(path string, how tiers.Inheritance, version int32) tiers.Op {
		op := createWithPath(path, tiers.Persistent)
		op.Inherit, op.Version, op.Data = how, version, nil
		return op
	}
	value, request := create("/p/a/b", tiers.InheritOwned, 0), lockRequest("/p/l/m/lock-")
	value.Data, request.AutoCreate = []byte("x"), tiers.AutoCreate{}
	var sums []string
	for _, ops := range [][]tiers.Op{
		{upsert("/p/a/b", 3), lockRequest("/p/l/m/lock-")},
		{create("/p/a", tiers.InheritOwned, 0), value, create("/p/l", tiers.InheritShared, tiers.Implicit),
			create("/p/l/m", tiers.InheritShared, tiers.Implicit), request},
	} {
		d := newLevel4Driver(t)
		parent := createWithPath("/p", tiers.Persistent)
		parent.ACL = slices.Concat(grantTo(tiers.PermCreate, alice), grantTo(tiers.PermCreate, bob))
		d.must(0, parent)
		txn := &tiers.Txn{Session: 1, Caller: []tiers.Identity{alice}, Ops: ops}
		if _, err := d.Apply(2000, testOrigin, d.n+1, txn); err != nil {
			t.Fatal(err)
		}
		sums = append(sums, fmt.Sprint(d.znodeSum, d.dueAt(0)))
	}
	if sums[0] != sums[1] {
		t.Errorf("checksum and candidates for deletion with AutoCreate = %s, want %s", sums[0], sums[1])
	}
}

func TestGrowthCountsMissingAncestors(t *testing.T) {
	d := newLevel4Driver(t)
	txn := &tiers.Txn{Ops: []tiers.Op{upsert("/a/b/c", 3)}}
	want := MaxGrowth(&tiers.Txn{Ops: []tiers.Op{upsert("/a", 0), upsert("/a/b", 0), upsert("/a/b/c", 0)}})
	if got := d.Growth(txn); got < want*9/10 || got > MaxGrowth(txn) {
		t.Errorf("Growth = %d, want about %d and at most %d", got, want, MaxGrowth(txn))
	}
	if !d.LacksAncestors(txn) {
		t.Error("LacksAncestors before the write = false, want true")
	}
	d.must(0, txn.Ops...)
	if got := d.Growth(txn); got != 0 {
		t.Errorf("Growth of the same write = %d, want 0", got)
	}
}

// An event must not overtake the response to an earlier transaction.
func TestRunEndsBeforeAutoCreateOfWatchedAncestor(t *testing.T) {
	for _, watched := range []string{"/", "/a", "/a/b"} {
		d := newLevel4Driver(t)
		d.Hub().Add(watched, tiers.ScopePersistent, new(eventLog))
		txns := []tiers.Txn{{Ops: []tiers.Op{upsert("/x", 0)}}, {Ops: []tiers.Op{upsert("/a/b/c", 3)}}}
		if got := runLength(d.Hub(), txns); got != 1 {
			t.Errorf("run length with a watch on %s = %d, want 1", watched, got)
		}
	}
}
