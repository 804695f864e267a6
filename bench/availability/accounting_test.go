package availability

import (
	"testing"
	"time"
)

const second = time.Second

func TestSuccessesCountsTimelyRequestsDueInWindow(t *testing.T) {
	for name, test := range map[string]struct {
		request request
		want    count
	}{
		"at the deadline":           {request{0, requestDeadline, true}, count{1, 1}},
		"late":                      {request{0, requestDeadline + 1, true}, count{0, 1}},
		"failed":                    {request{0, second, false}, count{0, 1}},
		"due in the warm-up":        {request{-1, second, true}, count{}},
		"due after the window":      {request{10 * second, 11 * second, true}, count{}},
		"finished after the window": {request{9 * second, 11 * second, true}, count{1, 1}},
	} {
		if got := successes([]request{test.request}, 10*second); got != test.want {
			t.Errorf("%s: successes = %+v, want %+v", name, got, test.want)
		}
	}
}

func TestLongestPauseIncludesWindowEdges(t *testing.T) {
	for name, test := range map[string]struct {
		acknowledged []time.Duration // in seconds, like want
		want         time.Duration
	}{
		"only a failure": {nil, 10},
		"at the start":   {[]time.Duration{-3, 7}, 7},
		"unordered":      {[]time.Duration{9, 1, 3}, 6},
		"at the end":     {[]time.Duration{2, 14}, 8},
	} {
		requests := []request{{finished: 5 * second}}
		for _, at := range test.acknowledged {
			requests = append(requests, request{finished: at * second, acknowledged: true})
		}
		if got := longestPause(requests, 10*second); got != test.want*second {
			t.Errorf("%s: longestPause = %v, want %v", name, got, test.want*second)
		}
	}
}

func TestInventoryCountsReappearingChildOnce(t *testing.T) {
	v := newInventory(lockDir, 3)
	v.observe([]string{"2", "0"})
	v.observe([]string{"0", "other", "2"})
	v.observe([]string{"2", "1", "0"})
	if got, want := v.lost(), (count{1, 3}); got != want {
		t.Errorf("lost = %+v, want %+v", got, want)
	}
}
