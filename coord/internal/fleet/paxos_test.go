package fleet

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Proposers that are stopped anywhere, messages that are lost and seeds that crash: never are two
// choices decided, and a proposer that is left alone decides.
func TestPaxosDecidesOnce(t *testing.T) {
	for seed := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, 2))
		seeds := make([]Acceptor, 1+r.IntN(6))
		majority := len(seeds)/2 + 1
		var decided []Founder
		// propose returns whether it has decided. Each message arrives with that chance.
		propose := func(by string, round uint64, arrives float64) bool {
			b := Ballot{Round: round, By: by}
			var promised []Acceptor
			for i := range seeds {
				if r.Float64() < arrives && seeds[i].Promise(b) && r.Float64() < arrives {
					promised = append(promised, seeds[i])
				}
			}
			if len(promised) < majority {
				return false
			}
			choice := lastAccepted(promised)
			if choice == nil {
				choice = []Founder{{Name: by}}
			}
			taken := 0
			for i := range seeds {
				if r.Float64() < arrives && seeds[i].Accept(b, choice) {
					taken++
				}
			}
			if taken < majority {
				return false
			}
			if decided != nil && !slices.Equal(decided, choice) {
				t.Fatalf("seed %d: %v and %v are decided", seed, decided, choice)
			}
			decided = choice
			return true
		}
		round := uint64(0)
		for range 20 {
			round += uint64(r.IntN(2)) // some have the same round
			propose(fmt.Sprint("p", r.IntN(4)), round, 0.3+0.7*r.Float64())
		}
		if !propose("last", round+1, 1) {
			t.Errorf("seed %d: one that is left alone can't decide: %+v", seed, seeds)
		}
	}
}

// Without what the seeds remember, there are two decisions: so the test above can fail.
func TestPaxosNeedsDurableAcceptors(t *testing.T) {
	seeds := make([]Acceptor, 3)
	first, second := Ballot{1, "a"}, Ballot{2, "b"}
	for i := range 2 {
		seeds[i].Accept(first, []Founder{{Name: "a"}})
	}
	seeds[1] = Acceptor{} // its disk is lost
	got := lastAccepted([]Acceptor{seeds[1], seeds[2]})
	if got != nil || !seeds[1].Accept(second, []Founder{{Name: "b"}}) {
		t.Errorf("%v is settled", got)
	}
}
