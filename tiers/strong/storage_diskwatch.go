package strong

import (
	"context"
	"errors"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/deletion"
)

// watchDisk logs when the disk becomes unhealthy and when it recovers. It shuts Raft down if the
// member halts. While files are missing, it keeps the member from leading or following; see
// admission.
func (el *elections) watchDisk(ctx context.Context) {
	tick := align.NewTicker(el.disk.Deadline() / 5)
	defer tick.Stop()
	var since time.Time // when the disk became unhealthy, or zero
	var wasMissing bool
	for {
		select {
		case <-ctx.Done():
			return
		case <-el.disk.Spoiled():
			el.log.Error(
				"stopping Raft: this member cannot continue safely", "why", el.disk.Damage(),
				"dir", el.cfg.Dir,
			)
			if err := el.raft.Shutdown().Error(); err != nil {
				el.log.Warn("Raft shutdown failed", "err", err)
			}
			return
		case <-tick.C:
		}

		err := el.disk.Trouble()
		missing := errors.Is(err, deletion.ErrDeleted)
		switch {
		case missing && !wasMissing:
			el.log.Error("a file is missing; this member neither votes nor accepts writes until it is back",
				"why", err, "dir", el.cfg.Dir)
		case err != nil && since.IsZero():
			el.log.Error(
				"disk is unhealthy; this member will not lead until it recovers", "why", err,
				"dir", el.cfg.Dir,
			)
		case err == nil && !since.IsZero():
			el.log.Info("disk has recovered", "after", time.Since(since).Round(time.Millisecond))
			since = time.Time{}
		}
		wasMissing = missing
		if err != nil && since.IsZero() {
			since = time.Now()
		}

		if e := el.epoch(); missing && e.leader != "" {
			_ = el.becomeFollower(ctx, e.term) // fails only during the shutdown
		}
	}
}
