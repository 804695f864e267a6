package data

import (
	"fmt"
	"iter"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

type tierTree struct{ tier tiers.Tier }

func (t tierTree) Tier() tiers.Tier { return t.tier }

func TestWatchSkipsUnreadableZnodes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		tier := memtier.New(memtier.Options{})
		defer tier.Close()
		apply := func(kind tiers.OpKind, path string, perms tiers.Perm) {
			t.Helper()
			op := tiers.Op{Kind: kind, Path: path,
				Version: tiers.AnyVersion, ACL: []tiers.ACL{{Perms: perms, Who: tiers.Anyone}}}
			_, err := do(t.Context(), tier, tiers.Txn{Ops: []tiers.Op{op}})
			if err != nil {
				t.Fatal(err)
			}
		}
		const unreadable = tiers.PermAll &^ tiers.PermRead
		for _, path := range []string{"/a", "/a/open", "/a/open/x"} {
			apply(tiers.OpCreate, path, tiers.PermAll)
		}
		apply(tiers.OpCreate, "/a/closed", unreadable)
		next, stop := iter.Pull2(Watch(t.Context(), tierTree{tier}, "/a", Recursive()))
		defer stop()
		expect := func(events ...string) {
			t.Helper()
			for _, want := range events {
				e, err, _ := next()
				if got := fmt.Sprint(e.Kind, " ", e.Path, " ", e.Hidden); got != want {
					t.Fatalf("event = %s, %v, want %s", got, err, want)
				}
			}
		}
		expect("present /a 0", "present /a/open 0", "present /a/open/x 0", "complete /a 1")

		// A rescan must not report a subtree that has become unreadable as deleted.
		apply(tiers.OpSetACL, "/a/open", unreadable)
		apply(tiers.OpSetData, "/a", 0)
		expect("present /a 0")
		apply(tiers.OpCreate, "/a/closed/x", tiers.PermAll)
		apply(tiers.OpCreate, "/a/z", tiers.PermAll)
		expect("present /a/z 0")
	})
}
