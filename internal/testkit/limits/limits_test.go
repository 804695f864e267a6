package limits

import "testing"

// setScales gives the process the environment of a replay.
func setScales(t *testing.T, text string) {
	t.Helper()
	oldScales, oldCrossed := scales, crossed
	t.Cleanup(func() { scales, crossed = oldScales, oldCrossed })
	scales, crossed = parseScales(text), make(map[string]bool)
}

func TestShrinkDividesDownToFloor(t *testing.T) {
	setScales(t, Scale{Sizes, 256, 512}.String()+" "+Scale{"counts", 1, 2}.String())
	for _, tc := range []struct {
		name, group string
		limit, want int64
	}{
		{"divided", Sizes, 1 << 20, 4096},
		{"raised to the floor", Sizes, 1024, 512},
		{"real value below the floor", Sizes, 100, 100},
		{"real group", "counts", 1000, 1000},
		{"unknown group", "other", 1000, 1000},
	} {
		if got := Shrink[int64](tc.group, tc.limit); got != tc.want {
			t.Errorf("%s: Shrink(%q, %d) = %d, want %d", tc.name, tc.group, tc.limit, got, tc.want)
		}
	}
}

func TestLimitIsCrossedOnceValueReachesIt(t *testing.T) {
	setScales(t, Scale{Sizes, 10, 1}.String())
	for _, value := range []int{9, 10} {
		if got := Compare(value, "p.limit", Sizes, 100); got != value {
			t.Errorf("Compare(%d) = %d, want its argument", value, got)
		}
		if want := value == 10; crossed["p.limit"] != want {
			t.Errorf("after the value %d, the limit is crossed: %t, want %t", value, !want, want)
		}
	}
}

func TestOnlyReplayAddsLoad(t *testing.T) {
	for text, want := range map[string]bool{"": false, Scale{Sizes, 1, 1}.String(): true} {
		setScales(t, text)
		if got := Chosen(1, "load", 1); got != want {
			t.Errorf("Chosen with the scales %q = %t, want %t", text, got, want)
		}
	}
}
