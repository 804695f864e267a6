package sharding

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// share describes one instance without a Replica callback.
type share struct {
	id     string
	weight int
	has    []int // its shards before the plan
}

// assign plans the shards 0 to n-1 for instances that complete each step of a move immediately. It
// returns a sorted shard list for each instance, in the order of members.
func assign(n int, members []share) [][]int {
	p := newPlanner(Spec{Shards: n}, nil)
	p.observed = completedObserver{p}
	for _, m := range members {
		p.setInstance(m.id, participant{weight: m.weight, maxMoves: math.MaxInt})
		for _, shard := range m.has {
			if m.weight > 0 {
				p.edit(shard, func(s *placement) {
					s.primary = p.addCopy(shard, p.instances[m.id]).instance
				})
			}
		}
	}
	p.plan(time.Time{})
	lists := make([][]int, len(members))
	for i, m := range members {
		lists[i] = slices.Sorted(slices.Values(p.instances[m.id].held.list))
	}
	return lists
}

// completedObserver reports that every assignment has been carried out.
type completedObserver struct{ p *planner }

func (o completedObserver) holder(shard int) string {
	if in := o.p.shards[shard].primary; in != nil {
		return in.id
	}
	return ""
}

func (o completedObserver) Loaded(shard int, id string) bool {
	return o.p.shards[shard].copyOn(o.p.instances[id]) != nil
}

func (completedObserver) Serving(int) bool              { return true }
func (completedObserver) everServed(int) bool           { return true }
func (completedObserver) loadedBy(int) iter.Seq[string] { return func(func(string) bool) {} }

// owners checks that no shard is assigned twice. It returns the index of each shard's owner, or -1.
func owners(t *testing.T, n int, members []share, lists [][]int) []int {
	t.Helper()
	of := slices.Repeat([]int{-1}, n)
	for i, list := range lists {
		if !slices.IsSorted(list) {
			t.Fatalf("shard list %v is not sorted", list)
		}
		for _, shard := range list {
			if shard < 0 || shard >= n || of[shard] >= 0 {
				t.Fatalf("member %d has shard %d, want an unassigned shard below %d", i, shard, n)
			}
			of[shard] = i
		}
	}
	return of
}

// checkBalance checks that each member has its proportional share, rounded down or up.
func checkBalance(t *testing.T, n int, members []share, lists [][]int) {
	t.Helper()
	total, assigned := 0, 0
	for i, m := range members {
		total += m.weight
		assigned += len(lists[i])
	}
	if total == 0 {
		n = 0
	}
	if assigned != n {
		t.Fatalf("%d shards are assigned, want %d", assigned, n)
	}
	for i, m := range members {
		if total > 0 && (len(lists[i]) < n*m.weight/total ||
			len(lists[i]) > (n*m.weight+total-1)/total) {
			t.Fatalf("a member has %d of %d shards with weight %d of %d, want a proportional share",
				len(lists[i]), n, m.weight, total)
		}
	}
}

// Members join, leave and change their weights at random.
func TestPlanIsBalancedStickyAndDeterministic(t *testing.T) {
	t.Parallel()
	for seed := range longtest.PickQuick[uint64](20, 100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		n := rng.IntN(200)
		var members []share
		for step := range 30 {
			switch k := rng.IntN(4); {
			case k == 0 && len(members) > 0:
				left := rng.IntN(len(members))
				members = slices.Delete(members, left, left+1)
			case k == 1 && len(members) > 0:
				members[rng.IntN(len(members))].weight = rng.IntN(4)
			case k >= 2:
				members = append(members, share{id: fmt.Sprintf("%x", rng.Uint64()), weight: 1 +
					rng.IntN(3)})
			}
			lists := assign(n, members)
			now := owners(t, n, members, lists)
			checkBalance(t, n, members, lists)

			// No balanced assignment could move fewer shards.
			stays := 0
			for i, m := range members {
				for _, shard := range m.has {
					if now[shard] == i {
						stays++
					}
				}
			}
			if want := maxKept(n, members); stays != want {
				t.Fatalf("seed %d, step %d: %d of %d shards kept their owner, want %d", seed,
					step, stays, n, want)
			}
			// The result does not depend on the order of the members.
			shuffled := slices.Clone(members)
			rng.Shuffle(len(shuffled), func(i, j int) {
				shuffled[i], shuffled[j] = shuffled[j],
					shuffled[i]
			})
			again := assign(n, shuffled)
			for i, m := range shuffled {
				j := slices.IndexFunc(members, func(o share) bool { return o.id == m.id })
				if !slices.Equal(again[i], lists[j]) {
					t.Fatalf("shards after shuffling the members = %v, want %v", again[i], lists[j])
				}
			}
			for i := range members {
				members[i].has = lists[i]
			}
			// A balanced assignment is stable.
			for i, list := range assign(n, members) {
				if !slices.Equal(list, lists[i]) {
					t.Fatalf("shards after assigning again = %v, want %v", list, lists[i])
				}
			}
		}
	}
}

// maxKept returns the largest number of shards that a balanced assignment can leave in place.
// Members with a fractional share compete for the shards that remain after rounding down.
func maxKept(n int, members []share) int {
	total := 0
	for _, m := range members {
		total += m.weight
	}
	if total == 0 {
		return 0
	}
	kept, remaining, wanted := 0, n, 0
	for _, m := range members {
		whole := n * m.weight / total
		remaining -= whole
		kept += min(len(m.has), whole)
		if n*m.weight%total != 0 && len(m.has) > whole {
			wanted++
		}
	}
	return kept + min(remaining, wanted)
}

func TestPlanMovesOnlyShardsOfJoiningOrLeavingMember(t *testing.T) {
	t.Parallel()
	members := []share{{id: "a", weight: 1}, {id: "b", weight: 1}, {id: "c", weight: 1}}
	for i, list := range assign(12, members) {
		members[i].has = list
	}
	joined := append(slices.Clone(members), share{id: "d", weight: 1})
	for i, list := range assign(12, joined) {
		if i < 3 && (len(list) != 3 || !subset(list, members[i].has)) || i == 3 && len(list) != 3 {
			t.Errorf("%s had %v and has %v after d joined, want 3 shards and moves only to d",
				joined[i].id, joined[i].has, list)
		}
	}
	for i, list := range assign(12, members[:2]) {
		if len(list) != 6 || !subset(members[i].has, list) {
			t.Errorf("%s had %v and has %v after c left, want 6 that include its previous ones",
				members[i].id, members[i].has, list)
		}
	}
}

func subset(of, all []int) bool {
	return !slices.ContainsFunc(of, func(x int) bool { return !slices.Contains(all, x) })
}

func TestPlanToleratesExtremeWeights(t *testing.T) {
	t.Parallel()
	if got := fmt.Sprint(assign(3, []share{{id: "a", has: []int{1}}})); got != "[[]]" {
		t.Errorf("assign with only weight 0 = %s, want [[]]", got)
	}
	if got := assign(3, nil); len(got) != 0 {
		t.Errorf("assign without members = %v, want no lists", got)
	}
	huge := []share{{id: "a", weight: 1 << 62}, {id: "b", weight: 1 << 62}}
	if got := assign(10, huge); len(got[0]) != 5 || len(got[1]) != 5 {
		t.Errorf("assign with huge weights = %v, want 5 shards each", got)
	}
}
