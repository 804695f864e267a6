package membership

import (
	"time"

	"github.com/strata-coord/strata/coord/ensemble"
)

// publishDelay is how long the leader waits for a member's server ID or client address before it
// updates /zookeeper/config without them.
const publishDelay = 3 * time.Second

// publisher is the reconciler's state for maintaining /zookeeper/config.
type publisher struct {
	// waitingSince is when a member's data was first found missing, or zero if none is missing.
	waitingSince time.Time
}

// publish updates /zookeeper/config if it differs from the current members. Only the leader calls
// it.
func (ms *Manager) publish(p *publisher) {
	old, _, err := ms.raft.Configuration()
	if err != nil {
		ms.log.Error("failed to read /zookeeper/config", "err", err)
		return
	}
	specs, complete := ms.roster.ensembleServers(string(old))
	switch {
	case complete:
		p.waitingSince = time.Time{}
	case p.waitingSince.IsZero():
		p.waitingSince = time.Now()
		return
	case time.Since(p.waitingSince) < publishDelay:
		return
	}
	text := ensemble.Format(specs)
	if text == "" || text == string(old) || len(specs) == 1 && len(old) == 0 {
		// As in ZooKeeper, a standalone server has an empty configuration.
		return
	}
	if err := ms.raft.Configure([]byte(text)); err != nil {
		ms.log.Debug("failed to update /zookeeper/config; will retry", "err", err)
	}
}
