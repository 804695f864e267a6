package fleet

import (
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func lineageOf(ancestors ...string) datadir.Lineage { return datadir.Lineage{Ancestors: ancestors} }

func TestInstanceAdoptsOnlyItsOwnClusterOrSuccessorOfLostOne(t *testing.T) {
	known, reported := []string{"known:1"}, []string{"reported:1"}
	own, voter := State{Cluster: "own", Members: known}, State{Cluster: "own", Votes: true}
	recovered := State{Lineage: lineageOf("old"), Votes: true}
	successor := Status{Cluster: "new", Lineage: lineageOf("own")}
	for _, c := range []struct {
		desc       string
		state      State
		leaderless time.Duration
		peer       Status
		want       State
	}{
		{"a new instance", State{}, 0, Status{Cluster: "own"}, State{Cluster: "own", Members: reported}},
		{"a peer without a cluster", State{}, 0, Status{}, State{}},
		{"a voter's addresses", own, 0, Status{Cluster: "own", Votes: true},
			State{Cluster: "own", Members: reported}},
		{"a non-voter's addresses", own, 0, Status{Cluster: "own"}, own},
		{"the cluster's lineage", own, 0, Status{Cluster: "own", Lineage: lineageOf("old")},
			State{Cluster: "own", Members: known, Lineage: lineageOf("old")}},
		{"an unrelated cluster", own, time.Hour,
			Status{Cluster: "other", Votes: true, Lineage: lineageOf("old")}, own},
		{"a recovered voter meets its previous cluster", recovered, 0, Status{Cluster: "old"}, recovered},
		{"a successor of a working cluster", own, 0, successor, own},
		{"a successor during an election", own, successionDelay - 1, successor, own},
		{"a successor of a lost cluster", own, successionDelay, successor,
			State{Cluster: "new", Members: reported, Lineage: lineageOf("own")}},
		{"a voter meets a successor", voter, time.Hour, successor, voter},
	} {
		t.Run(c.desc, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				i := idleInstance(t)
				updateState(t, i.dir, func(s *State) { *s = c.state })
				if c.leaderless > 0 {
					i.peers.recordReply(&Status{})
					time.Sleep(c.leaderless)
					i.peers.recordReply(&Status{})
				}
				c.peer.Members = reported
				i.peers.observe(&c.peer)
				if got := i.dir.State(); !reflect.DeepEqual(got, c.want) {
					t.Errorf("state = %+v, want %+v", got, c.want)
				}
			})
		})
	}
}

func TestRecruitedInstanceRecordsVoteBeforeItStartsOneMember(t *testing.T) {
	for desc, c := range map[string]struct {
		cluster  string
		prepare  func(*Instance)
		accepted bool
	}{
		"its own cluster": {"own", func(*Instance) {}, true},
		"another cluster": {"other", func(*Instance) {}, false},
		"stopped":         {"own", (*Instance).Stop, false},
		"stopping":        {"own", func(i *Instance) { i.BeginHandover(t.Context()) }, false},
		"unwritable":      {"own", func(i *Instance) { i.dir.path += "/missing" }, false},
	} {
		i := idleInstance(t)
		c.prepare(i)
		for range 2 { // the leader repeats a request whose response is lost
			_, err := i.handleRecruit(t.Context(), nil, []byte(`{"cluster": "`+c.cluster+`"}`))
			if (err == nil) != c.accepted {
				t.Errorf("%s: handleRecruit = %v, want accepted: %v", desc, err, c.accepted)
			}
			if votes, starts := i.dir.State().Votes, len(i.assignments) == 1; votes != c.accepted ||
				starts != c.accepted {
				t.Fatalf("%s: Votes = %v, starts a member = %v; want %v", desc, votes, starts, c.accepted)
			}
		}
	}
}
