package availability

import "testing"

func TestDifferenceWithinSpreadIsTie(t *testing.T) {
	for _, test := range []struct {
		ours, theirs sample
		want         bool
	}{
		{sample{90}, sample{95}, true},
		{sample{94}, sample{95}, false},
		{sample{88, 90, 92}, sample{94, 95, 96}, true},
		{sample{87, 90, 93}, sample{94, 95, 96}, false},
		{sample{89, 90, 91}, sample{92, 95, 98}, false},
		{sample{99, 99, 99}, sample{80, 80, 80}, false},
	} {
		if got := successShare.loses(test.ours, test.theirs); got != test.want {
			t.Errorf("loses(%v, %v) = %t, want %t", test.ours, test.theirs, got, test.want)
		}
	}
}
