package strong

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestVoterChangeRestartsTimeoutsUnlessItUndoesPreviousOne(t *testing.T) {
	const (
		snapshot = 0  // the term of a snapshot's configuration
		discard  = "" // in place of the voters, a truncation of the log
	)
	type step struct {
		term     uint64
		voters   string // one letter for each
		restarts bool
	}
	for name, steps := range map[string][]step{
		"same voters": {{1, "abcd", false}, {2, "dcba", false}},
		"one voter flaps": {
			{1, "abc", true}, {1, "abcd", false}, {1, "abc", false}, {1, "abcd", false},
		},
		"another voter": {
			{1, "abc", true}, {1, "abcd", false}, {1, "abd", true}, {1, "abcd", false}, {1, "abc", true},
		},
		"two removals": {{1, "abc", true}, {1, "ab", true}, {1, "abc", false}, {1, "abcd", true}},
		"new leader":   {{1, "abc", true}, {1, "abcd", false}, {2, "abc", true}, {2, "abcd", false}},
		"snapshot with the previous voters": {
			{1, "abc", true}, {snapshot, "abcd", true}, {snapshot, "abc", true}, {1, "abcd", true},
		},
		"snapshot with the same voters": {{1, "abc", true}, {snapshot, "abc", true}, {1, "abcd", true}},
		"discarded change is repeated":  {{1, "abc", true}, {1, discard, false}, {2, "abc", true}},
		"discarded change is not undone": {
			{1, "ab", true}, {1, discard, false}, {2, "abc", true}, {2, "ab", true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				times := newSessionTimes()
				times.start(configurationOf("abcd"))
				for i, s := range steps {
					time.Sleep(time.Second)
					if s.voters == discard {
						times.truncated()
					} else {
						times.configured(s.term, configurationOf(s.voters))
					}
					if got := time.Since(times.lastSeen(1)) == 0; got != s.restarts {
						t.Errorf("step %d (%+v) restarts the timeouts = %t, want %t", i, s, got, s.restarts)
					}
				}
			})
		})
	}
}

// configurationOf returns a configuration with one voter for each letter.
func configurationOf(voters string) (c raft.Configuration) {
	for _, name := range voters {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(name)})
	}
	return c
}
