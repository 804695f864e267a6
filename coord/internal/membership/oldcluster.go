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

// This release serves only at strong.OldestLevel or above, and its first leader raises a lower
// cluster. That is irreversible, and halts the members that lack the level, so it must not happen
// in the middle of a rolling upgrade. Three checks prevent it:
//
//   - A member greets its peers before it modifies its directory: Greeter.Preflight.
//   - A leader greets the voters before the raise, because they may have started after that check:
//     Greeter.CheckVoters.
//   - An instance with Role Auto but no vote greets the members, because a deployment would
//     otherwise stop the voters and leave no instance that can replace them: CheckMembers.
//
// After a full restart, no member runs an earlier release, so all three pass.

// ErrOldCluster indicates that members of an earlier release run a cluster below
// strong.OldestLevel.
var ErrOldCluster = errors.New("the cluster's feature level is too low for a rolling upgrade")

// OldClusterError returns ErrOldCluster with its cause and both remedies.
func OldClusterError(cause string) error {
	return fmt.Errorf(`%w: %s, and this release needs level %d: either run 0.11.0 on all members and then "strata upgrade --yes", or stop all members before you start any with this release`,
		ErrOldCluster, cause, strong.OldestLevel)
}

// checkReleases returns ErrOldCluster if a greeting is from an earlier release, unless any of them
// shows that the cluster needs no raise. The greetings are keyed by address.
func checkReleases(greetings map[string]Greeting) error {
	var err error
	for _, addr := range slices.Sorted(maps.Keys(greetings)) {
		switch x := greetings[addr]; {
		case x.release.Level >= strong.OldestLevel:
			return nil
		case x.release.Oldest < strong.OldestLevel && err == nil:
			err = OldClusterError(fmt.Sprintf("member %s at %s runs version %s at feature level %d",
				x.Name, addr, x.release.VersionString(), x.release.Level))
		}
	}
	return err
}

// keepMembers deletes the greetings whose senders do not know the level of the given cluster,
// because they are empty or belong to another. If cluster is "", any cluster matches.
func keepMembers(greetings map[string]Greeting, cluster string) {
	maps.DeleteFunc(greetings, func(_ string, x Greeting) bool {
		return x.Fresh || x.Cluster == "" || cluster != "" && x.Cluster != cluster
	})
}

// checkRollingUpgrade applies checkReleases to the responses of the Join addresses, and to the
// members that the data directory lists.
func (g *Greeter) checkRollingUpgrade(ctx context.Context, joined map[string]Greeting) error {
	dir := g.affiliation.dir
	if dir.Meta().Level >= strong.OldestLevel {
		return nil
	}
	saved := slices.DeleteFunc(eventual.SavedAddresses(filepath.Join(dir.Path(), "eventual")),
		func(addr string) bool { return slices.Contains(g.joinAddrs, addr) })
	greetings := g.greetAll(ctx, saved, g.introduction())
	maps.Copy(greetings, joined)
	keepMembers(greetings, g.affiliation.ClusterID())
	if err := checkReleases(greetings); err != nil {
		return fmt.Errorf("coord: %w; %s was not modified", err, dir.Path())
	}
	return nil
}

// CheckVoters implements strong.Config.CheckRaise. It needs the responses of a quorum, so that a
// failed greeting cannot hide all voters of an earlier release that have elected this member.
func (g *Greeter) CheckVoters(ctx context.Context, voters map[string]string) (bool, error) {
	greetings := g.greetAll(ctx, slices.Collect(maps.Values(voters)), g.introduction())
	return checkVoters(voters, greetings, g.affiliation.ClusterID())
}

// checkVoters decides CheckVoters from the responses. The first leader has no cluster ID yet.
func checkVoters(
	voters map[string]string, greetings map[string]Greeting, cluster string,
) (bool, error) {
	maps.DeleteFunc(greetings, func(addr string, x Greeting) bool {
		return voters[x.Name] != addr || cluster != "" && x.Cluster != "" && x.Cluster != cluster
	})
	if err := checkReleases(greetings); err != nil {
		return false, err
	}
	return 2*(len(greetings)+1) > len(voters)+1, nil
}

// CheckMembers greets addrs on behalf of a process that runs no member, and returns ErrOldCluster
// if that process must not join their cluster. It reports whether any member of the cluster has
// responded. If cluster is "", any cluster matches.
func CheckMembers(
	ctx context.Context, dialer *peernet.Port, self, cluster string, addrs []string,
) (responded bool, err error) {
	greetings := greetAll(ctx, dialer, addrs, outsider(self))
	keepMembers(greetings, cluster)
	return len(greetings) > 0, checkReleases(greetings)
}
