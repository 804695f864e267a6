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
// truncated log (see Stores.checkLogLength), and replay the log without a leader (see savedState).
type indexRecorder struct {
	*engine
	stable   disk.Stable
	applied  *watermark
	fresh    *freshness
	saved    *savedState
	recorded atomic.Uint64 // starts at the stored index, so that a replay does not lower it
}

// run periodically saves the applied index until ctx is canceled. It has its own goroutine so that
// a stalled disk blocks nothing else.
func (r *indexRecorder) run(ctx context.Context) {
	var last time.Time
	for range align.Ticks(ctx, r.cfg.Patience/10) {
		// The stable store runs one write at a time, so let the vote of an election go first.
		failed, _ := r.detector.leaderFailed(r.epoch(), time.Now())
		electing := failed || r.epoch().leader == ""
		if electing && time.Since(last) < 2*r.disk.Activity().Slowest {
			continue
		}
		r.save(savedTimeInterval)
		last = time.Now()
	}
}

// save stores the applied index, and the savedTime if it has advanced by more than minGain.
func (r *indexRecorder) save(minGain time.Duration) {
	at := r.fresh.at.Load() // before the index, so that the index is at least this fresh
	r.record()
	if b, due := r.saved.update(at, r.recorded.Load(), minGain); due {
		if err := r.stable.Set(storage.SavedTimeKey, b); err != nil {
			r.log.Warn("failed to save the time at which this member was up to date", "err", err)
		}
	}
}

// record saves the applied index if it has increased.
func (r *indexRecorder) record() {
	reach := r.applied.load()
	if reach <= r.recorded.Load() {
		return
	}
	r.recorded.Store(reach)
	b := binary.BigEndian.AppendUint64(nil, reach)
	if err := r.stable.Set(storage.ReachKey, b); err != nil {
		r.log.Warn("failed to save the applied log index", "err", err)
	}
}
