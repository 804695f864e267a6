//go:build integration || long

package check

import (
	"strconv"
	"testing"
	"time"
)

// at returns a successful operation that starts at the given second and takes half a second.
func at(second time.Duration, kind Kind, value string, version int64) Op {
	call := second * time.Second
	return Op{
		Kind: kind, Value: value, Version: version, Status: OK,
		Call: call, Return: call + time.Second/2,
	}
}

func (o Op) with(status Status) Op         { o.Status = status; return o }
func (o Op) until(second time.Duration) Op { o.Return = second * time.Second; return o }
func (o Op) expecting(value string) Op     { o.Expect = value; return o }
func (o Op) by(client string) Op           { o.Client = client; return o }

func listing(elements ...string) Op {
	op := at(100, List, "", 0)
	op.Elements = elements
	return op
}

func TestCheckDetectsConsistencyViolationsInHistory(t *testing.T) {
	write, add := at(1, Write, "a", 1), at(1, Add, "a", 0)
	hold, arm := at(1, Hold, "", 5), at(1, Arm, "", 1)
	backup, restore := at(2, Backup, "", 0), at(4, Restore, "", 0)
	notify, observe := at(2, Notify, "", 0), at(2, Observe, "", 2)
	const nonlinear, late = "not linearizable", "change visible before its watch event"
	for _, test := range []struct {
		name, want string
		history    History
	}{
		{"fresh read", "", History{write, at(2, Read, "a", 1)}},
		{"stale read", nonlinear, History{write, at(2, Read, Initial, 0)}},
		{"descheduled reader", "", History{write, at(0, Read, Initial, 0).until(60)}},
		{"value never written", nonlinear, History{at(2, Read, "x", 1)}},
		{"rejected write is read", nonlinear, History{write.with(Failed), at(2, Read, "a", 1)}},
		{"unknown write applies late", "",
			History{write.with(Unknown), at(2, Read, Initial, 0), at(3, Read, "a", 1)}},
		{"unknown write is reverted", nonlinear,
			History{write.with(Unknown), at(2, Read, "a", 1), at(3, Read, Initial, 0)}},
		{"condition ignored", nonlinear, History{write, at(2, Write, "b", 2).expecting(Initial)}},
		{"write applied twice", "duplicate write", History{write, at(2, Read, "a", 2)}},
		{"replayed response", "two values for one version", History{write, at(2, Write, "b", 1)}},
		{"register restored", "",
			History{write, backup, at(3, Write, "b", 2), restore, at(5, Read, "a", 1)}},
		{"register not restored", nonlinear,
			History{write, backup, at(3, Write, "b", 2), restore, at(5, Read, "b", 2)}},

		{"element present", "", History{add, listing("a")}},
		{"element lost", "lost write", History{add, listing()}},
		{"unknown element absent", "", History{add.with(Unknown), listing()}},
		{"element duplicated", "duplicate write", History{add.with(Unknown), listing("a", "a")}},
		{"rejected element", "phantom write", History{add.with(Failed), listing("a")}},
		{"element never sent", "phantom write", History{listing("a")}},
		{"element rolled back", "", History{backup, at(3, Add, "a", 0), restore, listing()}},
		{"element not rolled back", "write survived restore",
			History{backup, at(3, Add, "a", 0), restore, listing("a")}},
		{"unknown restore", "",
			History{backup, at(3, Add, "a", 0), restore.with(Unknown), listing("a")}},
		{"incomplete backup", "lost write", History{add, backup, restore, listing()}},
		{"lost after restore", "lost write",
			History{backup, restore, at(5, Add, "a", 0), listing()}},

		{"consecutive holders", "", History{at(2, Hold, "", 6), hold}},
		{"overlapping holders", "two lock holders", History{hold.until(3), at(2, Hold, "", 6)}},
		{"token reused", "fencing token order", History{hold, at(2, Hold, "", 5)}},
		{"restore ends lock", "", History{hold.until(4), backup, restore, at(5, Hold, "", 6)}},
		{"holder outlives restore", "two lock holders",
			History{hold.until(6), backup, restore, at(5, Hold, "", 6)}},
		{"restore lowers token", "fencing token order",
			History{hold, backup, restore, at(5, Hold, "", 4)}},

		{"event first", "", History{arm, notify, observe}},
		{"no change", "", History{arm, at(2, Observe, "", 1)}},
		{"response first", late, History{arm, observe, notify}},
		{"event for another session", late, History{arm, notify.by("other"), observe}},
	} {
		t.Run(test.name, func(t *testing.T) {
			violations, got := test.history.Check(), ""
			for _, v := range violations {
				got += v.Check
				if len(v.Evidence) == 0 {
					t.Errorf("%s has no evidence", v.Check)
				}
			}
			if got != test.want {
				t.Errorf("got %v, want %q", violations, test.want)
			}
		})
	}
}

func TestCheckFindsStaleReadDespiteManyWritesWithUnknownOutcome(t *testing.T) {
	h := History{at(2, Write, "a", 1), at(3, Read, Initial, 0)}
	for i := range 200 {
		h = append(h, at(1, Write, strconv.Itoa(i+1), 0).with(Unknown))
	}
	if got := h.Check(); len(got) != 1 || got[0].Check != "not linearizable" {
		t.Errorf("got %v, want a linearizability violation", got)
	}
}

func TestProgressCheckRequiresOneSuccessPerOperationKind(t *testing.T) {
	var h History
	for _, kind := range []Kind{Read, Write, Add, List, Hold, Notify} {
		h = append(h, at(1, kind, "", 0))
	}
	if err := h.CheckProgress(); err != nil {
		t.Fatal(err)
	}
	for i := range h {
		h[i].Status = Unknown
		if h.CheckProgress() == nil {
			t.Errorf("history without a successful %s passed", h[i].Kind)
		}
		h[i].Status = OK
	}
}

func TestCompareCacheDetectsDifferencesFromTree(t *testing.T) {
	tree := []string{"a=1", "b=2"}
	if err := CompareCache([]string{"b=2", "a=1"}, tree); err != nil {
		t.Error(err)
	}
	for _, cache := range [][]string{nil, {"a=1"}, {"a=1", "b=1"}, {"a=1", "b=2", "c=3"}} {
		if CompareCache(cache, tree) == nil {
			t.Errorf("cache %v matched tree %v", cache, tree)
		}
	}
}
