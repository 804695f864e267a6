package eventual

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

// delayPages delays each large write of a new connection.
func (c *cluster) delayPages(delay time.Duration) {
	c.net.SetTaps(func(string, string) simnet.Tap {
		return func(data []byte, _ bool) time.Duration {
			if len(data) > 8<<10 {
				return delay
			}
			return 0
		}
	})
}

// createLarge creates znodes with 256 KiB of incompressible data each.
func (m *member) createLarge(t *testing.T, prefix string, n int) {
	t.Helper()
	random := rand.NewChaCha8([32]byte{})
	for i := range n {
		op := create(fmt.Sprint(prefix, i), tiers.Persistent)
		op.Data = make([]byte, 256<<10)
		_, _ = random.Read(op.Data)
		m.do(t, 0, op)
	}
}

// addJoiner starts another member.
func (c *cluster) addJoiner() *member {
	n := len(c.members) + 1
	m := &member{name: fmt.Sprint("m", n), ip: fmt.Sprint("10.0.0.", n)}
	c.members = append(c.members, m)
	c.start(m)
	return m
}

// isDelivered polls d for the given time.
func isDelivered(t *testing.T, d *Delivery, to *member, timeout time.Duration) bool {
	for end := time.Now().Add(timeout); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		delivered := d.Await(ctx, to.name)
		cancel()
		if delivered {
			return true
		}
	}
	return false
}

func TestDeliveryIncludesRecordsOfOtherMembers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		holder, writer := c.members[0], c.members[1]
		writer.createLarge(t, "/services/", 16)
		c.until("m1 has the znodes", func() bool { return holder.has(t, "/services/15") })
		c.stop(writer)
		c.delayPages(time.Second)
		d := holder.tier.NewDelivery()
		defer d.Close()

		joiner := c.addJoiner()
		if !isDelivered(t, d, joiner, time.Minute) {
			t.Fatal("Await = false for a minute, want true")
		}
		if !joiner.has(t, "/services/15") {
			t.Error("Await = true before the new member had the last znode")
		}
	})
}

// No version vector covers a record whose predecessor was lost with its origin.
func TestDeliveryIncludesRecordAfterGap(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		c.peerOf(a, b)
		c.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
		clock := millisToClock(time.Now().UnixMilli())
		a.tier.replicator.mergeAndLearn([]*crdt.Record{{
			Path: "/services/late", Origin: remoteOrigin, Seq: 2, Whole: true, Clock: clock,
			Created: clock, Changed: clock, ACL: tiers.OpenACL,
		}}, nil)
		d := a.tier.NewDelivery()
		defer d.Close()

		if !isDelivered(t, d, b, time.Second) {
			t.Fatal("Await = false for a second, want true")
		}
		if !b.has(t, "/services/late") {
			t.Error("Await = true before the peer had the znode")
		}
	})
}

func TestDeliveryEndsEvenIfWritesOutpacePeer(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		a := c.members[0]
		a.createLarge(t, "/services/", 8)
		c.delayPages(2 * time.Second)
		d := a.tier.NewDelivery()
		defer d.Close()
		ctx, cancel := context.WithCancel(t.Context())
		var writes sync.WaitGroup
		defer writes.Wait()
		defer cancel()
		writes.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				a.createLarge(t, fmt.Sprint("/services/later-", i, "-"), 4)
				time.Sleep(time.Second)
			}
		})

		joiner := c.addJoiner()
		if !isDelivered(t, d, joiner, 15*time.Second) {
			t.Fatal("Await = false for 15s, want true")
		}
		if !joiner.has(t, "/services/7") {
			t.Error("Await = true before the new member had the last earlier znode")
		}
	})
}

func TestDeliveryForgetsMemberThatRestartsEmpty(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		a.createLarge(t, "/services/", 16)
		d := a.tier.NewDelivery()
		defer d.Close()
		if !isDelivered(t, d, b, 5*time.Second) {
			t.Fatal("Await = false for 5s, want true")
		}

		c.stop(b)
		c.delayPages(5 * time.Second)
		c.start(b)
		time.Sleep(2 * time.Second)
		if isDelivered(t, d, b, time.Second) {
			t.Error("Await = true for a member that has restarted without the records")
		}
	})
}

