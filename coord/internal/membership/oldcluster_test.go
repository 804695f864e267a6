package membership

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

// oldMember returns the greeting of a member of release 0.11.0 at the given feature level.
func oldMember(name, cluster string, level strong.Level) Greeting {
	return Greeting{Name: name, Cluster: cluster, release: Release{Newest: 7, Level: level}}
}

func currentMember(name string) Greeting {
	return Greeting{Name: name, Cluster: "own", release: CurrentRelease()}
}

func TestOldMembersRefuseStartUnlessOfAnotherCluster(t *testing.T) {
	old := oldMember("b", "own", 2)
	for name, c := range map[string]struct {
		cluster   string
		greetings map[string]Greeting
		want      error
	}{
		"silence":                 {"own", nil, nil},
		"full restart":            {"own", map[string]Greeting{"b": currentMember("b")}, nil},
		"old member":              {"own", map[string]Greeting{"b": old}, ErrOldCluster},
		"old member at level 7":   {"own", map[string]Greeting{"b": oldMember("b", "own", 7)}, ErrOldCluster},
		"old member, new joiner":  {"", map[string]Greeting{"b": old}, ErrOldCluster},
		"old and current members": {"own", map[string]Greeting{"a": currentMember("a"), "b": old}, ErrOldCluster},
		"old member that joins":   {"own", map[string]Greeting{"b": oldMember("b", "", 0)}, ErrOldCluster},
		"cluster that is forming": {"", map[string]Greeting{"b": oldMember("b", "", 0)}, ErrOldCluster},
		"another cluster":         {"own", map[string]Greeting{"b": oldMember("b", "other", 2)}, nil},
	} {
		if err := checkReleases(c.greetings, c.cluster); !errors.Is(err, c.want) {
			t.Errorf("%s: checkReleases = %v, want %v", name, err, c.want)
		}
	}
}
