package remote

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// call is a request that is not answered.
type call struct {
	kind   kind
	record any // what is sent
	// done is called once, with the answer or why there is none: by the goroutine of the inbox, or
	// if urgent, by the one that reads the connection.
	done    func(body []byte, err error)
	urgent  bool
	link    *link // on which alone it makes sense; nil: on any
	shared  bool  // a relay may answer it in place of the member
	write   *write
	pending *tiers.Pending // gets its place when the request gets its number; may be nil
	number  uint64         // of the request; set by start
	sent    time.Time      // when it was last sent; zero: never
	again   bool           // it was sent before, to another member
}

// abandon ends a call to which there will be no answer.
func (x *call) abandon(err error) {
	if x.write != nil && !x.sent.IsZero() {
		err = &tiers.UnknownOutcomeError{Cause: err}
	}
	x.done(nil, err)
}

// start sends x, now or when there is a connection. It returns the number of the request; 0 if x
// has failed.
func (c *Client) start(x *call) uint64 {
	c.mu.Lock()
	if c.link == nil && c.refused != nil && x.link == nil && !c.way.mayFeed(x) {
		err := c.refused
		c.mu.Unlock()
		x.done(nil, err)
		return 0
	}
	c.last++
	n := c.last
	c.calls[n], x.number = x, n
	if x.pending != nil {
		x.pending.SetPlace(tiers.Place{Order: c, Number: n})
	}
	c.way.dispatch(n, x)
	c.mu.Unlock()
	return n
}

// transmit sends x on l. Callers hold mu, so requests are sent in the order of their numbers.
func (c *Client) transmit(l *link, n uint64, x *call) {
	m := message{kind: x.kind, call: n, bytes: x.size()}
	record := x.record
	if x.write != nil {
		c.table.claim(&x.write.txn)
		record = x.write.prepare(c)
	}
	if record != nil {
		m.body = func() []any { return []any{record} }
	}
	if !x.sent.IsZero() {
		x.again = true
		c.resent++
	}
	x.sent = time.Now()
	l.send(m)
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

// ask makes a request on l alone and waits for its answer, which it reads into to.
func (c *Client) ask(ctx context.Context, l *link, k kind, record, to any) (uint64, error) {
	ch := make(chan error, 1)
	n := c.start(&call{kind: k, record: record, link: l, urgent: true,
		done: func(body []byte, err error) {
			if err == nil {
				err = wire.Unmarshal(body, to)
			}
			ch <- err
		}})
	select {
	case err := <-ch:
		return n, err
	case <-l.done:
		return n, l.reason()
	case <-ctx.Done():
		return n, context.Cause(ctx)
	}
}

// begin lets l take requests: first those that have no answer yet, in their order.
func (c *Client) begin(l *link, w *welcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link, c.at, c.refused, c.server = l, w.Member, nil, time.UnixMilli(w.Now)
	from, _ := netip.ParseAddr(w.From) // invalid: not told
	from = from.Unmap().WithZone("")
	c.from.Store(&from)
	c.connections++
	c.qualifyXids = w.WriteIDs
	c.way.seeks = c.way.hasRelay(w)
	for _, n := range slices.Sorted(maps.Keys(c.calls)) {
		if x := c.calls[n]; x.link == nil {
			c.way.dispatch(n, x)
		}
	}
	c.tell()
}

// awaits tells whether c has requests that l alone may answer.
func awaits(c *Client, l *link) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.calls {
		if x.link == l {
			return true
		}
	}
	return false
}

// cancel cancels a read. Without a connection the read fails immediately, so that it does not arm
// its watch at the next member.
func (c *Client) cancel(n uint64) {
	c.mu.Lock()
	x := c.calls[n]
	withdraw := x != nil && c.link == nil && x.link == nil
	if withdraw {
		delete(c.calls, n)
	} else if x != nil && c.link != nil {
		c.link.send(message{kind: kindCancel, call: n})
	}
	c.mu.Unlock()
	if withdraw {
		x.done(nil, errLost)
	}
}

// post sends what has no answer, if there is a connection.
func post(c *Client, k kind, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil && n != 0 {
		c.link.send(message{kind: k, call: n})
	}
}

// receive handles what the member sends until the connection ends, and returns why that was.
func (c *Client) receive(l *link) error {
	for {
		f, err := l.read()
		if err != nil {
			return err
		}
		switch f.kind {
		case kindAnswer:
			c.mu.Lock()
			x := c.calls[f.call]
			delete(c.calls, f.call)
			c.mu.Unlock()
			switch {
			case x == nil: // nobody waits for it any more
			case x.urgent:
				x.done(f.body, nil)
			default:
				c.inbox.put(func() { x.done(f.body, nil) })
			}
		case kindEvent:
			var ev event
			if err := wire.Unmarshal(f.body, &ev); err != nil {
				return err
			}
			c.inbox.put(func() { deliverEvent(c, &ev, false) })
		case kindCut:
			var why failure
			if err := wire.Unmarshal(f.body, &why); err != nil {
				return err
			}
			c.inbox.put(func() { c.table.cut(f.call, why.error()) })
		case kindBatch, kindFeedOver:
			if err := c.feeds.hear(f); err != nil {
				return err
			}
		case kindWhereabouts:
			if err := c.where.hear(f.body, c.pin); err != nil {
				return err
			}
		case kindRoutes:
			if err := c.routes.hear(f.body); err != nil {
				return err
			}
		default: // of a later release
		}
	}
}

// inbox runs what has come, in order, in a goroutine of its own. So a callback may use the client,
// whose answers another goroutine reads.
type inbox struct {
	mu    sync.Mutex
	queue []func()      // guarded by mu
	wake  chan struct{} // capacity 1
}

func (b *inbox) init() { b.wake = make(chan struct{}, 1) }

func (b *inbox) put(f func()) {
	b.mu.Lock()
	b.queue = append(b.queue, f)
	b.mu.Unlock()
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// drain runs what has come, until there is nothing more.
func (b *inbox) drain() {
	for {
		b.mu.Lock()
		queue := b.queue
		b.queue = nil
		b.mu.Unlock()
		if len(queue) == 0 {
			return
		}
		for _, f := range queue {
			f()
		}
	}
}

// run runs them until ctx ends.
func (b *inbox) run(ctx context.Context) {
	for {
		b.drain()
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}
	}
}