// Two empty members sync with each other. Their source stops once the faster one has its records.
func TestInitialSyncIncludesRecordsThatStoppedMemberHandedOver(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		source := c.members[0]
		source.createLarge(t, "/services/", 40)
		c.net.SetTaps(func(dialer, _ string) simnet.Tap {
			return func(data []byte, _ bool) time.Duration {
				switch {
				case len(data) < 8<<10:
					return 0
				case dialer == "10.0.0.3":
					return 3 * time.Second
				}
				return 200 * time.Millisecond
			}
		})
		fast, slow := c.addJoiner(), c.addJoiner()
		c.until("m2 has synced", fast.tier.Synced)
		if err := source.tier.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.stop(source)

		for end := time.Now().Add(2 * time.Minute); !slow.tier.Synced(); {
			if time.Now().After(end) {
				t.Fatal("Synced = false for two minutes, want true")
			}
			time.Sleep(100 * time.Millisecond)
		}
		if !slow.has(t, "/services/39") {
			t.Error("Synced = true before the member had the last znode")
		}
	})
}

// A new member has only records that its source has too, but the next page would show that late.
func TestDeliveryDoesNotWaitForOwnDownload(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		source := c.members[0]
		source.createLarge(t, "/services/", 32)
		c.delayPages(3 * time.Second)
		joiner := c.addJoiner()
		c.until("m2 has a znode", func() bool { return joiner.has(t, "/services/0") })
		// A push, or a page from another member, can be ahead of the pages from the source.
		v := source.tier.view
		v.mu.RLock()
		ahead := v.records.Of("/services/30", 0)
		v.mu.RUnlock()
		joiner.tier.replicator.mergeAndLearn([]*crdt.Record{ahead}, nil)

		d := joiner.tier.NewDelivery()
		defer d.Close()
		if !isDelivered(t, d, source, time.Second) {
			t.Error("Await = false for a second, want true")
		}
		if joiner.has(t, "/services/31") {
			t.Error("the download ended before the confirmation, so the test shows nothing")
		}
	})
}

// No push can deliver a deletion whose tombstone is gone. The peer must first reconcile.
func TestDeliveryWaitsUntilPeerHasReconciled(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const path = "/services/deleted"
		c := newCluster(t, 2)
		a, b := c.members[0], c.members[1]
		a.createLarge(t, "/services/large", 3)
		a.do(t, 0, create(path, tiers.Persistent))
		c.awaitEverywhere(path, true)
		c.net.Partition([]string{a.ip}, []string{b.ip})
		<-time.After(time.Minute)
		a.do(t, 0, remove(path))
		a.dropAllTombstones()

		d := a.tier.NewDelivery()
		defer d.Close()
		c.delayPages(2 * time.Second)
		c.net.Heal()
		c.until("the delivery is confirmed", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			return d.Await(ctx, b.name)
		})
		if b.has(t, path) {
			t.Errorf("%s lists %s after the delivery, want it deleted", b.name, path)
		}
	})
}

// During a partition, m1 updates an ephemeral znode, and m2 takes over its session. m2 then fetches
// the update before m1 has the record that supersedes it.
func TestDeliveryIncludesRepairOfSupersededUpdate(t *testing.T) {
	for name, missed := range map[string]int{"one page": 0, "several pages": 8} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const path = "/services/x"
				c := newCluster(t, 2)
				a, b := c.members[0], c.members[1]
				a.do(t, ownerSession, open(time.Hour))
				a.do(t, ownerSession, create(path, tiers.Ephemeral))
				c.awaitEverywhere(path, true)
				c.until("m1 has synced", a.tier.Synced)
				c.net.Partition([]string{a.ip}, []string{b.ip})
				<-time.After(time.Minute)
				a.do(t, ownerSession, set(path, "updated"))
				<-time.After(time.Second)
				b.createLarge(t, "/services/large", missed)
				b.do(t, ownerSession, open(time.Hour))
				update := a.record(path)
				b.tier.replicator.mergeAndLearn([]*crdt.Record{&update}, nil)

				d := a.tier.NewDelivery()
				defer d.Close()
				c.net.SetDelay(20*time.Millisecond, 20*time.Millisecond)
				c.net.SetTaps(func(dialer, _ string) simnet.Tap {
					return func(data []byte, _ bool) time.Duration {
						if len(data) > 8<<10 {
							return time.Second
						}
						if dialer == b.ip { // m1 must not depend on the syncs of m2
							return 200 * time.Millisecond
						}
						return 0
					}
				})
				c.net.Heal()
				if !isDelivered(t, d, b, time.Minute) {
					t.Fatal("Await = false for a minute, want true")
				}
				if got := b.dataAt(t, path); got != "updated" {
					t.Errorf("%s at m2 after the delivery = %q, want the update", path, got)
				}
			})
		})
	}
}
