package strong

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// reach notes how far the log reaches, for the next start's check: see Stores.checkReach.
type indexRecorder struct {
	*engine
	stable   disk.Stable
	applied  *watermark
	recorded atomic.Uint64
}

// run notes it now and then, until ctx ends. The disk may hang: so nothing else waits
// for it.
func (r *indexRecorder) run(ctx context.Context) {
	tick := time.NewTicker(r.cfg.Patience / 8)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			r.record()
		}
	}
}

// note notes it now, if it has changed.
func (r *indexRecorder) record() {
	reach := r.applied.load()
	if reach == 0 || reach == r.recorded.Swap(reach) {
		return
	}
	b := binary.BigEndian.AppendUint64(nil, reach)
	if err := r.stable.Set(storage.ReachKey, b); err != nil {
		r.log.Warn("could not note how far the log reaches", "err", err)
	}
}
