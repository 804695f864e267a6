package strong

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// A follower that has applied a termination before the leader does not record the heartbeat. If its
// response completed a renewal, a later leader could expire the session during that lease.
func TestFollowerThatAppliedTerminationFirstPreventsRenewal(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		const ended, other = tiers.SessionID(5), tiers.SessionID(6)
		host := c.others(leader)[0]
		fromLeader := leader.tier.heartbeats.acknowledge(nil, time.Now())
		e := c.scriptPeers(host, func(peer *member, _ byte) ([]byte, error) {
			if peer != leader {
				return nil, errPeerDown
			}
			return wire.Marshal(&fromLeader)
		})
		e.detector.monitored, e.detector.latestLeader = e.epoch(), leader.name
		h := newHeartbeats(e, host.tier.self, host.tier.tree)
		h.times.markTerminating(ended)
		sent := time.Now()
		h.replicate(t.Context(), map[tiers.SessionID]time.Time{ended: sent, other: sent})
		if got := h.times.lastRenewed(ended); !got.IsZero() {
			t.Errorf("lastRenewed of the terminating session = %v, want no renewal", got)
		}
		if got := h.times.lastRenewed(other); !got.Equal(sent) {
			t.Errorf("lastRenewed of another session in the batch = %v, want %v", got, sent)
		}
	})
}

func TestTerminatingSessionExpiresDespiteHeartbeats(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		const id, timeout = tiers.SessionID(5), 4 * time.Second
		host := c.others(leader)[0]
		host.hostSession(t, id, timeout)
		host.do(t, id, tiers.Op{
			Kind: tiers.OpCreate, Path: "/lock", Mode: tiers.Ephemeral, ACL: tiers.OpenACL,
		})
		host.tier.Touch(id)
		time.Sleep(time.Second)
		remaining, err := host.tier.TerminateSession(t.Context(), id)
		if err != nil || remaining <= 0 || remaining > timeout-time.Second/2 {
			t.Fatalf("TerminateSession = %v, %v; want about %v", remaining, err, timeout-time.Second)
		}
		start, leaseEnd := time.Now(), host.tier.Renewed(id).Add(timeout)
		for ; ; time.Sleep(20 * time.Millisecond) {
			host.tier.Touch(id)
			if _, state := leader.tier.Lookup(id); state == SessionEnded {
				break
			}
			if host.tier.Renewed(id).After(start) || time.Since(start) > timeout {
				t.Fatalf("the session is alive after %v, renewed at %v", time.Since(start), host.tier.Renewed(id))
			}
		}
		if early := time.Until(leaseEnd); early > 0 {
			t.Errorf("the session expired %v before the end of its lease", early)
		}
	})
}
