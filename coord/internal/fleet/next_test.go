package fleet

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// view parses voters and candidates such as "a1* b2! c3-". The letter is the zone, or x if it is
// unknown. A voter's suffixes are * (Leads), ~ (Down), ! (Down and Gone), ? (Displaced), _
// (Leaves), - (Leaves and Late), % (has waited for shrinkDelay), ^ (close to its deadline) and <
// (Copying). A candidate with + is Settled.
func view(want int, voters, candidates string, joining int) *View {
	v := &View{Want: want, Joining: joining}
	for s := range strings.FieldsSeq(voters) {
		remaining := time.Minute
		if strings.Contains(s, "^") {
			remaining = time.Second
		}
		var waited time.Duration
		if strings.Contains(s, "%") {
			waited = shrinkDelay
		}
		v.Voters = append(v.Voters, Voter{
			Name: strings.Trim(s, "!?-_*~^%<"), Zone: strings.Trim(s[:1], "x"), Waited: waited,
			Down: strings.ContainsAny(s, "!~"), Remaining: remaining, Gone: strings.Contains(s, "!"),
			Displaced: strings.Contains(s, "?"), Leaves: strings.ContainsAny(s, "-_"),
			Late: strings.Contains(s, "-"), Leads: strings.Contains(s, "*"),
			Copying: strings.Contains(s, "<"),
		})
	}
	for s := range strings.FieldsSeq(candidates) {
		v.Candidates = append(v.Candidates, Candidate{
			Name: strings.Trim(s, "+"), Zone: strings.Trim(s[:1], "x"), Settled: strings.Contains(s,
				"+"),
		})
	}
	return v
}

