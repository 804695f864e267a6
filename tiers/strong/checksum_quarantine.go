package strong

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
	"github.com/strata-coord/strata/tiers/strong/internal/storage"
)

var (
	errDiverged = errors.New("this member is quarantined")
	errConflict = errors.New(`the leader sends no snapshot while its replica conflicts with that of another voter: run "strata verify"`)
)

// quarantine takes a member out of service after its replica has differed from that of a majority
// of the voters. The member then behaves like one without a quorum, except that it serves no stale
// reads either. It never leads and never sends a snapshot. It still stores, acknowledges and
// applies the log, so that the cluster keeps its quorum and can compare the replicas.
//
// The quarantine is saved in the stable store, and ends only when the data directory is replaced.
//
// A member that halts for a violated Raft invariant cannot trust its replica either, and is
// quarantined until it restarts. So is a member that revertGuard halts.
type quarantine struct {
	t     *Tier
	index atomic.Uint64 // log index at which the difference was found
	begun chan struct{} // closed by begin
	saved bool          // the index is in the stable store; used only by load and run
}

// DivergenceErr returns nil unless this member is quarantined because its replica differs from that
// of a majority of the voters, which persists across restarts, or because Raft attempted to violate
// a safety invariant. The error wraps ErrUnavailable. A member whose data directory is an older
// copy is quarantined too, with an error that also wraps ErrCorrupt.
func (t *Tier) DivergenceErr() error { return t.diverged() }

// unfit returns an error if this member must not become the leader.
func (e *engine) unfit() error {
	if err := e.diverged(); err != nil {
		return err
	}
	if at := e.resigned.Load(); at != nil && time.Since(*at) < e.cfg.stallTimeout() {
		return errCannotCommit
	}
	return e.disk.Unfit()
}

// load resumes a saved quarantine. It must be called before Raft starts.
func (q *quarantine) load() error {
	b, err := q.t.stores.Stable.Get(storage.DivergedKey)
	if err != nil && !disk.IsNotFound(err) {
		return fmt.Errorf("strong: check whether the member in %s is quarantined: %w",
			q.t.cfg.Dir, err)
	}
	if q.saved = len(b) == 8; q.saved {
		q.begin(binary.BigEndian.Uint64(b))
	}
	return nil
}

// begin quarantines this member. It may be called only once.
func (q *quarantine) begin(index uint64) {
	q.index.Store(index)
	err := fmt.Errorf("%w: %w because its replica differed from a majority of the voters at "+
		`log index %d: use another member, run "strata verify", and replace this member's data `+
		"directory", tiers.ErrUnavailable, errDiverged, index)
	q.t.tree.Quarantine(err)
	q.t.log.Error("this member's replica has diverged; it no longer serves replicated routes",
		"err", err, "dir", q.t.cfg.Dir)
	close(q.begun)
}

// await waits for a quarantine to begin, and returns false if ctx is canceled first. The optional
// channel is closed when the member halts.
func (q *quarantine) await(ctx context.Context, halted <-chan struct{}) bool {
	t := q.t
	select {
	case <-ctx.Done():
		return false
	case <-q.begun:
		t.work.Go(func() { q.save(ctx) }) // separately, because the disk may stall
	case <-halted:
		err := t.disk.Damage()
		if !errors.Is(err, disk.ErrInvariant) && !errors.Is(err, errReverted) {
			return q.await(ctx, nil) // the replica is intact, and serves stale reads
		}
		q.index.Store(t.applied.load())
		t.tree.Quarantine(fmt.Errorf("%w: %w", tiers.ErrUnavailable, err))
	}
	return true
}

// run waits for a quarantine to begin, and then enforces it until ctx is canceled.
func (q *quarantine) run(ctx context.Context) {
	t := q.t
	if !q.await(ctx, t.disk.Spoiled()) {
		return
	}
	// Backdating read-only mode makes new requests fail without waiting for a quorum.
	t.mode.begin(time.Now().Add(-t.cfg.Patience))
	tick := time.NewTicker(t.cfg.Heartbeat)
	defer tick.Stop()
	for {
		// Repeat these steps, because requests may have been in flight.
		t.timeouts.failOverdue(time.Now())
		t.feeder.End(t.diverged())
		handoverCtx, cancel := context.WithTimeout(ctx, t.cfg.Patience)
		if err := t.Handover(handoverCtx); err != nil && ctx.Err() == nil {
			t.log.Warn("this quarantined member failed to transfer leadership; retrying", "err", err)
		}
		cancel()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// save writes the quarantine to the stable store, and retries until ctx is canceled.
func (q *quarantine) save(ctx context.Context) {
	stable := disk.Stable{StableStore: q.t.stores.Stable, Disk: q.t.disk}
	for !q.saved {
		err := stable.Set(storage.DivergedKey, binary.BigEndian.AppendUint64(nil, q.index.Load()))
		if q.saved = err == nil; q.saved {
			return
		}
		q.t.log.Error("failed to save this member's quarantine; retrying", "err", err)
		if retry.Sleep(ctx, checksumInterval*q.t.cfg.Heartbeat) != nil {
			return
		}
	}
}

// guardedSnapshots keeps a quarantined leader from sending a snapshot before it has transferred
// leadership. A leader in a conflict sends none either, because the recipient would lose its own
// replica and then confirm the leader's. A leader opens snapshots only to send them.
type guardedSnapshots struct {
	raft.SnapshotStore
	engine    *engine
	checksums *checksums
}

// Open implements raft.SnapshotStore.
func (g guardedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if !g.engine.isLeader() {
		return g.SnapshotStore.Open(id)
	}
	if err := g.engine.diverged(); err != nil {
		return nil, nil, err
	}
	if g.checksums.inConflict() {
		return nil, nil, errConflict
	}
	meta, r, err := g.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, guardedReader{r, g.engine}, nil
}

// guardedReader aborts a snapshot transfer when a quarantine begins.
type guardedReader struct {
	io.ReadCloser
	engine *engine
}

func (g guardedReader) Read(b []byte) (int, error) {
	if err := g.engine.diverged(); err != nil {
		return 0, err
	}
	return g.ReadCloser.Read(b)
}
