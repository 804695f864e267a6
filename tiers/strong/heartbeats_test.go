package strong

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The snapshots that a member takes of its own have the last configuration that was committed,
// perhaps not the last one that it has heard of: they change nothing for sessions. Those that are
// installed do: the voters may be others by then.
func TestSnapshotsAndVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFaultCluster(t, 1, 5, snapshotOften)
		defer c.stop()
		if err := c.form(t.Context()); err != nil {
			t.Fatal(err)
		}
		leader := c.member(c.Leader())
		var others []*faultMember
		for _, m := range c.members {
			if m != leader {
				others = append(others, m)
			}
		}
		m := others[0]
		known := func() (uint64, time.Time) {
			s := m.now().heartbeats.times
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.voterSet, s.since
		}

		// As of an entry that is not committed yet.
		m.now().heartbeats.times.configured(
			raft.Configuration{Servers: []raft.Server{{ID: "m1"}, {ID: "m2"}}},
		)
		_, before := known()
		<-time.After(time.Second)
		leader.write(t, "/x")
		<-time.After(time.Second)
		if err := m.now().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if _, since := known(); since != before {
			t.Error("a snapshot of its own counts as a change of the voters")
		}

		last, err := m.now().raftLog.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		var rest []string
		for _, x := range c.members {
			if x != m {
				rest = append(rest, x.host)
			}
		}
		c.net.Partition([]string{m.host}, rest)
		for i := range 200 { // more than what is on its way to it by then
			leader.write(t, fmt.Sprint("/a", i))
		}
		if err := leader.now().Demote(others[1].name); err != nil {
			t.Fatal(err)
		}
		for i := range 20 { // more than what its log keeps behind a snapshot
			leader.write(t, fmt.Sprint("/b", i))
		}
		if err := leader.now().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.net.Heal()
		until(
			t, "it has caught up", time.Minute,
			func() bool { return m.now().applied.load() == leader.now().applied.load() },
		)
		<-time.After(time.Second)
		// 0: it has no entry yet.
		if first, err := m.now().raftLog.FirstIndex(); err != nil || first != 0 && first <= last {
			t.Errorf("its log begins at %d, %v: no snapshot was installed", first, err)
		}
		if e, _ := known(); e != voterSetHash(votersOf(leader.now().configuration())) {
			t.Error("the voters of an installed snapshot are not known")
		}
	})
}
