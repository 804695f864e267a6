package eventual

import (
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// gather is how long after a message the next one waits for more records, so that many writes don't
// cost a message each.
const gather = time.Millisecond

// letter is a part of the outbox, encoded once for all peers that are to have it.
type letter struct {
	from, to uint64 // the numbers in the outbox; to is behind the last one
	full     bool   // there is no room for more records
	encoded  func() ([]byte, error)
}

// send gives this member's new records to the peers. The caller holds the view's lock: so they go
// in the order of their numbers.
func (s *spread) send(rs []*crdt.Record) {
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
	s.news.Set()
}

// end is the number of the next record. Callers hold mu.
func (s *spread) end() uint64 { return s.first + uint64(len(s.outbox)) }

// drop forgets the first n records of the outbox. Callers hold mu.
func (s *spread) drop(n int) {
	for i, r := range s.outbox[:n] {
		s.bytes -= r.Size()
		s.outbox[i] = nil
	}
	s.outbox = s.outbox[n:]
	s.first += uint64(n)
}

// trim forgets what all peers have sent. Callers hold mu.
func (s *spread) trim() {
	all := s.end()
	for _, q := range s.peers {
		all = min(all, max(q.sent, s.first))
	}
	s.drop(int(all - s.first))
	if s.letter != nil && s.letter.to <= s.first {
		s.letter = nil
	}
}

// write returns the letter that begins with that record of the outbox. Callers hold mu.
func (s *spread) write(from uint64) *letter {
	if l := s.letter; l != nil && l.from == from && (l.full || l.to == s.end()) {
		return l
	}
	l, size := &letter{from: from, to: from}, 0
	for _, r := range s.outbox[from-s.first:] {
		if size += r.Size(); size > chunk && l.to > from {
			l.full = true
			break
		}
		l.to++
	}
	rs := slices.Clone(s.outbox[from-s.first : l.to-s.first])
	l.encoded = sync.OnceValues(func() ([]byte, error) { return s.encode(&parcel{records: rs}) })
	s.letter = l
	return l
}

// next is what p has to send by itself; lost: some of it is no longer in the outbox. With nothing
// to send, p is up to date: tell sends it what comes.
func (s *spread) next(p *peer) (l *letter, lost bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case p.sent < s.first:
		return nil, true
	case p.sent == s.end():
		p.upToDate = true
		return nil, false
	}
	l = s.write(p.sent)
	p.sent = l.to
	return l, false
}

// skip leaves what is in the outbox to a comparison.
func (s *spread) skip(p *peer) {
	s.mu.Lock()
	p.sent, p.upToDate = s.end(), false
	s.mu.Unlock()
}

// tell sends what this member writes to the peers that are up to date, without waiting for answers:
// a registration costs as little as can be. A peer that does not take it sends by itself; one that
// loses its connection compares.
func (s *spread) tell() {
	var last time.Time
	for {
		select {
		case <-s.news:
		case <-s.ctx.Done():
			return
		}
		if d := gather - time.Since(last); d > 0 {
			select {
			case <-time.After(d):
			case <-s.ctx.Done():
				return
			}
		}
		s.tellAll()
		last = time.Now()
	}
}

func (s *spread) tellAll() {
	type delivery struct {
		*letter
		to   *peer
		done bool
	}
	s.mu.Lock()
	out := make([]delivery, 0, len(s.peers))
	for _, p := range s.peers {
		switch {
		case !p.upToDate || p.sent == s.end():
		case p.sent < s.first: // much was written at once
			p.fallBehind()
		default:
			out = append(out, delivery{letter: s.write(p.sent), to: p})
		}
	}
	s.mu.Unlock()
	for i := range out {
		d := &out[i]
		if body, err := d.encoded(); err == nil {
			d.done = d.to.client.Load().Post(methodDelta, body)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range out {
		p := d.to
		if !p.upToDate {
			continue // it compares
		}
		if d.done {
			p.sent = max(p.sent, d.letter.to)
		}
		if !d.done || d.full {
			p.fallBehind()
		}
	}
}

// fallBehind leaves it to p to send what there is. Callers hold s.mu.
func (p *peer) fallBehind() {
	p.upToDate = false
	p.behind.Set()
}
