package eventual

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestAbsenceForcesReconciliationUntilAllMembersReportTombstones(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		absence, reportedFor time.Duration
		want                 bool
	}{
		{time.Hour, 0, false},
		{day, 0, true},
		{22 * time.Hour, 23 * time.Hour, true},
		{22 * time.Hour, 25 * time.Hour, false},
		{3 * day, 2 * day, true},
		{3 * day, 4 * day, false},
	} {
		tier := &Tier{cfg: Config{TombstoneAge: day}}
		if c.reportedFor != 0 {
			tier.reportedSince.Store(time.Now().Add(-c.reportedFor).UnixMilli())
		}
		if got := tier.mayHaveMissedUnreported(c.absence); got != c.want {
			t.Errorf("mayHaveMissedUnreported(%v) after %v of reports = %v, want %v",
				c.absence, c.reportedFor, got, c.want)
		}
	}
}

func TestStartAfterLongPartitionCountsAsAbsenceUntilAllMembersReport(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		var reports atomic.Bool
		c := newCluster(t, 2, disks, withShortAge,
			func(cfg *Config) { cfg.ReportsAllTombstones = reports.Load })
		a, b := c.members[0], c.members[1]
		for _, want := range []bool{true, false} {
			<-time.After(5 * time.Second)
			c.net.Partition([]string{a.ip}, []string{b.ip})
			b.do(t, 0, create("/services/a", tiers.Persistent))
			<-time.After(shortAge + 5*time.Second)
			b.do(t, 0, remove("/services/a"))
			c.stop(b)
			c.start(b)
			if got := b.tier.replicator.outOfContact(&peer{name: a.name}, time.Time{}); got != want {
				t.Errorf("outOfContact with reports = %v is %v, want %v", reports.Load(), got, want)
			}
			c.net.Heal()
			c.until("m2 has synced", b.tier.Synced)
			reports.Store(true)
		}
	})
}

// The peer discards another old tombstone during each fetch.
func TestSlowReconciliationEndsWhileTombstonesExpire(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/deleted"
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		p := newPeer(b.tier.replicator, b.memberInfo(a.name))
		defer p.stop()
		defer p.client.Load().Close()
		for range 3 {
			a.merge(crdt.Record{Path: path, Deleted: true})
		}
		a.dropAllTombstones()

		// The vector from before the fetch differs from the peer's, and the member lacks its
		// origin.
		first := &message{dropped: crdt.Vector{{Name: "other", Incarnation: 1}: 1}}
		for attempt, want := range []bool{false, true} {
			if err := p.reconcile(first, time.Now()); (err == nil) != want {
				t.Errorf("attempt %d: reconcile = %v, want success = %v", attempt+1, err, want)
			}
		}

		if err := p.reconcile(first, time.Now()); err == nil {
			t.Error("a later reconciliation succeeded at its first attempt, want an error")
		}
		a.merge(crdt.Record{Path: path, Deleted: true})
		a.dropAllTombstones()
		if err := p.reconcile(first, time.Now()); err == nil {
			t.Error("reconcile succeeded although the peer has dropped a new tombstone, want an error")
		}
	})
}
