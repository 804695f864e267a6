package membudget

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// newBudget returns the budget of a member without a limit, in a cluster with the given capacity.
// Each tier holds half of the used bytes.
func newBudget(capacity, used int64) *Budget {
	b := New("one", 0)
	b.SetCluster(Cap{"two", capacity})
	b.Track(Replicated, func() int64 { return used / 2 })
	b.Track(Eventual, func() int64 { return used - used/2 })
	return b
}

func TestEachClassOfWriteFillsItsShareOfBudget(t *testing.T) {
	const used = 1000
	b := newBudget(3200, used)
	class := func(c Class) func(int64) bool {
		return func(growth int64) bool { return b.AdmitClass(growth, c, nil) == nil }
	}
	for name, c := range map[string]struct {
		admits func(growth int64) bool
		limit  int64
	}{
		"ordinary":      {class(Ordinary), 3200},
		"urgent":        {class(Urgent), 3400},
		"bulk":          {class(Bulk), 3100},
		"Admit":         {func(n int64) bool { return b.Admit(n, false) == nil }, 3200},
		"urgent Admit":  {func(n int64) bool { return b.Admit(n, true) == nil }, 3400},
		"fits in every": {b.Fits, 3100},
	} {
		for size, want := range map[int64]bool{c.limit: true, c.limit + 1: false} {
			if got := c.admits(size - used); got != want {
				t.Errorf("%s: growth to %d bytes is admitted = %t, want %t", name, size, got, want)
			}
		}
	}
}

func TestOnlyGrowthBeyondCapIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		capacity, growth int64
		refused          bool
	}{
		"growth":    {100, 1, true},
		"same size": {100, 0, false},
		"deletion":  {100, -1, false},
		"no cap":    {0, 1 << 40, false},
	} {
		b := newBudget(c.capacity, 1000)
		err := b.Admit(c.growth, false)
		for _, target := range []error{tiers.ErrNoSpace, tiers.ErrUnavailable} {
			if got := errors.Is(err, target); got != c.refused {
				t.Errorf("%s: Admit = %v; matches %q = %t, want %t", name, err, target, got, c.refused)
			}
		}
		if got, want := b.Fits(c.growth), c.capacity == 0; got != want {
			t.Errorf("%s: Fits = %t, want %t", name, got, want)
		}
	}
}

func TestCapIsLowestOfOwnAndVoters(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		limit, voters int64
		want          Cap
	}{
		"only own":     {limit: 532 * mib, want: Cap{"one", 200 * mib}},
		"own is lower": {532 * mib, 201 * mib, Cap{"one", 200 * mib}},
		"lower voter":  {532 * mib, 199 * mib, Cap{"two", 199 * mib}},
		"only voters":  {voters: mib, want: Cap{"two", mib}},
		"tiny limit":   {limit: 32 * mib, want: Cap{"one", 4 * mib}},
	} {
		b := New("one", c.limit)
		b.SetCluster(Cap{"two", c.voters})
		b.Track(Replicated, func() int64 { return 7 })
		if got := b.Cap(); got != c.want {
			t.Errorf("%s: Cap = %+v, want %+v", name, got, c.want)
		}
		if got, want := b.Status(), (Status{Limit: c.limit, Used: 7, Cap: c.want}); got != want {
			t.Errorf("%s: Status = %+v, want %+v", name, got, want)
		}
	}
}

func TestDerivedLimitTakesEffectOnceAllDataIsLoadedAndFits(t *testing.T) {
	const mib = 1 << 20
	const limit, capacity = 232 * mib, 80 * mib
	for name, c := range map[string]struct {
		used, voters int64
		enforced     bool
	}{
		"an eighth is free":       {70 * mib, 0, true},
		"less is free":            {70*mib + 1, 0, false},
		"equal voter":             {90 * mib, capacity, true},
		"far above equal voter":   {90*mib + 1, capacity, false},
		"voter with higher limit": {70*mib + 1, capacity + 1, false},
	} {
		for _, order := range [][2]Part{{Replicated, Eventual}, {Eventual, Replicated}} {
			b := NewDerived("one", limit)
			b.SetCluster(Cap{"two", c.voters})
			b.Track(Replicated, func() int64 { return c.used })
			b.Loaded(order[0])
			if own, s := b.Own(), b.Status(); own != (Cap{}) || s.Exempt || s.Cap.Bytes != capacity {
				t.Errorf("%s: Own = %+v and Status = %+v while loading, want no decision yet", name, own, s)
			}
			b.Loaded(order[1])
			if got := b.Own().Bytes == capacity; got != c.enforced {
				t.Errorf("%s: enforced = %t, want %t", name, got, c.enforced)
			}
		}
	}
}

func TestMemberWithoutLimitIsNotExempt(t *testing.T) {
	b := newBudget(0, 1000)
	b.Loaded(Replicated)
	b.Loaded(Eventual)
	if s := b.Status(); s.Exempt {
		t.Errorf("Status = %+v, want no exemption", s)
	}
}

// recorder is a Reclaimer that records the arguments of its calls.
type recorder struct{ calls []any }

func (r *recorder) Written(zxid tiers.Zxid) { r.calls = append(r.calls, zxid) }

func (r *recorder) Refused(refusal Refusal) string {
	r.calls = append(r.calls, refusal)
	return "room in a minute"
}

func TestReclaimerReceivesRefusalsAndLargeWrites(t *testing.T) {
	b, r, write := newBudget(3200, 3150), new(recorder), &LargeWrite{Zxid: 7, Store: "/store"}
	b.WroteLarge(5) // there is no Reclaimer yet
	b.SetReclaimer(r)
	b.WroteLarge(6)
	b.Admit(50, false)
	b.Admit(51, false)
	err := b.AdmitClass(1, Bulk, func() *LargeWrite { return write })
	if err == nil || !strings.Contains(err.Error(), "room in a minute") {
		t.Errorf("AdmitClass = %v, want an error with the Reclaimer's outlook", err)
	}
	want := []any{tiers.Zxid(6), Refusal{Growth: 51, Free: 50}, Refusal{Growth: 1, Free: -50, Large: write}}
	if !reflect.DeepEqual(r.calls, want) {
		t.Errorf("calls of the Reclaimer = %+v, want %+v", r.calls, want)
	}
}

func TestAllocatedIsCloseToSizeOfAllocation(t *testing.T) {
	for _, n := range []int{100, 1000, 10_000, 32 << 10, 32<<10 + 1, 40 << 10, 100_000, 1<<20 + 1} {
		want := int64(cap(append([]byte(nil), make([]byte, n)...))) // append reveals the size class
		if got := Allocated(n); got < int64(n) || max(got-want, want-got) > want/10 {
			t.Errorf("Allocated(%d) = %d, want about %d", n, got, want)
		}
	}
}
