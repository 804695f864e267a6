package fleet

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Despite interrupted proposers and lost messages, at most one value is chosen, even if the
// proposers have only one seed in common. An uncontested proposer succeeds.
func TestPaxosDecidesOnce(t *testing.T) {
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 2))
		seeds := make([]Acceptor, 1+r.IntN(6))
		var decided []Founder
		// propose reports whether a value was chosen. Each message arrives with the given
		// probability.
		propose := func(by string, round uint64, arrives float64) bool {
			b := Ballot{Round: round, By: by}
			known := []int{0}
			for i := 1; i < len(seeds); i++ {
				if r.IntN(2) == 0 {
					known = append(known, i)
				}
			}
			var promised []Acceptor
			for _, i := range known {
				if r.Float64() < arrives && seeds[i].Promise(b) && r.Float64() < arrives {
					promised = append(promised, seeds[i])
				}
			}
			if len(promised) < len(known) {
				return false
			}
			choice := lastAccepted(promised)
			if choice == nil {
				choice = []Founder{{Name: by}}
			}
			taken := 0
			for _, i := range known {
				if r.Float64() < arrives && seeds[i].Accept(b, choice) {
					taken++
				}
			}
			if taken < len(known) {
				return false
			}
			if decided != nil && !slices.Equal(decided, choice) {
				t.Fatalf("seed %d: both %v and %v were chosen, want one value",
					seed, decided, choice)
			}
			decided = choice
			return true
		}
		round := uint64(0)
		for range 20 {
			round += uint64(r.IntN(2)) // some proposals share a round
			propose(fmt.Sprint("p", r.IntN(4)), round, 0.3+0.7*r.Float64())
		}
		if !propose("last", round+1, 1) {
			t.Errorf("seed %d: an uncontested proposal failed, want success: %+v", seed, seeds)
		}
	}
}

// If an acceptor loses its state, two values can be chosen. This shows that TestPaxosDecidesOnce
// can fail.
func TestPaxosNeedsDurableAcceptors(t *testing.T) {
	seeds := make([]Acceptor, 3)
	first, second := Ballot{1, "a"}, Ballot{2, "b"}
	for i := range 2 {
		seeds[i].Accept(first, []Founder{{Name: "a"}})
	}
	seeds[1] = Acceptor{} // its disk is lost
	got := lastAccepted([]Acceptor{seeds[1], seeds[2]})
	if got != nil || !seeds[1].Accept(second, []Founder{{Name: "b"}}) {
		t.Errorf("lastAccepted after losing an acceptor = %v, want nil and a second value accepted",
			got)
	}
}
