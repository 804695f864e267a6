package eventual

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

const (
	// callTimeout bounds one message and its answer. A connection that is slower is given up: after
	// a partition TCP may take minutes to notice that it heals.
	callTimeout = 3 * time.Second
	// retryAfter is the mean pause after a failure, and between looks at a member that fetches
	// much.
	retryAfter = 500 * time.Millisecond
	// leaveFor is how long a member that lacks much is left to fetch it by itself.
	leaveFor = 10 * time.Second
	// firstAnswer is how many bytes of records are asked for before it is this peer's turn.
	firstAnswer = 32 << 10
)

// peer is the way to one member that is alive, over one warm connection. Its goroutine compares
// when it is told to or when anything may have been missed, and sends what this member writes while
// spread.tell can't.
type peer struct {
	s           *spread
	name, addr  string
	incarnation uint64
	ctx         context.Context
	stop        context.CancelFunc
	client      atomic.Pointer[peernet.Client] // replaced by the goroutine after a failure
	compareNow  notify.Signal                  // capacity 1

	// old: it is of release 0.1.0, by its last answer. Written by the goroutine.
	old atomic.Bool
	// broken: client has lost its connection.
	broken atomic.Bool
	// lacks is since when it lacks more than a message has, on Tier.clock; zero: it doesn't. Owned
	// by the goroutine.
	lacks time.Time

	sent uint64 // guarded by s.mu; the number of the outbox's record that is to be sent next
	// upToDate: all that was in the outbox was sent, and spread.tell sends what comes. Guarded by
	// s.mu.
	upToDate bool
	behind   notify.Signal // capacity 1; there is something to send, and nobody else does it
}

func newPeer(s *spread, m Member) *peer {
	p := &peer{s: s, name: m.Name, addr: m.Addr, incarnation: m.Incarnation,
		compareNow: notify.NewSignal(), behind: notify.NewSignal()}
	p.ctx, p.stop = context.WithCancel(s.ctx)
	p.dial()
	return p
}

// dial takes a new client, which connects at its first call, and no second time: each connection
// begins with a comparison, which brings what was lost with the last one. So what this member
// writes arrives in order.
func (p *peer) dial() {
	var dialed atomic.Bool
	c := peernet.NewClient(func(ctx context.Context) (net.Conn, error) {
		if dialed.Swap(true) {
			return nil, errors.New("the connection was lost")
		}
		return p.s.t.gossip.transport.dialMember(ctx, peernet.Records, p.name, p.addr)
	})
	c.Lost = func() {
		p.broken.Store(true)
		p.compareSoon()
	}
	p.broken.Store(false)
	p.client.Store(c)
}

func (p *peer) compareSoon() { p.compareNow.Set() }

func (p *peer) run() {
	defer p.stop()
	defer func() { p.client.Load().Close() }()
	for behind := true; p.ctx.Err() == nil; {
		if behind {
			select { // this comparison is the one that was asked for
			case <-p.compareNow:
			default:
			}
			if p.broken.Load() {
				p.client.Load().Close()
				p.dial()
			}
			p.s.skip(p)
			behind = !p.try("compare records", p.compare)
			if !behind && !p.lacks.IsZero() { // what is new comes after what it lacks
				p.pause()
				behind = true
			}
			continue
		}
		select {
		case <-p.compareNow:
			behind = true
			continue
		default:
		}
		l, lost := p.s.next(p)
		switch {
		case lost:
			behind = true
		case l != nil:
			behind = !p.try("send records", func() error { return p.deliver(l) })
		default:
			select {
			case <-p.ctx.Done():
			case <-p.behind:
			case <-p.compareNow:
				behind = true
			}
		}
	}
}

// try does f; if it fails, the connection is given up, and a while passes.
func (p *peer) try(what string, f func() error) bool {
	err := f()
	if err == nil {
		return true
	}
	p.client.Load().Close()
	if p.ctx.Err() != nil {
		return false
	}
	p.s.t.log.Debug("could not "+what+"; it is tried again",
		"with", p.name, "address", p.addr, "err", err)
	p.dial()
	p.pause()
	return false
}

// pause lasts for about retryAfter.
func (p *peer) pause() {
	timer := time.NewTimer(retryAfter/2 + rand.N(retryAfter))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-p.ctx.Done():
	}
}