func TestNextChoosesVoterToRecruitOrRemove(t *testing.T) {
	for _, c := range []struct {
		desc               string
		want               int
		voters, candidates string
		joining            int
		step               string
	}{
		{"steady state", 3, "a1* b2 c3", "a4+ b5+", 0, ""},
		{"new cluster grows", 3, "a1*", "a2 b3", 0, "recruit b3"},
		{"one promotion at a time", 3, "a1* b2", "a4 c5", 1, ""},
		{"failed voter is replaced first", 3, "a1* b2 c3!", "a4 c5", 0, "recruit c5"},
		{"failed voter is removed after its replacement", 3, "a1* b2 c3! c5", "a4", 0, "remove c3"},
		{"failed voter without a candidate stays", 3, "a1* b2 c3!", "", 0, ""},
		{"displaced voter is removed", 3, "a1* b2 c3?", "", 0, "remove c3"},
		{"leaving voter is replaced first", 3, "a1* b2 c3_", "b4", 0, "recruit b4"},
		{"leaving voter is removed after its replacement", 3, "a1* b2 c3_ b4", "", 0, "remove c3"},
		{"leaving voter without a candidate is removed late", 3, "a1* b2 c3-%", "", 0, "remove c3"},
		{"leaving voter serves while its successor copies", 1, "a1*-% b2<", "", 0, ""},
		{"a deadline ends the wait for the copy", 1, "a1*-^ b2<", "", 0, "remove a1"},
		{"one complete voter is enough", 3, "a1* b2< c3_ b4<", "", 0, "remove c3"},
		{"a copy does not delay the removal of a failed voter", 3, "a1*< b2< c3! c5<", "", 0, "remove c3"},
		{"wait in case the last voter stops too", 3, "a1* b2- c3-", "", 0, ""},
		{"each leaving voter has its own delay", 3, "a1* b2-% c3-", "", 0, "remove b2"},
		{"a deadline shortens the delay", 3, "a1* b2 c3-^", "", 0, "remove c3"},
		{"a late candidate is still recruited", 3, "a1* b2 c3-%", "d4", 0, "recruit d4"},
		{"failed voter stays during the delay", 3, "a1* b2- c3!", "", 0, ""},
		{"all stop after the delay", 3, "a1*-% b2-% c3-", "", 0, ""},
		{"wait in case all voters stop", 3, "a1* b2 c3_", "", 0, ""},
		{"all stop", 3, "a1*- b2- c3-", "", 0, ""},
		{"failed voter is removed before the leaving one", 3, "a1* b2-% c3!", "", 0, "remove c3"},
		{"failed voter stays if no voter serves", 3, "a1*-% b2-% c3!", "", 0, ""},
		{"the leader leaves last", 3, "a1*-% b2-% c3", "", 0, "remove b2"},
		{"the leader leaves", 3, "a1*-% c3", "", 0, "remove a1"},
		{"a crashed voter is not a successor", 3, "a1*-% b2-% c3~", "", 0, ""},
		{"no removal just after a crash", 3, "a1* b2- c3~ d4", "", 0, ""},
		{"wait for a slow successor", 3, "a1* b2-% c3", "", 1, ""},
		{"shrink before the deadline", 3, "a1* b2-^ c3", "", 1, "remove b2"},
		{"shrink by the crashed voter first", 3, "a1* b2-^ c3!", "", 1, "remove c3"},
		{"a deadline does not override the quorum", 3, "a1* b2-^ c3~", "", 1, ""},
		{"shrink to the voter that can wait", 3, "a1*- b2-^", "", 1, "remove b2"},
		{"no voter can wait", 3, "a1*-^ b2-^", "", 1, ""},
		{"the surplus voter is the one that is down", 3, "a1* a2 b3~ c4", "", 0, "remove b3"},
		{"surplus voter is removed", 3, "a1* a2 b3 c4", "", 0, "remove a2"},
		{"zone without a voter gets one", 3, "a1* a2 b3", "c4+", 0, "recruit c4"},
		{"a zone has two more than another", 3, "a1* a2 a3", "b4+", 0, "recruit b4"},
		{"unsettled candidate is not used for balancing", 3, "a1* a2 a3", "b4", 0, ""},
		{"zones are not known yet", 3, "x1* x2 x3", "b4+", 0, ""},
		{"voter count is reduced", 3, "a1* b2 c3 d4 e5", "", 0, "remove e5"},
	} {
		got := ""
		switch s := Next(view(c.want, c.voters, c.candidates, c.joining)); {
		case s.Recruit != "":
			got = "recruit " + s.Recruit
		case s.Remove != "":
			got = "remove " + s.Remove
		}
		if got != c.step {
			t.Errorf("%s: Next = %q, want %q", c.desc, got, c.step)
		}
	}
	for voters, stays := range map[string]bool{
		"": false, "a1*": false, "a1*_": true, "a1*- b2-": true, "a1*- b2_": false,
		"a1*- b2":  false,
		"a1*- b2!": true,
	} {
		if got := Stays(view(3, voters, "", 0)); got != stays {
			t.Errorf("Stays(%s) = %v, want %v", voters, got, stays)
		}
		if Stays(view(3, voters, "a9", 0)) {
			t.Errorf("Stays(%s) with a candidate = true, want false", voters)
		}
	}
}

