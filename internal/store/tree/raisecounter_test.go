package tree

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestRaiseCounterRequiresLevelAndSuperUserAndNeverLowers(t *testing.T) {
	d := newDriver(t)
	d.Raise(Level4)
	d.must(0, createOp("/q", tiers.Persistent))
	raise := func(caller tiers.Identity, to int32, more ...tiers.Op) error {
		d.n++
		ops := append([]tiers.Op{{Kind: OpRaiseCounter, Path: "/q", Version: to}}, more...)
		_, err := d.Apply(1, testOrigin, d.n, &tiers.Txn{Caller: []tiers.Identity{caller}, Ops: ops})
		return err
	}
	super := tiers.Identity{Scheme: "super"}
	if err := raise(super, 900); !errors.Is(err, tiers.ErrBadArguments) {
		t.Errorf("raise at level 4 = %v, want ErrBadArguments", err)
	}
	d.Raise(Level5)
	if err := raise(tiers.Anyone, 900); !errors.Is(err, tiers.ErrNoAuth) {
		t.Errorf("raise without a super user = %v, want ErrNoAuth", err)
	}
	if err := raise(super, 900, createOp("/q", tiers.Persistent)); !errors.Is(err, tiers.ErrNodeExists) {
		t.Errorf("raise in a failing transaction = %v, want ErrNodeExists", err)
	}
	if err := errors.Join(raise(super, 500), raise(super, 7)); err != nil {
		t.Fatal(err)
	}
	d.Tree = restored(t, d.Tree)
	next := d.must(0, createOp("/q/n-", tiers.PersistentSequential)).Results[0].Path
	if want := "/q/n-0000000500"; next != want {
		t.Errorf("sequential create = %s, want %s", next, want)
	}
}
