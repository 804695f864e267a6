package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// This release cannot run beside a member of release 0.11.0 or earlier. It lacks some of their
// methods, and its first leader raises the cluster to strong.OldestLevel, which is irreversible and
// halts the members that lack that level. Each member and each instance with Role Auto therefore
// greets its Join and saved addresses when it starts, and refuses to start if such a member
// responds. Silence refuses nothing, so that a cluster of any release opens after a full restart.

// ErrOldCluster indicates that another member runs release 0.11.0 or earlier.
var ErrOldCluster = errors.New("the cluster is too old for a rolling upgrade")

// OldClusterError returns ErrOldCluster with its cause and both remedies.
func OldClusterError(cause string) error {
	return fmt.Errorf("%w: %s: either upgrade one release at a time until all members run 0.12.0, or stop all members before you start any with this release",
		ErrOldCluster, cause)
}

// checkReleases returns ErrOldCluster if a greeting is from release 0.11.0 or earlier, unless its
// sender is known to belong to another cluster. The greetings are keyed by address, and cluster is
// "" if the caller belongs to none yet.
func checkReleases(greetings map[string]Greeting, cluster string) error {
	for _, addr := range slices.Sorted(maps.Keys(greetings)) {
		x := greetings[addr]
		isStranger := cluster != "" && x.Cluster != "" && x.Cluster != cluster
		if x.release.Oldest == 0 && !isStranger {
			return OldClusterError(fmt.Sprintf("member %s at %s runs version %s",
				x.Name, addr, x.release.VersionString()))
		}
	}
	return nil
}

// greetAtStart greets the Join addresses, and returns their responses. It applies checkReleases to
// them, and to the members that the data directory lists.
func (g *Greeter) greetAtStart(ctx context.Context, me Greeting) (map[string]Greeting, error) {
	dir := g.affiliation.dir
	// The old releases lack the higher levels, so such a restart need not wait for saved addresses.
	if dir.Meta().Level > strong.OldestLevel {
		return g.greetAll(ctx, g.joinAddrs, me), nil
	}
	saved := slices.DeleteFunc(eventual.SavedAddresses(filepath.Join(dir.Path(), "eventual")),
		func(addr string) bool { return slices.Contains(g.joinAddrs, addr) })
	required, optional := g.joinAddrs, saved
	if dir.Meta().Level < strong.OldestLevel { // a leader would halt a member that this start misses
		required, optional = slices.Concat(g.joinAddrs, saved), nil
	}
	greetings := greetAll(ctx, g.port, required, optional, &me)
	if err := checkReleases(greetings, g.affiliation.ClusterID()); err != nil {
		return nil, fmt.Errorf("coord: %w; %s was not modified", err, dir.Path())
	}
	for _, addr := range saved {
		delete(greetings, addr)
	}
	return greetings, nil
}

// CheckMembers greets addrs on behalf of a process that runs no member, and applies checkReleases.
func CheckMembers(
	ctx context.Context, dialer *peernet.Port, self, cluster string, addrs []string,
) error {
	return checkReleases(greetAll(ctx, dialer, nil, addrs, outsider(self)), cluster)
}
