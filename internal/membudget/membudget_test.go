package membudget

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// TestExistingDataExemptsOnlyNewDerivedLimit checks that a member whose data already fills a newly
// derived memory budget is exempt from it until deletes free space.
func TestExistingDataExemptsOnlyNewDerivedLimit(t *testing.T) {
	const limit = 256 << 20
	full := capacityOf(limit)
	for name, x := range map[string]struct {
		open             func(string, int64) *Budget
		used             int64
		previous, voters int64
		exempt           bool
	}{
		"configured":          {open: New, used: 2 * full},
		"fits":                {open: NewDerived, used: full / 2},
		"upgrade":             {open: NewDerived, used: 2 * full, exempt: true},
		"upgrade, barely fit": {open: NewDerived, used: full - 1, exempt: true},
		"restart":             {open: NewDerived, used: full, previous: limit},
		"lowered limit":       {open: NewDerived, used: full, previous: 2 * limit, exempt: true},
		"joins equal voters":  {open: NewDerived, used: full, voters: full},
		"upgrade, new voter":  {open: NewDerived, used: 2 * full, voters: full, exempt: true},
	} {
		b, used := x.open("one", limit), x.used
		b.Resume(x.previous)
		b.SetCluster(Cap{"two", x.voters})
		b.Loaded(Replicated) // the data of the other tier is still unknown
		b.Track(Eventual, func() int64 { return used })
		b.Loaded(Eventual)
		b.SetCluster(Cap{}) // the other voter has left
		err := b.Admit(full, false)
		if b.Status().Exempt != x.exempt || errors.Is(err, tiers.ErrNoSpace) == x.exempt {
			t.Errorf("%s: status = %+v, Admit = %v; want exempt %v", name, b.Status(), err, x.exempt)
		}
		used = 0
		b.Review()
		if err := b.Admit(full+1, false); !errors.Is(err, tiers.ErrNoSpace) {
			t.Errorf("%s: Admit after deletes = %v, want ErrNoSpace", name, err)
		}
	}
}
