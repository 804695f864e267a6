package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
)

func TestReadIndexNeedsQuorumInLeadersTerm(t *testing.T) {
	const down, older, same, newer = 99, -1, 0, 1
	for name, test := range map[string]struct {
		others []int64 // the terms of the other voters, relative to the leader's
		want   bool
	}{
		"1 of 2":                    {[]int64{down}, false},
		"2 of 3":                    {[]int64{down, same}, true},
		"3 of 3 in different terms": {[]int64{older, newer}, false},
		"2 of 4":                    {[]int64{same, down, down}, false},
		"3 of 4":                    {[]int64{same, newer, same}, true},
	} {
		t.Run(name, func(t *testing.T) {
			runSettled(t, 1+len(test.others), func(t *testing.T, c *cluster, leader *member) {
				others, term := c.others(leader), int64(leader.tier.currentTerm())
				e := c.scriptPeers(leader, func(peer *member, _ byte) ([]byte, error) {
					offset := test.others[slices.Index(others, peer)]
					if offset == down {
						return nil, errPeerDown
					}
					return binary.BigEndian.AppendUint64(nil, uint64(term+offset)), nil
				})
				want := e.commitIndex()
				switch got, err := newReadIndex(e, nil).runRound(t.Context(), nil); {
				case test.want && (err != nil || got != want):
					t.Errorf("runRound = %d, %v; want the commit index %d", got, err, want)
				case !test.want && err == nil:
					t.Errorf("runRound = %d, want an error", got)
				}
			})
		})
	}
}

func TestReadIndexRequestDoesNotConfirmTermWithFourVoters(t *testing.T) {
	runSettled(t, 4, func(t *testing.T, c *cluster, leader *member) {
		request := c.others(leader)[0].tier.readIndex.requestBody()
		if _, ok := leader.tier.readIndex.confirmByRequest(request); ok {
			t.Error("confirmByRequest with four voters = true, want false")
		}
	})
}

// Until then, the leader's commit index can lack writes that a previous leader has acknowledged.
func TestLeaderServesNoReadIndexBeforeItsTermStarts(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		e := leader.secondEngine()
		e.lead = newLeadership()
		x := newReadIndex(e, nil)
		x.confirmTerm = func(context.Context, <-chan struct{}, uint64) error { return nil }
		request := c.others(leader)[0].tier.readIndex.requestBody()
		for _, started := range []uint64{0, e.currentTerm() - 1} {
			e.lead.started(started)
			if got, err := x.runRound(t.Context(), nil); !errors.Is(err, errNoLeader) {
				t.Errorf("runRound after starting term %d = %d, %v; want %v", started, got, err, errNoLeader)
			}
			if _, ok := x.confirmByRequest(request); ok {
				t.Errorf("confirmByRequest after starting term %d = true, want false", started)
			}
		}
	})
}

// The leader counts itself toward the quorum, which is valid only while it is in the term.
func TestReadIndexFailsIfLeaderIsDeposedDuringRound(t *testing.T) {
	runSettled(t, 3, func(t *testing.T, c *cluster, leader *member) {
		c.isolate(leader)
		x := newReadIndex(leader.tier.engine, nil)
		x.confirmTerm = func(_ context.Context, _ <-chan struct{}, term uint64) error {
			leader.tell(t, c.others(leader)[0].voteRequest(term+1))
			return nil
		}
		if got, err := x.runRound(t.Context(), nil); !errors.Is(err, errNoLeader) {
			t.Errorf("runRound = %d, %v; want %v", got, err, errNoLeader)
		}
	})
}
