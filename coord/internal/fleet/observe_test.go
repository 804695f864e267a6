package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// Each case changes the reports of the voters a (the leader), b and c and of the spare instance d.
// It then lets time pass, and checks the leader's decision.
func TestAutopilotDecidesFromReports(t *testing.T) {
	const replaceAfter, level = time.Minute, 4
	type reports = map[string]*record
	stop := func(rs reports, names ...string) {
		for _, name := range names {
			r := rs[name]
			r.Leaves, r.leavingSince, r.deadline = true, time.Now(), time.Now().Add(time.Hour)
			r.began = time.Now()
		}
	}
	fill := func(rs reports, names ...string) {
		for _, name := range names {
			rs[name].Problem, rs[name].problemSince = "disk: full", time.Now()
		}
	}
	for _, c := range []struct {
		desc   string
		down   string // the instances that respond to no probe and send no status
		change func(reports)
		wait   time.Duration
		want   string
	}{
		{"steady state", "", nil, replaceAfter, ""},
		{"a voter is briefly down", "c", nil, replaceAfter - time.Second, ""},
		{"a voter stays down", "c", nil, replaceAfter, "recruit d"},
		{"a silent spare is not recruited", "cd", nil, replaceAfter, ""},
		{"a voter's disk is briefly full", "", func(rs reports) { fill(rs, "c") }, time.Second, ""},
		{"a voter's disk stays full", "", func(rs reports) { fill(rs, "c") }, replaceAfter, "recruit d"},
		{"a spare's disk is full", "c", func(rs reports) { fill(rs, "d") }, replaceAfter, ""},
		{"all disks are full", "", func(rs reports) { fill(rs, "a", "b", "c", "d") }, replaceAfter, ""},
		{"a spare lacks the feature level", "c", func(rs reports) { rs["d"].Newest-- }, replaceAfter, ""},
		{"a voter's address is reused", "c",
			func(rs reports) { rs["d"].Address = "c:1" }, 0, "remove c"},
		{"a new voter's report predates its member", "",
			func(rs reports) { rs["c"].Votes = false }, 0, ""},
		{"a voter runs no member", "",
			func(rs reports) { rs["c"].Votes = false }, replaceAfter, "remove c"},
		{"a voter stops", "", func(rs reports) { stop(rs, "c") }, 0, "recruit d"},
		{"a successor is starting", "",
			func(rs reports) { stop(rs, "c"); rs["d"].recruited = time.Now() }, time.Second, ""},
		{"a voter stops without a successor", "",
			func(rs reports) { stop(rs, "c", "d") }, shrinkDelay, "remove c"},
		{"a stopping voter waits for the others", "",
			func(rs reports) { stop(rs, "c", "d") }, shrinkDelay - time.Millisecond, ""},
		{"a crashed voter is replaced sooner during a handover", "c",
			func(rs reports) { stop(rs, "b"); rs["d"].recruited = time.Now().Add(-successorGrace) },
			defaultReplaceAfter, "recruit d"},
		{"a crashed voter is removed before a stopping one", "c",
			func(rs reports) { stop(rs, "b", "d") }, shrinkDelay, "remove c"},
		{"a stopping instance has started a member", "",
			func(rs reports) { stop(rs, "d"); rs["d"].Votes = true }, 0, "evict d"},
		{"all instances stop", "",
			func(rs reports) { stop(rs, "a", "b", "c", "d") }, shutdownWindow, "halt"},
		{"an unreachable instance may outlive the voters", "d",
			func(rs reports) { stop(rs, "a", "b", "c") }, replaceAfter, ""},
		{"an unreachable instance is reported as missing", "d",
			func(rs reports) { stop(rs, "a", "b", "c") }, replaceAfter + time.Second, "halt d"},
	} {
		t.Run(c.desc, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				ap := &autopilot{
					instance: &Instance{name: "a", cfg: Config{Voters: 3, ReplaceAfter: replaceAfter}},
					reports:  make(reports),
				}
				var seats []membership.Seat
				reachable, gossip := make(map[string]bool), make(map[string]string)
				for name := range strings.FieldsSeq("a b c d") {
					s := Status{Name: name, Address: name + ":1", Votes: name != "d", Newest: level}
					ap.reports[name] = &record{Status: s, first: time.Now(), last: time.Now()}
					if s.Votes {
						seats = append(seats, membership.Seat{Name: name, Addr: s.Address, Votes: true})
					}
					if !strings.Contains(c.down, name) {
						reachable[name], gossip[name] = true, membership.StateAlive
					}
				}
				if c.change != nil {
					c.change(ap.reports)
				}
				ap.classify(seats, reachable, gossip, level)
				time.Sleep(c.wait)
				for name := range reachable {
					ap.reports[name].last = time.Now()
				}
				if got := decisionOf(ap.classify(seats, reachable, gossip, level)); got != c.want {
					t.Errorf("decision = %q, want %q", got, c.want)
				}
			})
		})
	}
}

// decisionOf formats the action that an observation calls for.
func decisionOf(o *observation) string {
	switch step := Next(&o.View); {
	case o.stray != "":
		return "evict " + o.stray
	case step.Recruit != "":
		return "recruit " + step.Recruit
	case step.Remove != "":
		return "remove " + step.Remove
	case Stays(&o.View):
		return strings.Join(slices.Concat([]string{"halt"}, o.missing), " ")
	}
	return ""
}

func TestLeadershipTransferPrefersVotersThatAreNotStopping(t *testing.T) {
	for voters, want := range map[string]string{ // see view
		"a1*- b2 c3":    "b2 c3",
		"a1*- b2- c3":   "c3",
		"a1*- b2~ c3":   "c3",
		"a1*- b2-^ c3-": "c3",
		"a1*- b2~ c3!":  "",
	} {
		if got := strings.Join(Successors(view(3, voters, "", 0)), " "); got != want {
			t.Errorf("Successors(%s) = %q, want %q", voters, got, want)
		}
	}
}
