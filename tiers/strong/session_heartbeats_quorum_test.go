package strong

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

func TestRenewalNeedsLeaderAndQuorumInOneTerm(t *testing.T) {
	const id, other = tiers.SessionID(5), tiers.SessionID(6)
	for name, test := range map[string]struct {
		members   int
		nonVoter  bool // the host does not vote
		followers int  // the number of followers that respond, apart from the host
		newerTerm bool // these followers have entered the next term
		direct    bool // the leader responds to the host
		relayed   bool // the leader responds through each follower
		refused   bool // the leader refuses another session of the batch
		want      bool
	}{
		"2 of 3":                    {members: 3, direct: true, want: true},
		"2 of 3 without the leader": {members: 3, followers: 1},
		"2 of 3, relayed":           {members: 3, relayed: true, want: true},
		"2 of 3, with a refusal":    {members: 3, direct: true, refused: true, want: true},
		"1 of 3 and a non-voter":    {members: 4, nonVoter: true, direct: true},
		"2 of 3 and a non-voter": {
			members: 4, nonVoter: true, followers: 1, direct: true, want: true,
		},
		"2 of 4":                         {members: 4, direct: true},
		"3 of 4":                         {members: 4, followers: 1, direct: true, want: true},
		"4 of 5 without the leader":      {members: 5, followers: 3},
		"5 of 5 in different terms":      {members: 5, followers: 3, newerTerm: true, direct: true},
		"2 of 5, relayed on three paths": {members: 5, relayed: true},
		"2 of 5, direct and relayed":     {members: 5, direct: true, relayed: true},
		"3 of 5, relayed":                {members: 5, followers: 1, relayed: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			runSettled(t, test.members, func(t *testing.T, c *cluster, leader *member) {
				host, followers := c.others(leader)[0], c.others(leader)[1:]
				if test.nonVoter {
					if err := leader.tier.Demote(host.name); err != nil {
						t.Fatal(err)
					}
					leader.do(t, 0, set("/", ""))
					c.settle()
				}
				fromLeader := leader.tier.heartbeats.acknowledge(nil, time.Now())
				if test.refused {
					fromLeader.Refused = []tiers.SessionID{other}
				}
				fromFollower := heartbeatReply{Term: fromLeader.Term + uint64(boolInt(test.newerTerm))}
				e := c.scriptPeers(host, func(peer *member, method byte) ([]byte, error) {
					time.Sleep(10 * time.Millisecond)
					switch {
					case method == methodRelay && test.relayed, peer == leader && test.direct:
						return wire.Marshal(&fromLeader)
					case method == methodHeartbeats && slices.Contains(followers[:test.followers], peer):
						return wire.Marshal(&fromFollower)
					}
					return nil, errPeerDown
				})
				e.detector.monitored, e.detector.latestLeader = e.epoch(), leader.name
				if test.relayed {
					e.detector.failureReason = "the leader is unreachable"
				}

				h := newHeartbeats(e, host.tier.self, host.tier.tree)
				sent := time.Now().Add(-time.Second)
				h.replicate(t.Context(), map[tiers.SessionID]time.Time{id: sent, other: sent})
				for session, renewed := range map[tiers.SessionID]bool{
					id: test.want, other: test.want && !test.refused,
				} {
					var want time.Time
					if renewed {
						want = sent
					}
					if got := h.times.lastRenewed(session); !got.Equal(want) {
						t.Errorf("lastRenewed(%v) = %v, want %v", session, got, want)
					}
				}
			})
		})
	}
}