func (p *peer) call(method byte, x *parcel) ([]byte, error) {
	body, err := p.s.encode(x)
	if err != nil {
		return nil, err
	}
	return p.callWith(method, body)
}

func (p *peer) callWith(method byte, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	return p.client.Load().Call(ctx, method, body)
}

func (p *peer) send(x *parcel) error {
	_, err := p.call(methodDelta, x)
	return err
}

func (p *peer) deliver(l *letter) error {
	body, err := l.encoded()
	if err == nil {
		_, err = p.callWith(methodDelta, body)
	}
	return err
}

// compare brings this member all that the other knows, and the other what it lacks of this one's.
func (p *peer) compare() error {
	began := p.s.t.clock.Now()
	theirs, err := p.pull(nil)
	if err != nil {
		return err
	}
	if !theirs.old && p.s.apart(p, began) {
		if err := p.reconcile(theirs); err != nil {
			return err
		}
	}
	p.s.compared(p, began)
	return p.push(theirs)
}

// stamp names a record.
type stamp struct {
	origin crdt.Origin
	seq    uint64
}

// pull returns the last answer, with what the other knows. If there is given, all is asked for that
// the other has, and noted. A member that joins gets most records once: one pull at a time goes
// beyond a first answer, which is short.
func (p *peer) pull(there map[stamp]bool) (*parcel, error) {
	cursor, relayed := p.begin(there == nil)
	limit := uint32(firstAnswer)
	for {
		b, err := p.call(methodSync, &parcel{known: cursor.At(), relayed: relayed, limit: limit})
		if err != nil {
			return nil, err
		}
		x, err := decode(b)
		if err != nil {
			return nil, err
		}
		p.old.Store(x.old)
		for _, r := range x.records {
			if there != nil {
				there[stamp{r.Origin, r.Seq}] = true
			}
		}
		p.s.receive(x, cursor.Pass(x.records, x.known))
		switch {
		case !x.more:
			return x, nil
		case len(x.records) == 0:
			return nil, errors.New("the answer is to go on, but brings nothing")
		}
		if limit == 0 {
			continue
		}
		limit = 0
		select {
		case p.s.fetching <- struct{}{}:
			defer func() { <-p.s.fetching }()
		case <-p.ctx.Done():
			return nil, p.ctx.Err()
		}
		if there == nil { // others have brought some of it meanwhile
			cursor, relayed = p.begin(true)
		}
	}
}

// begin is where a pull begins: behind what this member knows, or at nothing.
func (p *peer) begin(behind bool) (c *crdt.Cursor, relayed crdt.Vector) {
	if !behind {
		return crdt.NewCursor(nil), nil
	}
	v := p.s.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	known, relayed := v.records.Known(), v.records.Relayed()
	if p.old.Load() {
		known = known.Join(relayed)
	}
	return crdt.NewCursor(known), relayed
}

// reconcile ends what the other has deleted and forgotten: what it knew of when it gave that
// answer, and does not have.
func (p *peer) reconcile(theirs *parcel) error {
	there := make(map[stamp]bool)
	if _, err := p.pull(there); err != nil {
		return err
	}
	n := p.s.t.writer.endForgotten(theirs.known, there)
	p.s.t.log.Info("a member was out of touch for longer than deletions are remembered; "+
		"all was compared with it", "with", p.name, "ended", n)
	p.s.reconciled(theirs.away)
	return nil
}

// push sends the other what it lacks. If that is much, it is left to the other, who asks one member
// for it after the other; unless that does not come about.
func (p *peer) push(theirs *parcel) error {
	v := p.s.t.view
	cursor := crdt.NewCursor(theirs.known)
	for {
		x := new(parcel)
		v.mu.RLock()
		rs, upTo, more := v.records.DeltaRelayed(cursor.At(), theirs.relayed, chunk)
		if !more {
			x.relayed = v.records.Relayed()
		}
		v.mu.RUnlock()
		now := p.s.t.clock.Now()
		switch {
		case !more:
			p.lacks = time.Time{}
		case p.lacks.IsZero():
			p.lacks = now
			return nil
		case now.Sub(p.lacks) < leaveFor:
			return nil
		}
		if x.records, x.known = rs, cursor.Pass(rs, upTo); len(rs) == 0 {
			return nil
		}
		if err := p.send(x); err != nil || !more {
			return err
		}
	}
}
