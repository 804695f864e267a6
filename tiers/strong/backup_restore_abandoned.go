package strong

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/store/tree"
)

const (
	// silencePatiences is the silence, in multiples of Config.Patience, after which the leader
	// discards a restore. A sender allows each step two, so a sender that has not given up
	// completes a step within four of the previous one, even if it sends no keepalives.
	silencePatiences = 4
	// checksPerPatience is the number of keepalives, and of the leader's checks, in each
	// Config.Patience.
	checksPerPatience = 5
	// discardStep is a step number that no restore reaches.
	discardStep = math.MaxInt32
)

// senderWatch lets the leader discard a restore whose sender has fallen silent.
//
// No member can take a snapshot while a restore is staged. A new term discards the restore, which
// covers the loss of the leader. If any other member sends the restore and stops, the term
// continues, and the logs would grow until the disks are full.
//
// The leader therefore requires one of these signs of life within silencePatiences:
//
//   - It is committing a step. That includes the last step's wait for leases.
//   - It has received a keepalive for the restore. The sender sends them however slowly it reads
//     the backup, until its caller cancels or its disk fails.
//
// The leader counts its checks instead of reading a clock, so that its own pause is not mistaken
// for the sender's silence. Safety does not depend on the timeout: the log orders the discard with
// the steps, and a sender that returns finds its next step rejected.
type senderWatch struct {
	begun      notify.Signal // set when a restore begins in the log
	committing atomic.Int32  // the number of steps that this member is committing
	heard      atomic.Bool   // there was a sign of life since the previous check
}

// beginStep records that the leader is committing a step, until the caller calls end.
func (w *senderWatch) beginStep() (end func()) {
	w.committing.Add(1)
	return func() {
		w.heard.Store(true)
		w.committing.Add(-1)
	}
}

// alive reports whether there was a sign of life since the previous call.
func (w *senderWatch) alive() bool {
	committing := w.committing.Load() > 0
	return w.heard.Swap(false) || committing
}

// discardEntry returns the log entry that discards the given restore, and no other. The tree
// discards a restore when one of its steps is out of order, and ignores the steps of a restore that
// is not staged. Step 0 would instead replace whichever restore is staged.
func discardEntry(id [16]byte) *tree.Entry {
	return &tree.Entry{Stage: &tree.Stage{ID: id, Step: discardStep, Drop: true}}
}

// watchSender discards abandoned restores while this member leads, until ctx is canceled.
func (rs *restores) watchSender(ctx context.Context) {
	for rs.sender.begun.Wait(ctx) == nil {
		rs.watchStaged(ctx)
	}
}

// watchStaged implements watchSender until no restore is staged.
func (rs *restores) watchStaged(ctx context.Context) {
	tick := time.NewTicker(rs.cfg.Patience / checksPerPatience)
	defer tick.Stop()
	for silent := 0; rs.tree.Staging(); {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		id := *rs.leases.latest.Load()
		if rs.sender.alive() || rs.leaderTerm() == 0 {
			silent = 0
			continue
		}
		silent++
		if silent < silencePatiences*checksPerPatience || !rs.leases.isStaged(id) {
			continue
		}
		if err := rs.commit(discardEntry(id)); err != nil {
			rs.log.Warn("failed to discard an abandoned restore; retrying", "err", err)
			continue
		}
		rs.log.Warn("discarded a restore because the member that was sending it has fallen silent; no data has changed, so repeat the restore",
			"silence", silencePatiences*rs.cfg.Patience)
	}
}

// keepAlive sends keepalives for the given restore until ctx is canceled or the caller calls stop.
func (rs *restores) keepAlive(ctx context.Context, id [16]byte) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var sending sync.WaitGroup
	sending.Go(func() {
		tick := time.NewTicker(rs.cfg.Patience / checksPerPatience)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-rs.ended:
				return
			case <-tick.C:
				rs.sendKeepalive(ctx, id)
			}
		}
	})
	return func() {
		cancel()
		sending.Wait()
	}
}

// sendKeepalive ignores failures: the next keepalive replaces a lost one, and a leader that does
// not know the method needs none.
func (rs *restores) sendKeepalive(ctx context.Context, id [16]byte) {
	switch leader := rs.epoch().leader; {
	case leader == "" || rs.disk.Trouble() != nil: // reading the backup may never finish
	case leader == rs.cfg.Name:
		_ = rs.handleKeepalive(id[:])
	default:
		ctx, cancel := context.WithTimeout(ctx, rs.cfg.Patience)
		defer cancel()
		_, _ = rs.peers.Get(leader).Call(ctx, methodRestoreAlive, id[:])
	}
}

// handleKeepalive serves methodRestoreAlive.
func (rs *restores) handleKeepalive(id []byte) error {
	if len(id) != 16 {
		return fmt.Errorf("malformed keepalive of a restore: the ID has %d bytes, want 16", len(id))
	}
	if rs.leases.isStaged([16]byte(id)) {
		rs.sender.heard.Store(true)
	}
	return nil
}
