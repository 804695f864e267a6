package strong

import (
	"slices"
	"testing"
	"time"
)

func TestRoundsThatFinishOutOfOrderServeReadsInOrder(t *testing.T) {
	type result struct {
		round int
		index uint64
		err   error
	}
	for name, results := range map[string][]result{
		"the last round is first":  {{2, 1, nil}, {0, 1, nil}, {1, 1, nil}},
		"a later index is lower":   {{0, 2, nil}, {1, 1, nil}, {2, 1, nil}},
		"the first round fails":    {{0, 0, errPeerDown}, {2, 1, nil}, {1, 1, nil}},
		"a round in between fails": {{1, 0, errPeerDown}, {2, 1, nil}, {0, 1, nil}},
	} {
		runSettled(t, 1, func(t *testing.T, _ *cluster, m *member) {
			r, served := newRoundRunner(m.tier.rounds), make(chan result, 2*len(results))
			for i := range results {
				r.beginRound()
				r.gate.Add(0)
				r.open = append(r.open, &round{begun: time.Now(), waiters: []roundWaiter{{
					deadline: time.Now().Add(time.Minute),
					callback: func(index uint64, err error) { served <- result{i, index, err} },
				}}})
			}
			rounds := slices.Clone(r.open)
			for _, x := range results {
				rounds[x.round].index, rounds[x.round].err = x.index, x.err
				r.finish(t.Context(), rounds[x.round])
			}
			time.Sleep(time.Second)
			if len(served) != len(results) {
				t.Fatalf("%s: %d reads were served, want %d", name, len(served), len(results))
			}
			index := uint64(1) // the lowest that any round has returned
			for want := range results {
				got := <-served
				if got.round != want || got.index < index || got.err != nil {
					t.Errorf("%s: next read = %+v, want read %d at index %d or higher",
						name, got, want, index)
				}
				index = got.index
			}
		})
	}
}
