package strong

import (
	"context"
	"time"
)

// watchDisk logs when the disk becomes unhealthy and when it recovers. It shuts Raft down if the
// member's data turns out to be corrupt or unreadable.
func (e *engine) watchDisk(ctx context.Context) {
	tick := time.NewTicker(e.disk.Deadline() / 2)
	defer tick.Stop()
	var since time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.disk.Spoiled():
			e.log.Error(
				"this member has ended its part in the cluster", "why", e.disk.Damage(),
				"dir", e.cfg.Dir,
			)
			if err := e.raft.Shutdown().Error(); err != nil {
				e.log.Warn("raft did not end well", "err", err)
			}
			return
		case <-tick.C:
		}
		err := e.disk.Trouble()
		switch {
		case err != nil && since.IsZero():
			since = time.Now()
			e.log.Error(
				"the disk is in trouble: this member does not lead until that is over", "why", err,
				"dir", e.cfg.Dir,
			)
		case err == nil && !since.IsZero():
			e.log.Info("the disk is back", "after", time.Since(since).Round(time.Millisecond))
			since = time.Time{}
		}
	}
}
