package strong

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

// indexRecorder saves the applied index in the stable store, so that the next startup can detect a
// truncated log (see Stores.checkLogLength).
type indexRecorder struct {
	*engine
	stable   disk.Stable
	applied  *watermark
	recorded atomic.Uint64
}

// run periodically saves the applied index until ctx is canceled. It has its own goroutine so that
// a stalled disk blocks nothing else.
func (r *indexRecorder) run(ctx context.Context) {
	tick := align.NewTicker(r.cfg.Patience / 10)
	defer tick.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// The stable store runs one write at a time, so let the vote of an election go first.
		failed, _ := r.detector.leaderFailed(r.epoch(), time.Now())
		electing := failed || r.epoch().leader == ""
		if electing && time.Since(last) < 2*r.disk.Activity().Slowest {
			continue
		}
		r.record()
		last = time.Now()
	}
}

// record saves the applied index if it has changed since the last call.
func (r *indexRecorder) record() {
	reach := r.applied.load()
	if reach == 0 || reach == r.recorded.Swap(reach) {
		return
	}
	b := binary.BigEndian.AppendUint64(nil, reach)
	if err := r.stable.Set(storage.ReachKey, b); err != nil {
		r.log.Warn("failed to save the applied log index", "err", err)
	}
}
