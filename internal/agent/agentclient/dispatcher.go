package agentclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// dispatcher numbers requests, sends them to the member or relay, and retains them until their
// responses arrive, so that they can be resent after a failover.
//
// Lock order: mu precedes sessionTable.mu and the mutex of a link.
type dispatcher struct {
	c *Client // immutable

	mu sync.Mutex // guards the remaining fields

	last       uint64            // number of the latest request
	requests   requestid.Counter // generates request IDs for writes that have no ZooKeeper xid
	calls      map[uint64]*call  // unanswered requests, by number
	ownSession tiers.SessionID   // used for writes without a session; 0 if not open

	link         *protocol.Link // the active connection; nil while disconnected or recovering
	dialed       *protocol.Link // the latest connection, even if it is recovering or has failed
	member       string         // name of the member on link
	memberTime   time.Time      // the member's wall-clock time, from its Welcome
	memberPauses bool           // see protocol.Welcome.Pauses
	relay        *feedTable     // feeds of the connected relay, or nil
	dialingRelay bool           // the relay is being dialed, so relayable requests are held

	memberRenewsLeases bool // see protocol.Welcome.RenewsLeases

	refused error         // if set, requests fail immediately with it
	lastErr error         // why the last connection or attempt failed
	tried   bool          // the first connection attempt has finished
	changed chan struct{} // closed and replaced when the connection state changes
	// lostAt is when the connection to a member was last lost. Only Client.run writes it, and may
	// read it without mu.
	lostAt time.Time
	// offlineAt is when a disconnected client goes offline, unless foundQuorum is set. It is zero
	// before the first connection.
	offlineAt     time.Time
	foundQuorum   bool
	lastRoundTrip time.Duration // of the previous connection

	connections int64 // number of member connections so far
	resent      int64 // number of requests resent after a lost connection
}

func (d *dispatcher) init(c *Client) {
	d.c, d.calls, d.changed, d.lostAt = c, make(map[uint64]*call), make(chan struct{}), time.Now()
}

// call is an outstanding request. Every request allocates one, so the one-byte fields are adjacent,
// which avoids padding.
type call struct {
	kind      protocol.Kind
	urgent    bool
	relayable bool // a relay may answer instead of the member
	resent    bool // the request was also sent on an earlier connection

	record    any // the request body
	extension any // an optional second value of the body
	// done is called once with the response or an error. Responses are delivered in the inbox
	// goroutine, or in the connection's reading goroutine if urgent is set.
	done      func(body []byte, err error)
	link      *protocol.Link // if set, the request is valid only on this connection
	write     *write
	pending   *tiers.Pending     // if set, its Place is set to the request number
	number    uint64             // set by start
	sent      time.Time          // time of the latest transmission; zero if none
	departure protocol.Departure // of the latest transmission
	owner     *dispatcher        // set by start
	// abandonedAt is dispatcher.last at the time when the caller stopped waiting, or 0.
	abandonedAt uint64
}

// decodeBody decodes the arguments of call.done into to. It returns err if the call has failed.
func decodeBody(body []byte, err error, to any) error {
	if err != nil {
		return err
	}
	return wire.Unmarshal(body, to)
}

// abandon fails a call that will get no response. A write that was sent has an unknown outcome.
func (x *call) abandon(err error) {
	if x.write != nil && !x.sent.IsZero() {
		err = &tiers.UnknownOutcomeError{Cause: err}
	}
	x.done(nil, err)
}

// session returns the session of a read or a write, and otherwise 0.
func (x *call) session() tiers.SessionID {
	if x.write != nil {
		return x.write.txn.Session
	}
	if q, ok := x.record.(*protocol.Query); ok {
		return tiers.SessionID(q.Session)
	}
	return 0
}

// start sends x now, or once there is a connection. It returns the request number, or 0 if x has
// failed.
func (d *dispatcher) start(x *call) uint64 {
	d.mu.Lock()
	if d.link == nil && d.refused != nil && x.link == nil && !d.relayCanServe(x) {
		err := d.refused
		d.mu.Unlock()
		x.done(nil, err)
		return 0
	}
	d.last++
	n := d.last
	d.calls[n], x.number, x.owner = x, n, d
	if x.pending != nil {
		x.pending.SetPlace(tiers.Place{Order: x, Number: n})
	}
	d.dispatch(n, x)
	d.mu.Unlock()
	return n
}

