package fleet

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
)

// releaseCheckTimeout limits how long a start waits for the greetings of members. During an outage
// they may not respond, and the instance must still start.
const releaseCheckTimeout = time.Second

// checkReleases returns membership.ErrOldCluster if a member at a Join or saved address must be
// upgraded first. It writes nothing.
//
// An instance that misses such a member still cannot serve beside it: its agent connection refuses
// that member, so it does not become ready, and a member that it starts greets the others again.
func (i *Instance) checkReleases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, releaseCheckTimeout)
	defer cancel()
	state := i.dir.State()
	addrs := sortedUnion(sampleAddresses(i.seeds.resolve(ctx).addrs, maxMembers), state.Members)
	if err := membership.CheckMembers(ctx, i.dialer, i.name, state.Cluster, addrs); err != nil {
		return fmt.Errorf("coord: %w", err)
	}
	return nil
}
