package strong

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
)

// departureInterval is the interval between checks for connections to departed members.
const departureInterval = 10 * time.Second

// releaseDeparted closes the connections to members that have left the Raft configuration, until
// ctx is canceled. A member must be absent in two consecutive checks, because the leader contacts a
// new member shortly before it adds it.
func (t *Tier) releaseDeparted(ctx context.Context) {
	var absent []string
	for range align.Ticks(ctx, departureInterval) {
		before, servers := absent, serversOf(t.configuration())
		absent = slices.DeleteFunc(append(t.peers.Names(), t.transport.Dialed()...), func(name string) bool {
			// A member that is catching up may not have the configuration that lists its leader.
			return name == t.epoch().leader ||
				slices.ContainsFunc(servers, func(s Server) bool { return s.Name == name })
		})
		for _, name := range absent {
			if slices.Contains(before, name) {
				t.peers.Disconnect(name)
				t.transport.Release(name)
			}
		}
	}
}
