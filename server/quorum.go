package server

import (
	"context"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/align"
)

const (
	voterPollInterval = time.Second
	// voterRecheckTimeout limits the probe of the voters that a status request may trigger. It is
	// well below the time after which the admin listener reports the request as hung.
	voterRecheckTimeout = 50 * time.Millisecond
)

// pollVoters periodically checks which voters are reachable, until the server closes. It does
// nothing if no endpoint can report the result. It runs in the background because status requests
// cannot wait for an unresponsive voter.
func (v *memberBackend) pollVoters() {
	s := v.srv
	for retry.Sleep(s.running, align.Until(voterPollInterval)) == nil {
		if s.admin.listener != nil || s.admin.mounted.Load() || s.cfg.Registerer != nil {
			v.polledQuorum.Store(v.probeQuorum(s.running))
		}
	}
}

// probeQuorum checks which voters are reachable. It returns nil unless the member is part of a
// cluster.
func (v *memberBackend) probeQuorum(ctx context.Context) *admin.Quorum {
	node := v.node.Load()
	if node == nil || v.srv.stopping() {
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

// quorum returns which voters were reachable at the last check. A missing or degraded result is
// rechecked, so that a cluster that has just started or recovered is not reported as degraded.
func (v *memberBackend) quorum() *admin.Quorum {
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
func (v *memberBackend) quorumErr() error {
	if err := v.readyErr(); err != nil {
		return err
	}
	return v.node.Load().QuorumErr()
}
