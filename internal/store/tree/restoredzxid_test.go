package tree

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

const noon = zxidTimeOrigin + 7*365*dayMS // milliseconds, on a day in 2026

// reseededTree returns the tree of a new cluster that is created from a snapshot.
func reseededTree(t *testing.T, raw []byte, at int64, key string) *Tree {
	t.Helper()
	x := New()
	if err := x.Restore(bytes.NewReader(raw)); err != nil {
		t.Fatal(err)
	}
	if err := x.Reseed(at, []byte(key), [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	return x
}

// One backup is restored in quick succession into the running cluster and into new ones. Zxids must
// increase from each restore to the next.
func TestZxidsIncreaseAcrossRepeatedRestores(t *testing.T) {
	d := newDriver(t)
	d.Raise(NewestLevel)
	write := func(x *Tree, member uint32, at int64) tiers.Zxid {
		t.Helper()
		_, n := x.Last(member)
		r, err := x.Apply(at, Origin{member, 1}, n+1, &tiers.Txn{})
		if err != nil {
			t.Fatal(err)
		}
		return r.Zxid
	}
	write(d.Tree, 1, noon)
	raw := snapshotOf(t, d.Tree)
	given := write(d.Tree, 1, noon+100)
	for i := range int64(20) {
		now := noon + 2*i*precisionMS + 200
		x := d.Tree
		if i%3 == 0 {
			for _, s := range stages(t, raw) {
				s.ID = [16]byte{byte(i)}
				if err := x.Stage(now, s); err != nil {
					t.Fatal(err)
				}
			}
		} else {
			x = reseededTree(t, raw, now, fmt.Sprint("key", i))
		}
		first := write(x, 9, now+1)
		if first <= given {
			t.Fatalf("restore %d: first zxid = %v, want it above %v", i, first, given)
		}
		given = first
		for range 1000 {
			given = write(x, 9, now+2)
		}
	}
}

// Regardless of the clock, zxids continue above all earlier ones. Under a clock that is behind,
// different restores use distant ranges.
func TestRestoredZxidIsHigherAndDistinct(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 9))
	for _, now := range []int64{-5, 0, noon - 400*dayMS, noon - precisionMS - 1} { // wrong clocks
		seen := make(map[tiers.Zxid]bool)
		for range 100 {
			saved := zxidAt(noon) - tiers.Zxid(r.Int64N(1e6))
			z := restoredZxid(saved, 0, noon, now, binary.BigEndian.AppendUint64(nil, r.Uint64()))
			if z <= saved || z > zxidAt(noon+2*dayMS) {
				t.Fatalf("at time %d: restoredZxid = %v, want it above %v and less than two days ahead",
					now, z, saved)
			}
			if seen[z>>20] { // a million writes apart
				t.Fatalf("at time %d: two restores start within 2^20 of zxid %v, want distinct ranges",
					now, z)
			}
			seen[z>>20] = true
		}
	}
	for range 1000 {
		saved, present := tiers.Zxid(r.Int64N(maxZxid)), tiers.Zxid(r.Int64N(maxZxid))
		if z := restoredZxid(saved, present, r.Int64(), r.Int64(), []byte("x")); z <= saved ||
			z <= present {
			t.Fatalf("restoredZxid = %v, want it above %v and %v", z, saved, present)
		}
	}
	if z := restoredZxid(100, 0, noon, noon+1, nil); z >= 1<<53 {
		t.Errorf("restoredZxid = %v, want less than 2^53 so that a float64 holds it exactly", z)
	}
}

// A board without a battery starts in 1970, so its clock need not be behind the saved state.
func TestRestoresUnderUnsetClockUseDistantRanges(t *testing.T) {
	first := restoredZxid(100, 0, 60_000, 120_000, []byte("one"))
	second := restoredZxid(100, 0, 60_000, 120_000, []byte("two"))
	if distance := max(first-second, second-first); distance < maxLead {
		t.Errorf("two restores start %d zxids apart, want at least %d", distance, maxLead)
	}
}

// Zxids can be far ahead of the clock, for example after an import from ZooKeeper. A restore must
// exceed the lost ones even if its clock shows no time since the backup.
func TestRestoreOfStateAheadOfClockAllowsForImpreciseClock(t *testing.T) {
	const saved, lost = 1 << 56, precisionMS * zxidsPerMilli / 2
	first := restoredZxid(saved, 0, noon, noon, []byte("one"))
	second := restoredZxid(saved, 0, noon, noon, []byte("two"))
	if min(first, second) <= saved+lost {
		t.Errorf("restores start at %d and %d, want both above %d", first, second, saved+lost)
	}
	if first == second {
		t.Errorf("both restores start at %d, want different zxids", first)
	}
}

// Each member computes the zxid of a restore for itself, so no release may change the results.
func TestRestoredZxidHasKnownResults(t *testing.T) {
	for name, c := range map[string]struct {
		saved, present tiers.Zxid
		now            int64
		below7, from7  tiers.Zxid
	}{
		"a minute later":          {100, 0, noon + 60_000, 904200440893643, 904200440893643},
		"cluster ahead of clock":  {100, 1 << 52, noon + 60_000, 4503599630504139, 1<<52 + 1},
		"same millisecond":        {100, 0, noon, 904525380669643, 904200195133643},
		"clock a second behind":   {100, 0, noon - 1000, 904525380669643, 904200195133643},
		"clock behind":            {100, 0, noon - 1001, 904525380669643, 904525380669643},
		"backup as fast as clock": {zxidAt(noon), 0, noon + 60_000, 904525630525643, 904200440893643},
		"backup a second ahead":   {zxidAt(noon + 1000), 0, noon + 10, 904525388902603, 904200196149249},
		"backup an hour ahead":    {zxidAt(noon + 3600_000), 0, noon + 10, 904540130406603, 904214944882891},
	} {
		for level := FirstLevel + 1; level <= NewestLevel; level++ {
			want := c.from7
			if level < Level7 {
				want = c.below7
			}
			got := level.onlineRestoreZxid(c.saved, c.present, noon, c.now, []byte("seed"))
			if got != want {
				t.Errorf("%s: zxid at level %d = %d, want %d", name, level, got, want)
			}
		}
	}
	got := FirstLevel.onlineRestoreZxid(100, 0, noon, noon+2*3600_000, nil)
	if want := tiers.Zxid(3 << 32); got != want {
		t.Errorf("zxid of a restore at the first level after two hours = %v, want %v", got, want)
	}
}
