package freespace

import "testing"

func TestWatchReportsLowSpaceWithHysteresis(t *testing.T) {
	var free, total uint64 = 100 << 20, 10 << 30
	w := &Watch{Space: func() (uint64, uint64, error) { return free, total, nil }}
	if r := w.Now(); r.Short() || !r.Fits(1<<40) {
		t.Errorf("Now() before any measurement = %v, want unlimited space", r)
	}
	for _, x := range []struct {
		free           uint64 // MiB
		short, starved bool
	}{{100, false, false}, {63, true, false}, {70, true, false}, {15, true, true},
		{79, true, false}, {81, false, false}, {64, false, false}} {
		free = x.free << 20
		if err := w.Measure(); err != nil {
			t.Fatal(err)
		}
		if r := w.Now(); r.Short() != x.short || r.Starved() != x.starved {
			t.Errorf("with %d MiB free: %v, short %v, starved %v; want %v and %v", x.free, r,
				r.Short(), r.Starved(), x.short, x.starved)
		}
	}
	w.Holds = func() uint64 { return 800 << 20 }
	if err := w.Measure(); err != nil || w.Now().Reserve != 164<<20 {
		t.Errorf("with 800 MiB of state: %v, %v; want a reserve of 164 MiB", w.Now(), err)
	}
	for size, want := range map[uint64]uint64{10 << 30: 64, 1000 << 20: 50, 400 << 20: 40, 100 << 20: 25} {
		if got := reserveOf(size) >> 20; got != want {
			t.Errorf("reserveOf(%d MiB) = %d MiB, want %d", size>>20, got, want)
		}
	}
	if free, total, err := Of(t.TempDir()); err != nil || free > total || total == 0 {
		t.Errorf("Of() = %d of %d bytes free, %v; want a nonzero total that is at least the free space",
			free, total, err)
	}
}
