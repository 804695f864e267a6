package membership

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

// previousMember returns the greeting of a member of release 0.11.0 at the given feature level.
func previousMember(name, cluster string, level strong.Level) Greeting {
	return Greeting{Name: name, Cluster: cluster, release: Release{Newest: 7, Level: level}}
}

func currentMember(name string) Greeting {
	return Greeting{Name: name, Cluster: "own", release: CurrentRelease()}
}

func TestOnlyOldMembersOfOwnClusterRefuseStart(t *testing.T) {
	old := previousMember("b", "own", 2)
	empty := previousMember("b", "own", 0)
	empty.Fresh = true
	for name, c := range map[string]struct {
		cluster   string
		greetings map[string]Greeting
		want      error
	}{
		"old member":              {"own", map[string]Greeting{"b": old}, ErrOldCluster},
		"old member, new joiner":  {"", map[string]Greeting{"b": old}, ErrOldCluster},
		"old and current members": {"own", map[string]Greeting{"a": currentMember("a"), "b": old}, ErrOldCluster},
		"full restart":            {"own", map[string]Greeting{"b": currentMember("b")}, nil},
		"old member that lags":    {"own", map[string]Greeting{"b": old, "c": previousMember("c", "own", 7)}, nil},
		"old member that joins":   {"own", map[string]Greeting{"b": empty}, nil},
		"cluster that is forming": {"", map[string]Greeting{"b": previousMember("b", "", 0)}, nil},
		"another cluster":         {"own", map[string]Greeting{"b": previousMember("b", "other", 2)}, nil},
	} {
		keepMembers(c.greetings, c.cluster)
		if err := checkReleases(c.greetings); !errors.Is(err, c.want) {
			t.Errorf("%s: checkReleases = %v, want %v", name, err, c.want)
		}
	}
}

func TestRaiseNeedsQuorumOfCurrentVoters(t *testing.T) {
	voters := map[string]string{"b": "b:1", "c": "c:1", "d": "d:1"} // and the leader
	b, c := currentMember("b"), currentMember("c")
	for name, x := range map[string]struct {
		greetings map[string]Greeting
		allowed   bool
		err       error
	}{
		"half of the voters":         {map[string]Greeting{"b:1": b}, false, nil},
		"quorum":                     {map[string]Greeting{"b:1": b, "c:1": c}, true, nil},
		"one voter at two addresses": {map[string]Greeting{"b:1": b, "c:1": b}, false, nil},
		"old voter": {
			map[string]Greeting{"b:1": b, "c:1": c, "d:1": previousMember("d", "own", 2)}, false, ErrOldCluster,
		},
		"old member of another cluster": {
			map[string]Greeting{"b:1": b, "c:1": c, "d:1": previousMember("d", "other", 2)}, true, nil,
		},
	} {
		allowed, err := checkVoters(voters, x.greetings, "own")
		if allowed != x.allowed || !errors.Is(err, x.err) {
			t.Errorf("%s: checkVoters = %t, %v, want %t, %v", name, allowed, err, x.allowed, x.err)
		}
	}
}
