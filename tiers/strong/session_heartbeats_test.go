package strong

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A member's own snapshot holds the last committed configuration, which may not be its latest, so
// it must not affect session timing. An installed snapshot must, because the voters may have
// changed.
func TestOnlyInstalledSnapshotsUpdateSessionVoters(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
			s := m.currentTier().heartbeats.times
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.voterSet, s.since
		}

		// Simulate a configuration entry that is not committed yet.
		m.currentTier().heartbeats.times.configured(
			1, raft.Configuration{Servers: []raft.Server{{ID: "m1"}, {ID: "m2"}}},
		)
		_, before := known()
		<-time.After(time.Second)
		leader.write(t, "/x")
		<-time.After(time.Second)
		if err := m.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if _, since := known(); since != before {
			t.Errorf("time of the last voter change = %v after a local snapshot, want %v",
				since, before)
		}

		last, err := m.currentTier().raftLog.LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		var rest []string
		for _, x := range c.members {
			if x != m {
				rest = append(rest, x.ip)
			}
		}
		c.net.Partition([]string{m.ip}, rest)
		for i := range 200 { // more entries than can be in flight to m
			leader.write(t, fmt.Sprint("/a", i))
		}
		if err := leader.currentTier().Demote(others[1].name); err != nil {
			t.Fatal(err)
		}
		for i := range 20 { // more than TrailingLogs
			leader.write(t, fmt.Sprint("/b", i))
		}
		if err := leader.currentTier().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.net.Heal()
		until(
			t, "the follower catches up", time.Minute,
			func() bool { return m.currentTier().applied.load() == leader.currentTier().applied.load() },
		)
		<-time.After(time.Second)
		// FirstIndex is 0 if the log is empty.
		if first, err := m.currentTier().raftLog.FirstIndex(); err != nil || first != 0 &&
			first <= last {
			t.Errorf("FirstIndex() = %d, %v; want 0 or above %d after a snapshot installation",
				first, err, last)
		}
		if e, _ := known(); e != voterSetHash(votersOf(leader.currentTier().configuration())) {
			t.Errorf("voter set hash = %x after a snapshot installation, want the leader's", e)
		}
	})
}
