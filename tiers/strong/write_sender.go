package strong

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

const (
	// baseForwards is the window of forwarded but unacknowledged batches on a local network. It
	// must exceed the number of acknowledgements that the leader may defer.
	baseForwards = 2 * peernet.MaxDeferred
	// resendTimeout is how long a forwarded transaction may remain unapplied before all pending
	// transactions are resent. The tree skips duplicates, but they load the network, so the timeout
	// grows with the round trip, with the disk's latency and with each resend.
	resendTimeout = time.Second
	// largeBatch is the size in bytes from which forwarding a batch can take many round trips.
	largeBatch = 64 << 10
	// maxResendDoublings limits the growth of the timeout over consecutive resends.
	maxResendDoublings = 3
)

// sender forwards the transactions in the outbox to the leader.
type sender struct {
	*engine
	self     *registration
	outbox   *order.Outbox
	queue    *order.Queue // the local proposal queue, used when this member is the leader
	resends  atomic.Bool  // set while a resend is scheduled
	restarts atomic.Int64 // number of times that sending has started or restarted
}

// run forwards transactions in order until ctx is canceled. It restarts from the oldest pending
// transaction whenever some may have been lost: after a change of leader or term, a broken
// connection, or resendTimeout.
func (s *sender) run(ctx context.Context) {
	tick := align.NewTicker(resendTimeout / 5)
	defer tick.Stop()
	// Reset the limit on batches in flight for each leader and term, so that a stalled leader
	// cannot block forwarding to its successor.
	var unacked *window.Gate
	uploads := new(atomic.Int32) // the large batches among them
	var to epoch
	var repeated time.Time // time of the last resend after a timeout
	var doublings int
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.outbox.Wake():
		case now := <-tick.C:
			timeout := s.extended(resendTimeout) + 2*min(s.disk.Activity().Slowest, 2*s.cfg.DiskDeadline)
			switch {
			case !s.outbox.Unheard(now, timeout):
				if now.Sub(repeated) > 2*timeout<<doublings {
					doublings = 0
				}
			case uploads.Load() > 0: // the connection fails by itself if it makes no progress
				repeated = now
			case now.Sub(repeated) > timeout<<doublings:
				repeated, doublings = now, min(doublings+1, maxResendDoublings)
				s.outbox.Rewind()
			}
		}
		from := s.self.origin()
		if e := s.epoch(); e != to {
			to, unacked, uploads = e, window.NewGate(), new(atomic.Int32)
			if e.leader != "" {
				s.restarts.Add(1)
			}
			s.outbox.Rewind()
		}
		if from.Member == 0 || to.leader == "" || s.level() < OldestLevel { // see level_raise.go
			continue
		}
		for ctx.Err() == nil {
			moved := s.lead.changed()
			if s.epoch() != to {
				break
			}
			b, size := s.outbox.Next(from, time.Now())
			if b == nil {
				break
			}
			if to.leader == s.cfg.Name {
				if err := s.queue.Add(b); err != nil {
					s.resendSoon()
					break
				}
				continue
			}
			if !unacked.Wait(ctx, moved, s.flow) {
				s.outbox.Rewind()
				continue
			}
			unacked.Add(size)
			sent, gate, uploading := to, unacked, uploads
			large := int32(boolInt(size >= largeBatch))
			uploading.Add(large)
			body := tree.AppendBatch(make([]byte, 0, size+order.EncodingRoom), b)
			s.peers.Bulk(to.leader).Go(methodForward, body, func(_ []byte, err error) {
				gate.Done(size)
				uploading.Add(-large)
				// Ignore the error after a change of leader or term, which triggers a resend
				// anyway.
				if err != nil && s.epoch() == sent {
					s.log.Debug("failed to forward writes to the leader; retrying",
						"leader", sent.leader, "err", err)
					s.resendSoon()
				}
			})
		}
	}
}

// flow returns the window of forwarded batches. The leader acknowledges them before it stores them.
func (s *sender) flow() window.Flow {
	_, minimum := s.detector.roundTrips() // 0 on the leader
	return window.Flow{Base: baseForwards, RoundTrip: minimum}
}

// resendSoon schedules a resend of all pending transactions after a short delay. Failures during
// the delay share one resend, so that a leader that rejects batches is not flooded.
func (s *sender) resendSoon() {
	if s.resends.CompareAndSwap(false, true) {
		time.AfterFunc(s.cfg.Heartbeat/4, func() {
			s.resends.Store(false)
			s.restarts.Add(1)
			s.outbox.Rewind()
		})
	}
}
