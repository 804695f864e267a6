package strong

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers/internal/tree"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

const (
	// forwardsInFlight bounds the batches that the leader has not acknowledged to have queued.
	forwardsInFlight = 8
	// silence is how long a sent txn may go without any answer before everything is sent again. A
	// repeat is harmless.
	resendTimeout = time.Second
)

// sender carries the outbox to the leader.
type sender struct {
	*engine
	self     *registration
	outbox   *order.Outbox
	queue    *order.Queue // of this member, when it leads
	resends  atomic.Bool  // resendSoon was called, and its pause is not over
	restarts atomic.Int64 // how often it has begun again
}

// run sends in order, until ctx ends. It begins again at the oldest unanswered txn whenever
// something may have been lost: another leader, another term, a broken stream, or silence.
func (s *sender) run(ctx context.Context) {
	tick := time.NewTicker(resendTimeout / 4)
	defer tick.Stop()
	// Of this epoch: a leader that hangs must not hold up what goes to the next one.
	var slots chan struct{}
	var to epoch
	var repeated time.Time // when the silence was last answered with a repeat
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.outbox.Wake():
		case now := <-tick.C:
			if now.Sub(repeated) > resendTimeout && s.outbox.Unheard(now, resendTimeout) {
				repeated = now
				s.outbox.Rewind()
			}
		}
		from := s.self.origin()
		if e := s.epoch(); e != to {
			if to, slots = e, make(chan struct{}, forwardsInFlight); e.leader != "" {
				s.restarts.Add(1)
			}
			s.outbox.Rewind()
		}
		if from.Member == 0 || to.leader == "" {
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
			select {
			case slots <- struct{}{}:
			case <-moved:
				s.outbox.Rewind()
				continue
			case <-ctx.Done():
				return
			}
			sent, taken := to, slots
			body := tree.AppendBatch(make([]byte, 0, size+order.EncodingRoom), b)
			s.peers.Bulk(to.leader).Go(methodForward, body, func(_ []byte, err error) {
				<-taken
				if err != nil && s.epoch() == sent { // else it has been sent to the next one
					s.log.Debug("could not forward to the leader; sending again",
						"leader", sent.leader, "err", err)
					s.resendSoon()
				}
			})
		}
	}
}

// resendSoon begins again after a pause, once for all that failed, so that a leader that refuses is
// not flooded.
func (s *sender) resendSoon() {
	if s.resends.CompareAndSwap(false, true) {
		time.AfterFunc(s.cfg.Heartbeat/4, func() {
			s.resends.Store(false)
			s.restarts.Add(1)
			s.outbox.Rewind()
		})
	}
}
