package eventual

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// A joining member is complete only once it has fetched the existing records. A member without
// reachable peers is complete within discoveryTimeout.
func TestCompleteWaitsForInitialSync(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a := c.members[0]
		const records = 3000
		a.do(t, 0, create("/services/api", tiers.Persistent))
		for i := range records {
			a.do(t, 0, create(fmt.Sprintf("/services/api/%d", i), tiers.Persistent))
		}
		c.net.SetDelay(50*time.Millisecond, 100*time.Millisecond)
		joiner := &member{name: "m3", ip: "10.0.0.3"}
		c.members = append(c.members, joiner)
		c.start(joiner)
		if joiner.tier.Complete() {
			t.Error("Complete() = true before contacting a peer, want false")
		}
		c.until("the new member is complete", joiner.tier.Complete)
		v, err := joiner.tier.Read(t.Context(), tiers.Query{Path: "/services/api"})
		if err != nil || v.Stat.NumChildren != records {
			t.Errorf("NumChildren = %d, want %d (error: %v)", v.Stat.NumChildren, records, err)
		}
		for _, m := range c.members {
			c.stop(m)
		}
		begun := time.Now()
		c.start(a)
		c.until("the only running member is complete", a.tier.Complete)
		if took := time.Since(begun); took > discoveryTimeout {
			t.Errorf("became complete after %v, want at most %v", took, discoveryTimeout)
		}
	})
}

// A joining member fetches all records from a peer that then leaves. The only other peer has
// exited, but gossip still lists it as alive, as after a scale-down.
func TestInitialSyncCompletesEvenIfSourceMemberLeaves(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, func(cfg *Config) { cfg.ProbeInterval = time.Hour })
		c.stop(c.members[1])
		source, joiner := c.members[0], &member{name: "m3", ip: "10.0.0.3"}
		source.do(t, 0, create("/services/api", tiers.Persistent))
		c.members = append(c.members, joiner)
		c.start(joiner)
		c.until("m3 has the record", func() bool { return joiner.has(t, "/services/api") })
		<-time.After(time.Second)
		if err := source.tier.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.stop(source)
		<-time.After(completeAfter)
		if alive := joiner.tier.gossip.reachable(); len(alive) != 1 || alive[0].Name != "m2" {
			t.Fatalf("gossip lists %v as alive, want only m2", alive)
		}
		if !joiner.tier.Complete() {
			t.Error("m3 is incomplete although it has fetched the records of m1")
		}
	})
}

// The joining member cannot reach m2, whose writes m1 relays in several pages per sync. Those pages
// do not belong to the initial sync, so they must not prolong it.
func TestRelayedWritesDoNotProlongInitialSync(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		relay, writer, joiner := c.members[0], c.members[1], &member{name: "m3", ip: "10.0.0.3"}
		paths := []string{"/services/a", "/services/b", "/services/c"}
		for _, path := range paths {
			writer.do(t, 0, create(path, tiers.Persistent))
		}
		c.net.Bridge(relay.ip, []string{writer.ip}, []string{joiner.ip})
		c.members = append(c.members, joiner)
		c.start(joiner)

		for began := time.Now(); !joiner.tier.Synced(); <-time.After(time.Second) {
			if waited := time.Since(began); waited > 4*completeAfter {
				t.Fatalf("Synced() = false after %v, want true", waited)
			}
			for _, path := range paths {
				writer.do(t, 0, set(path, strings.Repeat("x", firstResponseBytes)))
			}
		}
	})
}
