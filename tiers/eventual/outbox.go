package eventual

import (
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// batchDelay is the minimum interval between broadcasts. It lets a burst of writes share one
// message.
const batchDelay = time.Millisecond

// outboxBatch is a range of outbox records that is encoded once and sent to several peers.
type outboxBatch struct {
	from, to uint64 // the half-open range of outbox positions
	full     bool   // the batch reached the size limit
	encoded  func() ([]byte, error)
}

// send appends locally written records to the outbox, for delivery to all peers. The caller must
// hold view.mu, which keeps the records in sequence number order.
func (s *replicator) send(rs []*crdt.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.peers) == 0 {
		return
	}
	s.trim()
	for _, r := range rs {
		s.bytes += r.Size()
	}
	s.outbox = append(s.outbox, rs...)
	for s.bytes > maxOutbox && len(s.outbox) > 1 {
		s.drop(1)
	}
	s.outboxGrew.Set()
}

// end returns the outbox position of the next record to be appended. The caller must hold s.mu.
func (s *replicator) end() uint64 { return s.first + uint64(len(s.outbox)) }

// drop removes the oldest n records from the outbox. The caller must hold s.mu.
func (s *replicator) drop(n int) {
	for i, r := range s.outbox[:n] {
		s.bytes -= r.Size()
		s.outbox[i] = nil
	}
	s.outbox = s.outbox[n:]
	s.first += uint64(n)
}

// trim removes the outbox records that have been sent to every peer. The caller must hold s.mu.
func (s *replicator) trim() {
	all := s.end()
	for _, q := range s.peers {
		all = min(all, max(q.sent, s.first))
	}
	s.drop(int(all - s.first))
	if s.lastBatch != nil && s.lastBatch.to <= s.first {
		s.lastBatch = nil
	}
}

// batchFrom returns a batch that starts at the given outbox position, reusing the previous batch if
// possible. The caller must hold s.mu.
func (s *replicator) batchFrom(from uint64) *outboxBatch {
	if l := s.lastBatch; l != nil && l.from == from && (l.full || l.to == s.end()) {
		return l
	}
	l, size := &outboxBatch{from: from, to: from}, 0
	for _, r := range s.outbox[from-s.first:] {
		if size += r.Size(); size > maxBatchBytes && l.to > from {
			l.full = true
			break
		}
		l.to++
	}
	rs := slices.Clone(s.outbox[from-s.first : l.to-s.first])
	l.encoded = sync.OnceValues(func() ([]byte, error) { return s.encode(&message{records: rs}) })
	s.lastBatch = l
	return l
}

// next returns the next batch of local writes for a lagging peer's own goroutine to send. It also
// reports whether records that the peer still needs were dropped from the outbox. If nothing is
// left to send, it marks the peer as up to date, and broadcastLoop takes over.
func (s *replicator) next(p *peer) (l *outboxBatch, lost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case p.sent < s.first:
		return nil, true
	case p.sent == s.end():
		p.upToDate = true
		return nil, false
	}
	l = s.batchFrom(p.sent)
	p.sent = l.to
	return l, false
}

// skip advances p past the records that are currently in the outbox, because an anti-entropy sync
// will deliver them.
func (s *replicator) skip(p *peer) {
	s.mu.Lock()
	p.sent, p.upToDate = s.end(), false
	s.mu.Unlock()
}

// broadcastLoop sends new local records to all up-to-date peers without waiting for
// acknowledgments, which keeps the cost of a write low. If a peer's connection cannot accept a
// batch immediately, that peer's goroutine takes over sending. If the connection is lost, the
// goroutine runs an anti-entropy sync.
func (s *replicator) broadcastLoop() {
	var last time.Time
	for {
		select {
		case <-s.outboxGrew:
		case <-s.ctx.Done():
			return
		}
		if d := batchDelay - time.Since(last); d > 0 {
			select {
			case <-time.After(d):
			case <-s.ctx.Done():
				return
			}
		}
		s.broadcast()
		last = time.Now()
	}
}

func (s *replicator) broadcast() {
	type delivery struct {
		*outboxBatch
		to   *peer
		done bool
	}
	s.mu.Lock()
	out := make([]delivery, 0, len(s.peers))
	for _, p := range s.peers {
		switch {
		case !p.upToDate || p.sent == s.end():
		case p.sent < s.first: // a burst of writes overflowed the outbox
			p.fallBehind()
		default:
			out = append(out, delivery{outboxBatch: s.batchFrom(p.sent), to: p})
		}
	}
	s.mu.Unlock()
	for i := range out {
		d := &out[i]
		if body, err := d.encoded(); err == nil {
			d.done = d.to.client.Load().Post(methodDelta, body)
			d.to.posted.Add(int64(len(body)))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range out {
		p := d.to
		if !p.upToDate {
			continue // the peer has started an anti-entropy sync meanwhile
		}
		if d.done {
			p.sent = max(p.sent, d.outboxBatch.to)
		}
		if !d.done || d.full {
			p.fallBehind()
		}
	}
}

// fallBehind marks the peer as lagging, so that its own goroutine sends it the queued records
// instead of broadcastLoop. The caller must hold replicator.mu.
func (p *peer) fallBehind() {
	p.upToDate = false
	p.sendNow.Set()
}
