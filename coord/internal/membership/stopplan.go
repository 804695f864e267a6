package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// StopMode determines which voters a planned stop may demote.
type StopMode int

const (
	// KeepVotes demotes no voter. The member is expected to return.
	KeepVotes StopMode = iota
	// DemoteSelf demotes the stopping member, because the operator has requested that.
	DemoteSelf
	// InferScaleDown demotes the last voters by name, which a StatefulSet may be removing.
	InferScaleDown
)

// stopState is a member's progress toward a planned stop. The values are part of the wire format.
type stopState byte

const (
	stateDown     stopState = iota // unreachable, or not contributing to a quorum
	stateServing                   // contributing to a quorum, with no planned stop
	stateWaiting                   // keeps serving until it is safe to stop
	stateReleased                  // may exit at any time, or has just done so
)

// stopPeer is a member that votes, or that will vote once it has caught up.
type stopPeer struct {
	name  string
	votes bool
	state stopState
}

func (p stopPeer) serves() bool { return p.votes && p.state == stateServing }

// stopStep is the next step of a waiting member. The zero value means that it may stop.
type stopStep struct {
	wait   string // why the member must keep running
	demote string // the voter to demote first
}

// compareOrdinals orders names as a StatefulSet orders its pods: strata-9 before strata-10.
func compareOrdinals(a, b string) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// planStop returns the next step for the member self. peers is sorted by compareOrdinals. See
// StopGuard for the rules.
func planStop(self string, mode StopMode, peers []stopPeer) stopStep {
	own := slices.IndexFunc(peers, func(p stopPeer) bool { return p.name == self })
	if own < 0 || !peers[own].votes {
		return stopStep{}
	}
	voters, lastServing := 0, -1
	var absent []string // the other voters that are down or may exit
	for i, p := range peers {
		if p.votes {
			voters++
		}
		if p.serves() {
			lastServing = i
		}
		if p.votes && i != own && (p.state == stateDown || p.state == stateReleased) {
			absent = append(absent, p.name)
		}
	}
	if mode == DemoteSelf && voters > 1 {
		return planOwnDemotion(self, peers[:own], voters, absent)
	}

	// The tail is peers[tailStart:]: the members after the last voter that is staying, which a
	// scale-down may be removing. It is empty in other modes, or if no voter is staying.
	tailStart := len(peers)
	if mode == InferScaleDown && lastServing >= 0 {
		tailStart = lastServing + 1
	}
	for i, p := range peers[:own] {
		switch {
		case p.serves():
		case p.state == stateDown:
			return stopStep{wait: fmt.Sprintf("member %s is unavailable", p.name)}
		case i < tailStart: // this member will return, so wait for it
			return stopStep{wait: fmt.Sprintf("member %s is restarting first", p.name)}
		}
	}
	if own >= tailStart {
		tail := slices.DeleteFunc(slices.Clone(peers[tailStart:]),
			func(p stopPeer) bool { return !p.votes })
		if len(tail) > 1 || voters%2 == 0 {
			return stopStep{demote: nextDemotion(tail)}
		}
	}
	// One or two voters cannot keep a quorum through a restart, however long the member waits.
	if remaining := voters - 1 - len(absent); 2*remaining > voters || len(absent) == 0 {
		return stopStep{}
	}
	return waitForVoters(voters, absent)
}

// planOwnDemotion returns the next step of a voter in the mode DemoteSelf. A waiting voter with an
// earlier name goes first, because it may be counting on this member's vote.
func planOwnDemotion(self string, earlier []stopPeer, voters int, absent []string) stopStep {
	for _, p := range earlier {
		if p.votes && p.state == stateWaiting {
			return stopStep{wait: fmt.Sprintf("member %s is stopping first", p.name)}
		}
	}
	if others := voters - 1; 2*(others-len(absent)) <= others {
		return waitForVoters(voters, absent)
	}
	return stopStep{demote: self}
}

func waitForVoters(voters int, absent []string) stopStep {
	return stopStep{wait: fmt.Sprintf("only %d of %d voters would remain until %s returns",
		voters-1-len(absent), voters, strings.Join(absent, " or "))}
}

// nextDemotion prefers a voter that is absent or may exit, because the others must commit the
// change.
func nextDemotion(tail []stopPeer) string {
	for _, p := range tail {
		if p.state != stateWaiting {
			return p.name
		}
	}
	return tail[len(tail)-1].name
}