// From any state, Next reaches a fixed point with the wanted number of voters, or as many as are
// available. No zone has two more voters than a zone with a candidate.
func TestVoterChangesConverge(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 1))
		v := &View{Want: 3 + 2*r.IntN(2)}
		for i := range 1 + r.IntN(6) {
			v.Voters = append(v.Voters, Voter{
				Name: fmt.Sprint("v", i), Zone: string('a' + rune(r.IntN(3))), Leads: i == 0,
				Gone: i > 0 && r.IntN(4) == 0, Leaves: r.IntN(5) == 0, Late: true,
				Waited:    time.Duration(r.IntN(16)) * time.Second,
				Remaining: time.Duration(r.IntN(20)) * time.Second,
			})
		}
		for i := range r.IntN(6) {
			v.Candidates = append(v.Candidates, Candidate{
				Name: fmt.Sprint("c", i), Zone: string('a' + rune(r.IntN(3))), Settled: true,
			})
		}
		steps := 0
		for s := Next(v); s != (Step{}); s = Next(v) {
			if steps++; steps > 40 {
				t.Fatalf("seed %d: no fixed point after 40 steps: %+v", seed, v)
			}
			if s.Recruit != "" {
				i := slices.IndexFunc(v.Candidates, func(c Candidate) bool { return c.Name == s.Recruit })
				v.Voters = append(v.Voters, Voter{Name: s.Recruit, Zone: v.Candidates[i].Zone})
				v.Candidates = slices.Delete(v.Candidates, i, i+1)
				continue
			}
			i := slices.IndexFunc(v.Voters, func(x Voter) bool { return x.Name == s.Remove })
			if x := v.Voters[i]; !x.Gone && !x.Leaves {
				v.Candidates = append(v.Candidates,
					Candidate{Name: x.Name, Zone: x.Zone, Settled: true})
			}
			v.Voters = slices.Delete(v.Voters, i, i+1)
		}
		serving, zones := 0, make(map[string]int)
		for _, x := range v.Voters {
			if !x.Gone && !x.Leaves {
				serving++
				zones[x.Zone]++
			}
		}
		if serving > v.Want || serving < v.Want && len(v.Candidates) > 0 {
			t.Errorf("seed %d: %d healthy voters, want as close to Want as the candidates allow: %+v",
				seed, serving, v)
		}
		for _, c := range v.Candidates {
			if zones[c.Zone]+1 < maxPerZone(zones) {
				t.Errorf("seed %d: zone %s has a candidate and too few voters, want balanced zones: %+v",
					seed, c.Zone, v)
			}
		}
	}
}

func TestVoterWithoutSuccessorIsRemovedInTimeForItsExit(t *testing.T) {
	const step = 100 * time.Millisecond
	for _, c := range []struct {
		total   time.Duration
		joining int // a successor is catching up, so only the deadline counts
		want    time.Duration
	}{
		{4 * time.Second, 0, 2500*time.Millisecond + step},
		{8 * time.Second, 0, 6*time.Second + step},
		{13 * time.Second, 0, 8 * time.Second},
		{time.Minute, 0, 8 * time.Second},
		{12 * time.Second, 1, 8*time.Second + step},
		{time.Minute, 1, 55*time.Second + step},
	} {
		v := view(3, "a1* b2 c3-", "", c.joining)
		x := &v.Voters[2]
		for x.Remaining = c.total; x.Remaining > 0 && Next(v).Remove != x.Name; x.Remaining -= step {
			x.Waited += step
		}
		if x.Waited != c.want {
			t.Errorf("a voter that can wait %v, with %d successors, is removed after %v, want %v",
				c.total, c.joining, x.Waited, c.want)
		}
	}
}

func TestDeploymentWaitsForQuorumAndPossibleReplacements(t *testing.T) {
	for _, c := range []struct {
		desc               string
		voters, candidates string
		joining            int
		waits              bool
	}{
		{"steady state", "a1* b2 c3", "a4", 0, false},
		{"no quorum", "a1* b2~ c3~", "", 0, true},
		{"half of the voters are down", "a1* b2~", "", 0, true},
		{"a crashed voter can be replaced", "a1* b2 c3~", "c4", 0, true},
		{"a crashed voter cannot be replaced", "a1* b2 c3~", "", 0, false},
		{"a voter is stopping", "a1* b2 c3_", "c4", 0, true},
		{"a voter is copying", "a1* b2 c3<", "", 0, true},
		{"a voter has crashed while copying", "a1* b2 c3~<", "", 0, false},
		{"a voter is joining", "a1* b2", "", 1, true},
		{"a voter is about to be recruited", "a1* b2", "c3", 0, true},
	} {
		if got := Unsettled(view(3, c.voters, c.candidates, c.joining)); (got != "") != c.waits {
			t.Errorf("%s: Unsettled = %q, want a reason: %v", c.desc, got, c.waits)
		}
	}
}
