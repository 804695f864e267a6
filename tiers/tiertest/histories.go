package tiertest

import (
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// retainedVersions returns the version history of path on a member, along with the version numbers.
func (e *env) retainedVersions(member int, path string) (numbers []int64, list []tiers.Revision) {
	e.Helper()
	v, err := e.readAt(member, tiers.Query{Path: path, Want: tiers.WantHistory, Fresh: true})
	if err != nil {
		e.Fatalf("read the version history of %s at member %d: %v", path, member, err)
	}
	for _, r := range v.History {
		numbers = append(numbers, r.Number)
	}
	return numbers, v.History
}

var histories = []test{
	{name: "HistoryRetainsPreviousVersions", members: 1, run: checkVersionHistory},
	{name: "HistoryIsTheSameAtAllMembers", members: 3, run: checkVersionHistory},
}

// checkVersionHistory modifies a znode in every possible way, through all members, and checks its version
// history.
func checkVersionHistory(e *env) {
	e.eventually(0, tiers.Query{Path: e.base, Want: tiers.WantHistory},
		func(_ tiers.View, err error) bool { return err == nil })
	p := e.path("doc")
	write := func(i int, op tiers.Op) {
		e.Helper()
		txn := tiers.Txn{Ops: one(op), Note: fmt.Sprint("change ", i)}
		if _, err := e.tryAt(i%len(e.Members), txn); err != nil {
			e.Fatal(err)
		}
	}
	write(0, create(p, []byte("0"), tiers.Persistent))
	write(1, set(p, "1", anyVersion))
	write(2, remove(p, anyVersion))
	write(3, create(p, []byte("3"), tiers.Persistent))
	write(4, set(p, "4", anyVersion))
	e.fails(one(set(p, "5", 99)), tiers.ErrBadVersion)
	e.do(setACL(p, tiers.OpenACL, anyVersion))
	for i := range e.Members {
		numbers, list := e.retainedVersions(i, p)
		if !slices.Equal(numbers, []int64{4, 3, 2, 1, 0}) {
			e.Fatalf("member %d retains the wrong versions: %v", i, numbers)
		}
		for j, r := range list {
			n := 4 - j
			v, err := e.readAt(i, tiers.Query{Path: p, Want: tiers.WantRevision, Revision: int64(n)})
			want := fmt.Sprint(n)
			if n == 2 {
				want = ""
			}
			if err != nil || string(v.Data) != want || len(v.History) != 1 ||
				r.Note != fmt.Sprint("change ", n) || r.Deleted != (n == 2) || r.Size != len(want) {
				e.Errorf("member %d returned the wrong result for version %d: %q, %+v, %v",
					i, n, v.Data, r, err)
			}
		}
		_, err := e.readAt(i, tiers.Query{Path: p, Want: tiers.WantRevision, Revision: 9})
		e.wantError("a version that never existed", err, tiers.ErrNoRevision)
		_, err = e.readAt(i, tiers.Query{Path: e.path("none"), Want: tiers.WantHistory})
		e.wantError("the history of a path that never existed", err, tiers.ErrNoNode)
	}
}
