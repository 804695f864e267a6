package main

import (
	"context"
	"time"

	"github.com/strata-coord/strata/admin"
)

const (
	voterPollInterval = time.Second
	// voterRecheckTimeout keeps a status request well below the time after which the admin listener
	// reports a hang.
	voterRecheckTimeout = 50 * time.Millisecond
)

// startVoterPolling probes the voters until the admin listener shuts down. It runs in the
// background because status requests cannot wait for an unresponsive voter.
func (v *server) startVoterPolling() {
	ctx, cancel := context.WithCancel(context.Background())
	v.web.RegisterOnShutdown(cancel)
	v.work.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(voterPollInterval):
				v.polledQuorum.Store(v.probeQuorum(ctx))
			}
		}
	})
}

// probeQuorum returns nil unless the member is part of a cluster.
func (v *server) probeQuorum(ctx context.Context) *admin.Quorum {
	node := v.node.Load()
	if node == nil || v.leaving.Load() {
		return nil
	}
	voters := node.Voters(ctx)
	if len(voters) == 0 {
		return nil
	}
	var unavailable []admin.UnavailableVoter
	for _, x := range voters {
		if x.Problem != "" {
			unavailable = append(unavailable, admin.UnavailableVoter(x))
		}
	}
	return admin.NewQuorum(len(voters), unavailable)
}

// quorum returns the result of the last poll. A missing or degraded result is rechecked, so that a
// cluster that has just started or recovered is not reported as degraded.
func (v *server) quorum() *admin.Quorum {
	polled := v.polledQuorum.Load()
	if polled != nil && len(polled.Unavailable) == 0 {
		return polled
	}
	ctx, cancel := context.WithTimeout(context.Background(), voterRecheckTimeout)
	defer cancel()
	if q := v.probeQuorum(ctx); q != nil && len(q.Unavailable) == 0 {
		return q
	}
	return polled
}

// quorumErr implements /readyz?for=quorum.
func (v *server) quorumErr() error {
	if err := v.ready(); err != nil {
		return err
	}
	return v.node.Load().QuorumErr()
}