// The next leader may have queried the voter before it recorded the heartbeats, so the response
// must not count toward a quorum of the previous term.
func TestVoterAcknowledgesHeartbeatsInTermAfterRecordingThem(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		follower, next := c.others(leader)[0], c.others(leader)[1]
		c.isolate(leader)
		c.isolate(follower)
		term := leader.tier.currentTerm() + 1
		for role, m := range map[string]*member{"leader": leader, "follower": follower} {
			h := newHeartbeats(m.tier.engine, m.tier.self, m.tier.tree)
			h.record = func(batch []heartbeat, now time.Time, leaderTerm uint64) []tiers.SessionID {
				m.tell(t, next.raftHeartbeat(term))
				return h.times.observeBatch(batch, now, leaderTerm)
			}
			if got := h.acknowledge([]heartbeat{{Session: 5}}, time.Now()); got.Leads || got.Term != term {
				t.Errorf("acknowledge at the previous %s = %+v, want a follower's response in term %d",
					role, got, term)
			}
		}
	})
}

func TestLeaderRefusesSessionThatEndsWhileItRecordsHeartbeat(t *testing.T) {
	runSettled(t, 1, func(t *testing.T, _ *cluster, leader *member) {
		const ending, live = tiers.SessionID(5), tiers.SessionID(6)
		leader.hostSession(t, ending, time.Minute)
		leader.hostSession(t, live, time.Minute)
		h := newHeartbeats(leader.tier.engine, leader.tier.self, leader.tier.tree)
		h.record = func(batch []heartbeat, now time.Time, term uint64) []tiers.SessionID {
			leader.do(t, ending, tiers.Op{Kind: tiers.OpCloseSession})
			return h.times.observeBatch(batch, now, term)
		}
		got := h.acknowledge([]heartbeat{{Session: ending}, {Session: live}}, time.Now())
		if want := []tiers.SessionID{ending}; !got.Leads || !slices.Equal(got.Refused, want) {
			t.Errorf("acknowledge = %+v, want a leader's response that refuses %v", got, want)
		}
	})
}

func TestOnlyHostRenewsSession(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, _ *member) {
		const id = tiers.SessionID(5)
		previous, host := c.members[0], c.members[1]
		previous.hostSession(t, id, time.Minute)
		host.hostSession(t, id, time.Minute)
		c.settle()
		sent := time.Now()
		previous.tier.Touch(id)
		host.tier.Touch(id)
		time.Sleep(time.Second)
		if got := host.tier.Renewed(id); !got.Equal(sent) {
			t.Errorf("Renewed() at the host = %v, want %v", got, sent)
		}
		if got := previous.tier.Renewed(id); !got.IsZero() {
			t.Errorf("Renewed() at the previous host = %v, want zero", got)
		}
	})
}

// The sender counts a relayed response as the response of the leader that it has named.
func TestRelayReturnsOnlyResponseOfNamedLeader(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		const id = tiers.SessionID(5)
		via, third := c.others(leader)[0], c.others(leader)[1]
		batch, err := wire.Marshal([]heartbeat{{Session: id}})
		if err != nil {
			t.Fatal(err)
		}
		relayTo := func(to *member) (r heartbeatReply, err error) {
			body, err := wire.Marshal(&relayedBatch{Leader: to.name, Via: via.name, Batch: batch})
			if err == nil {
				body, err = via.tier.heartbeats.handleRelay(t.Context(), body)
			}
			if err == nil {
				err = wire.Unmarshal(body, &r)
			}
			return r, err
		}
		for _, follower := range []*member{via, third} {
			if got, err := relayTo(follower); !errors.Is(err, errLeaderChanged) {
				t.Errorf("relay to a follower = %+v, %v; want %v", got, err, errLeaderChanged)
			}
		}
		time.Sleep(time.Second)
		sent, term := time.Now(), leader.tier.currentTerm()
		if got, err := relayTo(leader); err != nil || !got.Leads || got.Term != term {
			t.Errorf("relay to the leader = %+v, %v; want its response in term %d", got, err, term)
		}
		if got := leader.tier.heartbeats.times.lastSeen(id); got.Before(sent) {
			t.Errorf("lastSeen() at the leader = %v, want %v or later", got, sent)
		}
	})
}
