package clustercmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

func TestStatusAdvisesReadonlyRoutesOnlyForDistantMembers(t *testing.T) {
	for name, test := range map[string]struct {
		roundTrips map[string]float64
		tier       string
		line       string
		advice     bool
	}{
		"far": {map[string]float64{"c": 80, "b": 0.42}, "strong",
			"network   round trips of 0.4 ms to b, 80.0 ms to c; 0.4 ms to a quorum\n", true},
		"near":             {map[string]float64{"b": 0.42, "c": 2}, "strong", "2.0 ms to c", false},
		"already readonly": {map[string]float64{"c": 80}, "readonly", "80.0 ms to c", false},
		"single member":    {nil, "strong", "term 0\nzxid", false},
	} {
		s := &admin.Status{
			Ready: true, Leader: "a", RoundTripsMS: test.roundTrips, QuorumRoundTripMS: 0.42,
			Routes: []coord.Route{{Prefix: "/", Tier: test.tier}},
		}
		var b strings.Builder
		if err := printStatus(&b, s); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(b.String(), test.line) {
			t.Errorf("%s: status = %q, want %q in it", name, b.String(), test.line)
		}
		for _, text := range []string{"strata routes set /=readonly --yes", "become stale"} {
			if got := strings.Contains(b.String(), text); got != test.advice {
				t.Errorf("%s: status contains %q = %v, want %v", name, text, got, test.advice)
			}
		}
		if text, healthy := serviceState(s); !healthy {
			t.Errorf("%s: service state = %q, want a healthy member", name, text)
		}
	}
}

func TestStatusShowsStoredBootstrapExpect(t *testing.T) {
	for name, test := range map[string]struct {
		storedEven bool
		voters     int
		want       string
	}{
		"two regions":        {true, 4, "--bootstrap-expect is even"},
		"one voter demoted":  {true, 3, "--bootstrap-expect is even"},
		"grown from three":   {false, 4, "--bootstrap-expect is odd"},
		"three as initially": {false, 3, ""},
	} {
		got := healthLines(&admin.Status{EvenVoters: test.storedEven, Quorum: &admin.Quorum{Voters: test.voters}})
		if !strings.Contains(got, test.want) || strings.Contains(got, "--bootstrap-expect") != (test.want != "") {
			t.Errorf("%s: status = %q, want %q about --bootstrap-expect", name, got, test.want)
		}
	}
}
