package strong

import (
	"context"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// The timeout of silentSession is so long that only a test's own expiry can end the session.
const (
	silentSession = tiers.SessionID(5)
	silentTimeout = time.Hour
)

// newDueExpiry opens silentSession at the leader. It returns an expiry on the engine e, according
// to whose own records the session has timed out.
func newDueExpiry(t *testing.T, leader *member, e *engine) *expiry {
	t.Helper()
	leader.hostSession(t, silentSession, silentTimeout)
	x := newExpiry(e, leader.tier.tree, newSessionTimes())
	x.times.since = time.Now().Add(-2 * silentTimeout)
	x.timeoutStart = func(seen time.Time) time.Time { return seen }
	return x
}

func TestExpiryNeedsQuorumWithoutHeartbeatInLeadersTerm(t *testing.T) {
	type voter struct {
		silence time.Duration // the age of its last heartbeat, or 0 if it is down
		term    int64         // its term, relative to the leader's
	}
	down, silent, renewed := voter{}, voter{silence: silentTimeout + time.Second}, voter{silence: time.Second}
	for name, test := range map[string]struct {
		others []voter // in the order of their responses
		want   SessionState
	}{
		"1 of 2":                      {[]voter{down}, SessionLive},
		"1 of 3":                      {[]voter{down, down}, SessionLive},
		"2 of 3":                      {[]voter{down, silent}, SessionEnded},
		"1 of 3 and a heartbeat":      {[]voter{renewed, down}, SessionLive},
		"2 of 3 after a heartbeat":    {[]voter{renewed, silent}, SessionEnded},
		"3 of 3 in different terms":   {[]voter{{silent.silence, 1}, {silent.silence, -1}}, SessionLive},
		"2 of 3 within the timeout":   {[]voter{{silence: silentTimeout - time.Second}, down}, SessionLive},
		"2 of 4":                      {[]voter{silent, down, down}, SessionLive},
		"2 of 4 before heartbeats":    {[]voter{silent, renewed, renewed}, SessionLive},
		"3 of 4":                      {[]voter{silent, down, silent}, SessionEnded},
		"2 of 5 after a heartbeat":    {[]voter{renewed, silent, down, down}, SessionLive},
		"3 of 5 after two heartbeats": {[]voter{renewed, renewed, silent, silent}, SessionEnded},
	} {
		t.Run(name, func(t *testing.T) {
			runSettled(t, 1+len(test.others), func(t *testing.T, c *cluster, leader *member) {
				others, term := c.others(leader), int64(leader.tier.currentTerm())
				e := c.scriptPeers(leader, func(peer *member, _ byte) ([]byte, error) {
					i := slices.Index(others, peer)
					time.Sleep(time.Duration(i) * time.Millisecond)
					v := test.others[i]
					if v == down {
						return nil, errPeerDown
					}
					return wire.Marshal(&lastSeenReply{
						Term: uint64(term + v.term), Ages: []int64{v.silence.Milliseconds()},
					})
				})
				newDueExpiry(t, leader, e).expireBatch(t.Context())
				if _, got := leader.tier.Lookup(silentSession); got != test.want {
					t.Errorf("session state after expireBatch = %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestExpiryIsAbandonedAfterChangeDuringQuery(t *testing.T) {
	for name, during := range map[string]func(*testing.T, *member, *expiry){
		"a heartbeat arrives": func(_ *testing.T, _ *member, x *expiry) {
			x.times.observe(silentSession, time.Now())
		},
		"the client reconnects": func(t *testing.T, leader *member, _ *expiry) {
			leader.hostSession(t, silentSession, silentTimeout)
		},
		"the leader is paused": func(_ *testing.T, _ *member, x *expiry) {
			x.times.ticked = x.times.since
		},
		"the voters change": func(_ *testing.T, _ *member, x *expiry) {
			x.times.configured(1, x.configuration())
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSettled(t, 1, func(t *testing.T, _ *cluster, leader *member) {
				x, queried := newDueExpiry(t, leader, leader.secondEngine()), false
				x.confirm = func(context.Context, []tree.SessionInfo) error {
					queried = true
					during(t, leader, x)
					return nil
				}
				x.expireBatch(t.Context())
				if !queried {
					t.Fatal("expireBatch did not query the voters, want a timed-out session")
				}
				if _, got := leader.tier.Lookup(silentSession); got != SessionLive {
					t.Errorf("session state after expireBatch = %v, want it live", got)
				}
				batch := []heartbeat{{Session: silentSession}}
				if refused := x.times.observeBatch(batch, time.Now(), x.leaderTerm()); refused != nil {
					t.Errorf("observeBatch refused %v, want no refusal", refused)
				}
			})
		})
	}
}

// An expiry entry can still commit after the leader has stopped waiting for it.
func TestLeaderRefusesRenewalsAfterExpiryWithUnknownOutcome(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		e := leader.secondEngine()
		e.cfg.Patience = 10 * time.Millisecond
		x := newDueExpiry(t, leader, e)
		x.confirm = func(context.Context, []tree.SessionInfo) error { return nil }
		c.net.SetDelay(3*e.cfg.Patience, 3*e.cfg.Patience)
		x.expireBatch(t.Context())
		if _, got := leader.tier.Lookup(silentSession); got != SessionLive {
			t.Fatalf("session state = %v, want it live while the entry is in flight", got)
		}
		refused := x.times.observeBatch([]heartbeat{{Session: silentSession}}, time.Now(), x.leaderTerm())
		if len(refused) != 1 {
			t.Errorf("observeBatch refused %v, want session %v", refused, silentSession)
		}
		until(t, "the expiry commits", time.Second, func() bool {
			_, state := leader.tier.Lookup(silentSession)
			return state == SessionEnded
		})
	})
}

// A session's lease starts with the entry that opens or moves it, without any heartbeat.
func TestOpeningOrMovingSessionStartsItsTimeout(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		const id, timeout = tiers.SessionID(5), 2 * time.Second
		time.Sleep(timeout) // the start of a member counts as a heartbeat
		for i, host := range c.others(leader) {
			host.hostSession(t, id, timeout)
			time.Sleep(timeout - time.Millisecond)
			if _, got := leader.tier.Lookup(id); got != SessionLive {
				t.Fatalf("session state within the timeout at host %d = %v, want it live", i+1, got)
			}
		}
		until(t, "the session expires", time.Second, func() bool {
			_, state := leader.tier.Lookup(id)
			return state == SessionEnded
		})
	})
}

func TestVoterReportsSilenceOnlyForTimeInWhichItRan(t *testing.T) {
	runSettled(t, 1, func(t *testing.T, _ *cluster, m *member) {
		const heard, unheard = tiers.SessionID(5), tiers.SessionID(6)
		x := newExpiry(m.secondEngine(), m.tier.tree, newSessionTimes())
		expectAges := func(when string, want ...int64) {
			t.Helper()
			query := binary.BigEndian.AppendUint64(nil, uint64(heard))
			body, err := x.handleLastSeen(binary.BigEndian.AppendUint64(query, uint64(unheard)))
			var got lastSeenReply
			if err == nil {
				err = wire.Unmarshal(body, &got)
			}
			if err != nil || got.Term != x.currentTerm() || !slices.Equal(got.Ages, want) {
				t.Errorf("handleLastSeen %s = %+v, %v; want term %d and ages %v",
					when, got, err, x.currentTerm(), want)
			}
		}
		time.Sleep(time.Second)
		x.times.observe(heard, time.Now())
		time.Sleep(1900 * time.Microsecond)
		expectAges("after the start", 1, 1001)
		// No goroutine calls excludePause for x, so the voter seems to be paused.
		time.Sleep(5 * time.Second)
		interval := x.cfg.TouchInterval.Milliseconds()
		expectAges("after a pause", 1+interval, 1001+interval)
	})
}
