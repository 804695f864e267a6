package membership

import (
	"slices"
	"strings"
	"testing"
)

// stopPeers parses one letter per member, named a, b and so on: s (serving), w (waiting), r
// (released) or d (down). An upper-case letter stands for a member that does not vote yet.
func stopPeers(states string) (peers []stopPeer) {
	byLetter := map[string]stopState{
		"s": stateServing, "w": stateWaiting, "r": stateReleased, "d": stateDown,
	}
	for i, letter := range strings.Split(states, "") {
		lower := strings.ToLower(letter)
		peers = append(peers, stopPeer{string(rune('a' + i)), letter == lower, byLetter[lower]})
	}
	return peers
}

func TestPlannedStopWaitsOrDemotes(t *testing.T) {
	for _, c := range []struct {
		desc         string
		mode         StopMode
		states, self string
		want         string
	}{
		{"a majority remains", KeepVotes, "sws", "b", "stop"},
		{"a later voter is down", KeepVotes, "wsd", "a", "wait"},
		{"a later voter may exit", KeepVotes, "wsr", "a", "wait"},
		{"a later voter waits", KeepVotes, "wws", "a", "stop"},
		{"an earlier voter waits", KeepVotes, "wwsss", "b", "wait"},
		{"an earlier voter is down", KeepVotes, "dwsss", "b", "wait"},
		{"three of five remain", KeepVotes, "wsssd", "a", "stop"},
		{"two of four remain", KeepVotes, "wssd", "a", "wait"},
		{"waiting cannot help two voters", KeepVotes, "ws", "a", "stop"},
		{"a member without a vote", KeepVotes, "dsW", "c", "stop"},
		{"an unlisted member", KeepVotes, "dd", "z", "stop"},
		{"a later future voter is down", KeepVotes, "wssD", "a", "stop"},
		{"a future voter is no replacement", KeepVotes, "wsdS", "a", "wait"},

		{"the others have a quorum", DemoteSelf, "sws", "b", "demote b"},
		{"the others have no quorum", DemoteSelf, "swd", "b", "wait"},
		{"three of four others are up", DemoteSelf, "dwsss", "b", "demote b"},
		{"an earlier voter goes first", DemoteSelf, "wws", "b", "wait"},
		{"an earlier future voter waits", DemoteSelf, "Wws", "b", "demote b"},
		{"the only voter", DemoteSelf, "w", "a", "stop"},

		{"a rolling update", InferScaleDown, "ssw", "c", "stop"},
		{"the last of an even number", InferScaleDown, "sssw", "d", "demote d"},
		{"the last voter is demoted first", InferScaleDown, "sww", "b", "demote c"},
		{"the tail does not wait for itself", InferScaleDown, "sww", "c", "demote c"},
		{"a released voter is demoted first", InferScaleDown, "sssrw", "e", "demote d"},
		{"a future voter in the tail", InferScaleDown, "sswW", "c", "stop"},
		{"a voter before the tail restarts", InferScaleDown, "wsssw", "e", "wait"},
		{"no voter stays", InferScaleDown, "www", "c", "wait"},
	} {
		t.Run(c.desc, func(t *testing.T) {
			got := "stop"
			switch step := planStop(c.self, c.mode, stopPeers(c.states)); {
			case step.wait != "":
				got = "wait"
			case step.demote != "":
				got = "demote " + step.demote
			}
			if got != c.want {
				t.Errorf("planStop(%s, %s) = %s, want %s", c.self, c.states, got, c.want)
			}
		})
	}
}

func TestMembersAreOrderedLikePods(t *testing.T) {
	want := []string{"strata-1", "strata-9", "strata-10", "strata-11"}
	got := []string{"strata-11", "strata-10", "strata-9", "strata-1"}
	if slices.SortFunc(got, compareOrdinals); !slices.Equal(got, want) {
		t.Errorf("sorted names = %q, want %q", got, want)
	}
}