// transmit sends x on l, unless it is a write that must not be applied. Callers hold mu, so
// requests are queued in numerical order. If urgent is set, x may overtake earlier requests.
func (d *dispatcher) transmit(l *protocol.Link, n uint64, x *call, urgent bool) {
	m := protocol.Message{
		Kind: x.kind, Number: n, Size: x.size(), Urgent: urgent, Departure: &x.departure,
	}
	record := x.record
	if x.write != nil {
		if err := d.c.sessions.checkOrder(x.write, n); err != nil {
			delete(d.calls, n)
			_, err := refused(&x.write.txn, err)
			d.c.inbox.put(func() { x.abandon(err) })
			return
		}
		d.c.sessions.claim(x.write)
		record = x.write.prepare(d, l)
	}
	if r, ok := record.(wire.Record); ok {
		m.Record = r
	} else if x.extension != nil {
		m.Body = func() []any { return []any{x.record, x.extension} }
	} else if record != nil {
		m.Body = func() []any { return []any{x.record} }
	}
	if !x.sent.IsZero() {
		x.resent = true
		d.resent++
	}
	x.sent = time.Now()
	x.departure.Reset(x.sent)
	l.Send(m)
}

func (x *call) size() int {
	if x.write == nil {
		return 200
	}
	size := 200
	for i := range x.write.txn.Ops {
		size += 100 + len(x.write.txn.Ops[i].Data)
	}
	return size
}

// roundTrip sends a request on the connection l, waits for the response and decodes it into the
// last argument. The request is not resent after a failover.
func (d *dispatcher) roundTrip(
	ctx context.Context, l *protocol.Link, k protocol.Kind, record, to any,
) (uint64, error) {
	if !k.Urgent() { // the response needs the member's window, and the inbox may be waiting for it
		d.c.inbox.receipts.suspend()
		defer d.c.inbox.receipts.resume()
	}
	ch := make(chan error, 1)
	n := d.start(&call{kind: k, record: record, link: l, urgent: true,
		done: func(body []byte, err error) { ch <- decodeBody(body, err, to) }})
	select {
	case err := <-ch:
		return n, err
	case <-l.Done():
		return n, l.Err()
	case <-ctx.Done():
		return n, ctxerr.Of(ctx)
	}
}

// activate makes l the member connection, after sending the outstanding requests.
func (d *dispatcher) activate(l *protocol.Link, w *protocol.Welcome) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.link, d.member, d.refused, d.memberTime = l, w.Member, nil, time.UnixMilli(w.Now)
	from, _ := netip.ParseAddr(w.From) // invalid if the member sent none
	from = from.Unmap().WithZone("")
	d.c.observedAddr.Store(&from)
	d.connections++
	d.memberPauses = w.Pauses
	d.memberRenewsLeases = w.RenewsLeases
	d.dialingRelay = d.c.connector.hasRelay(w)
	d.resendAll()
	d.notifyChanged()
}

// activeLink returns the member connection that takes requests, or nil if there is none.
func (d *dispatcher) activeLink() *protocol.Link {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.link
}

// hasCallsOn reports whether an outstanding request is valid only on the connection l.
func (d *dispatcher) hasCallsOn(l *protocol.Link) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.calls {
		if x.link == l {
			return true
		}
	}
	return false
}

// cancel cancels the read or handshake with request number n. If the client is disconnected, the
// request fails immediately, so that it sets no watch and moves no session at the next member.
func (d *dispatcher) cancel(n uint64) {
	d.mu.Lock()
	x := d.calls[n]
	withdraw := x != nil && d.link == nil && x.link == nil
	if withdraw {
		delete(d.calls, n)
	} else if x != nil && d.link != nil {
		x.abandonedAt = d.last
		if d.memberPauses {
			// A pause closes this client's window, and canceling large reads can end that pause. An
			// urgent frame has no effect if it overtakes its request, so the ordered one is sent
			// too.
			d.link.Send(protocol.Message{Kind: protocol.KindCancel, Number: n, Urgent: true})
		}
		d.link.Send(protocol.Message{Kind: protocol.KindCancel, Number: n})
	}
	d.mu.Unlock()
	if withdraw {
		x.done(nil, errConnLost)
	}
}

// post sends a message that has no response. It does nothing while disconnected.
func (d *dispatcher) post(k protocol.Kind, n uint64, body ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.link != nil && n != 0 {
		d.link.Send(protocol.Message{Kind: k, Number: n, Body: protocol.Values(body...)})
	}
}

// disconnect clears the connection and fails the requests and feeds that were bound to it.
func (d *dispatcher) disconnect() {
	d.mu.Lock()
	d.beginSearch()
	if d.link != nil {
		d.lostAt = time.Now()
		d.link, d.member = nil, ""
		d.notifyChanged()
	}
	d.dialingRelay = false
	own := d.withdraw(func(x *call) bool { return x.link != nil })
	d.mu.Unlock()
	d.c.feeds.failAll()
	for _, x := range own {
		x.done(nil, errConnLost)
	}
}

