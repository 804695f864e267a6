package zkcompat

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Limits on what a connection may have waiting. They bound the memory of a client that sends
// without reading.
const (
	// requests whose reply is not sent; beyond, the reader waits. Beside others: see shares
	maxSlots = 1000
	maxCost  = 4 << 20 // bytes of those requests, likewise; a single one may be longer
	// of events that the client does not take; beyond, the connection is closed
	maxEventBytes = 4 << 20
	batchBytes    = 128 << 10
)

// eventOverhead is the length of an event on the wire without its path, and about what one costs in
// memory.
const eventOverhead = 100

// output orders what one connection sends.
//
// Replies go in the order of the requests. Events go at once, before replies that are not ready,
// with these exceptions:
//
//   - An event does not overtake the reply that tells the client that the watch is armed, nor ready
//     replies from an older state. Events behind it wait too.
//   - A ready reply takes along, in front of it, the waiting events up to its zxid. So no reply
//     shows a change whose event comes later, and the event of a client's own write comes before
//     the reply to that write.
//   - Those of a client that asks too much may wait for a while: see later.
//   - A ping is answered in its turn if the replies before it are ready, else at once. Clients
//     accept that out of order, and learn that the server is alive.
type output struct {
	mu sync.Mutex

	conn *conn // constant; nil in tests: nothing is sent

	// All below is guarded by mu.

	// changed, on mu, wakes the reader when slots were sent, and when the sender is done. Nil until
	// the reader first waits.
	changed *sync.Cond

	slots  []*slot  // not sent yet, oldest first
	sent   uint64   // seq of the newest sent slot
	cost   int      // of slots
	pings  []uint64 // unanswered pings, each with the seq of the slot before it
	events []event
	bytes  int   // of events
	arming int32 // how many of slots arm a watch
	// claimed: a goroutine sends, or is about to. The one that set it calls next until there is
	// nothing left.
	claimed bool
	// attended: the reader is handling a request, and will call settle before it waits for
	// anything. So no writer is needed.
	attended bool
	admitted bool             // what mayRead found for judged
	leaving  bool             // no more requests are accepted: the reader must not wait for space
	retired  bool             // nothing is sent any more, but answers may still come
	ahead    bool             // see start; constant from then on
	pending  int16            // how many of slots have no answer yet
	charged  int32            // the part of cost that srv.memory has been told of
	caller   []tiers.Identity // the client's credentials: replaced, never changed
	// judged: identifies the last long ACL that mayRead checked against caller; nil: none
	judged  *tiers.ACL
	known   tiers.Zxid // the greatest zxid that the connection has seen
	dead    error      // why nothing is sent any more; nil: alive
	metrics metrics
	// replay is nil until the client adds a recursive watch. Only the reader sets it.
	replay *childReplay
}

// event is one that is not sent yet.
type event struct {
	tiers.Event
	after uint64 // seq of the slot that it must not overtake; 0: none
	firm  bool   // see arming
}

// item is one thing to send: a reply, an event or the answer to a ping.
type item struct {
	slot  *slot
	event tiers.Event // if slot is nil; Type 0: a ping
}

func (o *output) init(c *conn, caller []tiers.Identity) {
	o.conn, o.caller = c, caller
}

// lastSeq returns the seq of the newest slot. Callers hold mu.
func (o *output) lastSeq() uint64 { return o.sent + uint64(len(o.slots)) }

// open gives s the next place in the order. It waits until there is space. It returns false if the
// connection has ended, or is about to.
func (o *output) open(s *slot) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.dead == nil && !o.leaving &&
		(len(o.slots) >= maxSlots || len(o.slots) > 0 && o.cost+s.cost > maxCost) {
		o.wait()
	}
	o.attended = true
	if o.dead != nil || o.leaving {
		return false
	}
	s.seq, s.floor = o.lastSeq()+1, o.known
	o.metrics.received++
	o.slots = append(o.slots, s)
	o.pending++
	s.cost += s.weight
	o.cost += s.cost
	o.charge(true)
	if s.arm.scope != 0 {
		o.arming++
	}
	return true
}

// charge tells srv.memory of large changes of cost; arrived: by a request, whose reader calls it.
// Callers hold mu.
func (o *output) charge(arrived bool) {
	over, charged := o.cost-uncounted, int(o.charged)
	if over <= charged && (charged == 0 || over >= charged-2*uncounted) {
		return
	}
	if over = max(over, 0); over > 0 {
		over += uncounted // ahead of time: the next request need not ask
	}
	switch {
	case o.conn == nil:
	case arrived:
		o.conn.srv.memory.accept(o.conn, over-charged)
	default:
		o.conn.srv.memory.addUnanswered(over - charged)
	}
	o.charged = int32(over)
}

// pressed reports whether clients together use so much memory that no connection may have more than
// a little in progress.
func (o *output) pressed() bool { return o.conn != nil && o.conn.srv.memory.pressed.Load() }

