package strong

import (
	"context"
	"encoding/binary"
	"sync/atomic"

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
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			r.record()
		}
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
