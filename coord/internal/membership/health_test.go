package membership

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestCheckWritableRefusesOnlyLossOfNeededHealthyVoter(t *testing.T) {
	h := health{"a": "", "b": "", "c": "", "full": "disk: full", "failing": "disk: I/O error"}
	for _, c := range []struct {
		name, departing, remaining string
		refusal                    string // a part of the error, or empty for none
	}{
		{"all healthy", "a", "b c", ""},
		{"healthy majority", "a", "b c full", ""},
		{"half healthy", "a", "b full", "without a, only 1 of 2 voters can write (full: disk: full)"},
		{"unreachable and full", "a", "b c down full", "(down: unreachable; full: disk: full)"},
		{"unhealthy voter departs", "failing", "a full", ""},
		{"unreachable voter departs", "down", "a full", ""},
		{"both kinds depart", "failing a", "b full", "without a, only"},
	} {
		err := h.checkWritable(strings.Fields(c.departing), strings.Fields(c.remaining))
		switch {
		case c.refusal == "" && err != nil:
			t.Errorf("%s: checkWritable = %v, want nil", c.name, err)
		case c.refusal == "":
		case !errors.Is(err, tiers.ErrNewConfigNoQuorum) || !strings.Contains(err.Error(), c.refusal):
			t.Errorf("%s: checkWritable = %v, want ErrNewConfigNoQuorum with %q", c.name, err, c.refusal)
		}
	}
}

func TestUnhealthyVotersDepartBeforeHealthyOnes(t *testing.T) {
	p := new(plan)
	for _, name := range []string{"self", "healthy", "full", "down"} {
		p.leave = append(p.leave, Seat{Name: name, Votes: true, inConfig: true})
	}
	probe := func([]string) health { return health{"self": "disk", "healthy": "", "full": "disk"} }
	var got []string
	for _, s := range p.departuresByHealth("self", probe) {
		got = append(got, s.Name)
	}
	if want := []string{"down", "full", "healthy", "self"}; !slices.Equal(got, want) {
		t.Errorf("departures = %v, want %v", got, want)
	}
}
