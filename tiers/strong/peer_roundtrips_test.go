package strong

import (
	"testing"
	"time"
)

func TestRoundTripToQuorumIsThatOfItsSlowestMember(t *testing.T) {
	measured := roundTrips{"far": 90, "near": 10, "middle": 50, "replica": 1}
	for name, c := range map[string]struct {
		voters []string
		want   time.Duration // 0 if there is no quorum
	}{
		"2 of 3":        {[]string{"near", "far", "self"}, 10},
		"3 of 4":        {[]string{"middle", "self", "far", "near"}, 50},
		"one is down":   {[]string{"far", "down", "self"}, 90},
		"2 of 4":        {[]string{"near", "down", "lost", "self"}, 0},
		"as a nonvoter": {[]string{"middle", "far", "near"}, 50},
	} {
		if got, ok := measured.toQuorum("self", c.voters); got != c.want || ok != (c.want != 0) {
			t.Errorf("%s: toQuorum = %v, %v; want %v", name, got, ok, c.want)
		}
	}
}
