package fleet

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// idleInstance returns an instance of the cluster "own" that runs no member and has no network.
func idleInstance(t *testing.T) *Instance {
	d, err := OpenDir(atomicfile.FS{}, t.TempDir(), "a")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	updateState(t, d, func(s *State) { s.Cluster = "own" })
	i := NewInstance(Config{Dir: d, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(i.Stop)
	return i
}

func updateState(t *testing.T, d *Dir, f func(*State)) {
	t.Helper()
	if err := d.Update(func(s *State) bool { f(s); return true }); err != nil {
		t.Fatal(err)
	}
}

func voterList(cluster string, second int64, names ...string) VoterList {
	list := VoterList{Cluster: cluster, Time: time.Unix(second, 0)}
	for _, name := range names {
		list.Voters = append(list.Voters, ListedVoter{name, name + ":1"})
	}
	return list
}

func TestInstanceKeepsLatestVoterListOfItsCluster(t *testing.T) {
	i := idleInstance(t)
	for _, step := range []struct {
		desc    string
		cluster string // the instance's
		list    VoterList
		again   time.Duration // set by the leader
		want    []string
	}{
		{"the first list", "own", voterList("own", 5, "a"), 0, []string{"a:1"}},
		{"an older list", "own", voterList("own", 4, "b"), 0, []string{"a:1"}},
		{"a newer list", "own", voterList("own", 6, "c"), 0, []string{"c:1"}},
		{"a leader with a slow clock", "own", voterList("own", 3, "d"), 1, []string{"d:1"}},
		{"a leader that sends no list", "own", voterList("own", 7), 1, []string{"d:1"}},
		{"another cluster's list", "own", voterList("other", 8, "e"), 1, []string{"d:1"}},
		{"a recovery", "new", VoterList{}, 0, nil},
		{"an older list of the recovered cluster", "new", voterList("new", 1, "f"), 0, []string{"f:1"}},
	} {
		updateState(t, i.dir, func(s *State) { s.Cluster = step.cluster })
		i.peers.observe(&Status{Cluster: step.cluster, Voters: step.list, Again: step.again})
		known := i.peers.knownVoters()
		if got := known.addresses(); !slices.Equal(got, step.want) {
			t.Errorf("voters after %s = %q, want %q", step.desc, got, step.want)
		}
	}
}

func TestAbsentVotersAreThoseThatDidNotRespondWithTheirData(t *testing.T) {
	responded := []Status{
		{Name: "a", Address: "a:1", Votes: true},
		{Name: "b", Address: "moved:1", Votes: true},
		{Name: "emptied", Address: "c:1"},
	}
	i := idleInstance(t)
	updateState(t, i.dir, func(s *State) { s.Members = []string{"a:1", "c:1", "d:1"} })
	want := []ListedVoter{{Address: "c:1"}, {Address: "d:1"}}
	if got := i.peers.absentVoters(responded); !slices.Equal(got, want) {
		t.Errorf("absent voters without a list = %v, want %v", got, want)
	}
	list := voterList("own", 1, "a", "b", "c")
	i.peers.learnVoters(voterList("own", 1, "a", "b", "c"), true)
	if got := i.peers.absentVoters(responded); !slices.Equal(got, list.Voters[2:]) {
		t.Errorf("absent voters = %v, want %v", got, list.Voters[2:])
	}
	if got := i.peers.knownVoters().Voters; !slices.Equal(got, list.Voters) {
		t.Errorf("known voters after the search = %v, want %v", got, list.Voters)
	}
}

// A recovery judges the age of an instance's data by this record, even after a crash.
func TestRunningInstanceRecordsTimeAndVoters(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		i := idleInstance(t)
		if got := i.dir.LastAlive(); !got.IsZero() {
			t.Errorf("LastAlive before the first run = %v, want zero", got)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go i.peers.recordAlive(ctx)
		check := func(when string, maxAge time.Duration, want VoterList) {
			t.Helper()
			synctest.Wait()
			if age := time.Since(i.dir.LastAlive()); age < 0 || age > maxAge {
				t.Errorf("age of LastAlive %s = %v, want at most %v", when, age, maxAge)
			}
			got := newExchange(i).knownVoters() // as after a restart
			if !slices.Equal(got.Voters, want.Voters) || !got.Time.Equal(want.Time) {
				t.Errorf("saved voters %s = %+v, want %+v", when, got, want)
			}
		}
		check("at the start", 0, VoterList{})
		i.peers.learnVoters(voterList("own", 1, "a"), true)
		check("after a change", 0, voterList("own", 1, "a"))
		time.Sleep(time.Minute + time.Second)
		check("after a minute", aliveInterval, voterList("own", 1, "a"))
		i.peers.learnVoters(voterList("own", 2, "a"), true)
		stop()
		check("after the stop", 0, voterList("own", 2, "a"))
	})
}