var errConnLost = fmt.Errorf("%w: the connection to the member is lost", tiers.ErrUnavailable)

// notifyChanged wakes the goroutines waiting on changed. Callers hold mu.
func (d *dispatcher) notifyChanged() {
	close(d.changed)
	d.changed = make(chan struct{})
}

// failAll fails outstanding requests, and new ones until a member is connected. Requests to a relay
// are not affected.
func (d *dispatcher) failAll(err error) {
	d.mu.Lock()
	if d.link != nil { // connected in the meantime
		d.mu.Unlock()
		return
	}
	calls := d.withdraw(func(x *call) bool { return x.link == nil })
	d.refused = err
	d.notifyChanged()
	d.mu.Unlock()
	for _, x := range calls {
		x.abandon(err)
	}
}

// failSession implements Client.FailSession. It fails all of the session's requests, so that
// its applied writes remain a prefix of those sent.
func (d *dispatcher) failSession(id tiers.SessionID) {
	var calls []*call
	d.mu.Lock()
	if d.connectivity() == Offline {
		calls = d.withdraw(func(x *call) bool { return x.link == nil && x.session() == id })
	}
	d.mu.Unlock()
	for _, x := range calls {
		x.abandon(errConnLost)
	}
}

// withdraw removes the matching requests, and returns them in order. Callers hold mu.
func (d *dispatcher) withdraw(matches func(*call) bool) (calls []*call) {
	for n, x := range d.calls {
		if matches(x) {
			delete(d.calls, n)
			calls = append(calls, x)
		}
	}
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(a.number, b.number) })
	return calls
}

// resume undoes failAll and ends the offline state, so that new requests wait for a connection. The
// client goes offline again if the recovery then waits for a quorum.
func (d *dispatcher) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.c.ctx.Err() == nil { // a closed client must keep failing them
		d.refused = nil
		d.restartSearchTimeout()
	}
}

// await blocks until the given condition, which is called with d.mu held, returns true. If ctx is
// done first, the error includes the last connection failure.
func (d *dispatcher) await(ctx context.Context, is func() bool) error {
	for {
		d.mu.Lock()
		done, changed := is(), d.changed
		d.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", d.connError(), ctxerr.Of(ctx))
		}
	}
}

// connError returns the reason why no member is connected.
func (d *dispatcher) connError() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.refused != nil:
		return d.refused
	case d.lastErr != nil:
		return fmt.Errorf("%w: %w", errNotConnected, d.lastErr)
	}
	return errNotConnected
}

// detachRelay fails the feeds and requests that were using a relay connection that has closed.
func (d *dispatcher) detachRelay(s *feedTable) {
	d.mu.Lock()
	d.relay, d.dialingRelay = nil, d.link != nil // the member connection is about to close too
	lost := d.withdraw(func(x *call) bool { return x.link == s.relayLink })
	d.mu.Unlock()
	s.failAll()
	for _, x := range lost {
		x.done(nil, errConnLost)
	}
}

// setRelay records the relay that serves change feeds, or nil if the member serves them, and sends
// the requests that were held until that was known.
func (d *dispatcher) setRelay(s *feedTable) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.relay, d.dialingRelay = s, false
	for _, n := range slices.Sorted(maps.Keys(d.calls)) {
		if x := d.calls[n]; x.relayable && x.link == nil {
			d.dispatch(n, x)
		}
	}
	d.notifyChanged()
}

// relayCanServe reports whether x can be answered without a member. Callers hold mu.
func (d *dispatcher) relayCanServe(x *call) bool { return x.relayable && d.relay != nil }

// dispatch sends x to the relay if that may answer it, and otherwise to the member, if connected.
// Callers hold mu.
func (d *dispatcher) dispatch(n uint64, x *call) {
	if x.relayable && d.dialingRelay {
		return
	}
	if d.relayCanServe(x) {
		x.link = d.relay.relayLink
	}
	if l := cmp.Or(x.link, d.link); l != nil {
		d.transmit(l, n, x, x.kind.Urgent())
	}
}

// feedTableFor returns the table of open change feeds for the member or relay that answered x.
func (d *dispatcher) feedTableFor(x *call) *feedTable {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.relay != nil && x.link == d.relay.relayLink {
		return d.relay
	}
	return &d.c.feeds
}

// sendTo sends m to the member or relay that serves the change feeds in s.
func (d *dispatcher) sendTo(s *feedTable, m protocol.Message) {
	l := s.relayLink
	if l == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		l = d.link
	}
	if l != nil {
		l.Send(m)
	}
}
