package agentclient

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestClientDiscoversMembersThroughOneWithoutQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.alone.Store(0b011)
		if got := h.clientOf(h.addrs[:1]).Member(); got != "m3" {
			t.Errorf("Member() = %q, want m3, the only member with a quorum", got)
		}
	})
}

func TestClientFailsOverOnceAnotherMemberHasQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		h.alone.Store(0b11)
		c := h.clientOf(h.addrs[:1])
		<-time.After(time.Minute)
		if got, n := c.Member(), c.Stats().Reconnects; got != "m1" || n != 0 {
			t.Fatalf("without any quorum: member %q after %d reconnects, want m1 after 0", got, n)
		}
		h.alone.Store(0b01)
		<-time.After(2 * quorumProbeInterval)
		if got := c.Member(); got != "m2" {
			t.Errorf("Member() = %q, want m2, which has regained its quorum", got)
		}
	})
}

func TestClientCountsEachQuarantineOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		expect := func(when string, want uint32) {
			t.Helper()
			<-time.After(5 * time.Second)
			if got := c.Quarantines(); got != want {
				t.Errorf("Quarantines() %s = %d, want %d", when, got, want)
			}
		}
		h.quarantined.Store(new("m3"))
		expect("after a quarantine", 1)
		h.kill(0)
		h.start(0)
		expect("after reconnecting", 1)
		h.quarantined.Store(nil)
		expect("after the repair", 1)
		h.kill(0)
		h.quarantined.Store(new("m3"))
		h.start(0)
		expect("after a quarantine that began while disconnected", 2)
	})
}