// awaitRelief waits while memory is short, unless this connection stays small with n bytes more.
func (o *output) awaitRelief(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.dead == nil && !o.leaving && len(o.slots) > 0 && o.cost+n > uncounted && o.pressed() {
		o.wait()
	}
}

// retire drops what is not sent. Requests that still wait for an answer keep their memory until
// fill. Callers hold mu.
func (o *output) retire() {
	for _, s := range o.slots {
		if s.filled {
			o.cost -= s.cost
		}
	}
	o.slots, o.events, o.retired = nil, nil, true
	o.charge(false)
}

// fill marks s as ready to be sent. It calls set first, which stores the answer. alive is false if
// the answer will not be sent.
func (o *output) fill(s *slot, set func()) (alive bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if set != nil {
		set()
	}
	s.filled = true
	o.pending--
	if s.ticket != nil {
		s.ticket.Done(time.Now(), s.size())
	}
	if o.retired {
		o.cost -= s.cost
		o.charge(false)
	}
	o.known = max(o.known, s.position())
	if len(o.slots) > 0 && o.slots[0] == s {
		o.call()
	}
	return o.dead == nil
}

// fillPart counts one answered part of s, as of zxid at. The last part fills s.
func (o *output) fillPart(s *slot, at tiers.Zxid) (alive bool) {
	o.mu.Lock()
	s.waiting--
	s.receipt.Zxid = max(s.receipt.Zxid, at)
	last, alive := s.waiting == 0, o.dead == nil
	o.mu.Unlock()
	if last {
		return o.fill(s, nil)
	}
	return alive
}

// ping queues the answer to a ping. It waits until there is space.
func (o *output) ping() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.dead == nil && !o.leaving && len(o.pings) >= maxSlots {
		o.wait()
	}
	o.attended = true
	o.pings = append(o.pings, o.lastSeq())
	o.metrics.received++
}

// notify queues an event, unless the client may not read the znode. overflow reports that the
// client does not take its events.
func (o *output) notify(ev tiers.Event) (overflow bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.replay != nil && ev.Type == tiers.NodeDeleted {
		o.replay.forget(ev.Path)
	}
	if o.dead != nil || !o.mayRead(ev.ACL) {
		return false
	}
	ev.ACL, ev.Data = nil, nil // only the frame is kept
	o.known = max(o.known, ev.Zxid)
	if o.putOff(&ev) {
		return false
	}
	e := event{Event: ev}
	e.after, e.firm = o.hold(&ev)
	// a recursive watch may reach into tiers of any kind
	e.firm = e.firm && (o.conn == nil || !o.conn.srv.cfg.Tier.Contract(ev.Path).ReplicatedZxids)
	o.events = append(o.events, e)
	o.bytes += eventOverhead + len(ev.Path)
	o.call()
	return o.bytes > maxEventBytes
}

// hold returns the seq of the last unsent reply that arms a watch which matches ev (0: none): ev
// may be for that watch, so it must not overtake the reply. firm: see arming. Callers hold mu.
func (o *output) hold(ev *tiers.Event) (after uint64, firm bool) {
	for i, left := 0, o.arming; left > 0; i++ {
		w := &o.slots[i].arm
		if w.scope == 0 {
			continue
		}
		left--
		if w.matches(ev) {
			after, firm = max(after, o.slots[i].seq), firm || w.firm
		}
	}
	return after, firm
}

// start notes what the client has seen before its first request. ahead: this member has not, and is
// alone.
func (o *output) start(z tiers.Zxid, ahead bool) {
	o.mu.Lock()
	o.known, o.ahead = max(o.known, z), ahead
	o.mu.Unlock()
}

// least returns the least zxid that a read must show; 0: this member has all that the client has
// seen. Only the reader calls it.
func (o *output) least() tiers.Zxid {
	if !o.ahead {
		return 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.known
}

// identify adds a credential of the client. It returns false if there are too many. Only the reader
// calls it.
func (o *output) identify(id tiers.Identity) bool {
	switch {
	case slices.Contains(o.caller, id):
	case len(o.caller) >= maxIdentities:
		return false
	default:
		o.setCaller(append(slices.Clip(o.caller), id))
	}
	return true
}

// setCaller replaces the client's credentials.
func (o *output) setCaller(ids []tiers.Identity) {
	o.mu.Lock()
	o.caller, o.judged = ids, nil
	o.mu.Unlock()
}

// spare returns how many requests, and how many bytes of them, the reader can add without waiting.
func (o *output) spare() (requests, bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	requests, bytes = maxSlots-max(len(o.slots), len(o.pings)), maxCost-o.cost
	requests = min(requests, o.share()-int(o.pending))
	switch {
	case o.pressed():
		bytes = uncounted - o.cost
	case len(o.slots) == 0:
		bytes = math.MaxInt
	}
	return requests, bytes
}

// wrote counts n replies and events that go to the socket; seen is the last zxid in them.
func (o *output) wrote(n int, seen int64) {
	o.mu.Lock()
	o.metrics.sent += uint64(n)
	o.metrics.lastZxid = seen
	o.mu.Unlock()
}
