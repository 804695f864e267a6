package remote

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/sleepclock"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

// clockEvery is how often a client with feeds compares its clock with the member's. That also tells
// whether the member is there.
const clockEvery = 5 * time.Second

// feeds are those of a client at its present member, or at the relay on the way there.
type feeds struct {
	clock *sleepclock.Clock
	relay *link // constant; nil: they are at the member
	// cut: no majority is in reach of the member that the relay, if it is one, is fed by.
	cut atomic.Bool

	mu   sync.Mutex
	open map[uint64]*feed // by the number of the request; guarded by mu
	// At sent, or later, the clock of who feeds showed now. Guarded by mu.
	sent time.Time // on clock
	now  int64
}

func (s *feeds) init() { s.clock, s.open = sleepclock.System(), make(map[uint64]*feed) }

// feed is a [tiers.Feed] whose tree is at the far end.
type feed struct {
	c    *Client
	path string
	more chan struct{} // told of whatever is new; capacity 1

	mu     sync.Mutex
	at     *feeds  // who feeds; constant once the request is answered
	number uint64  // of the request; 0: it is not answered. Guarded by mu
	queue  []frame // guarded by mu
	err    error   // why it is over; guarded by mu
	took   int     // bytes that the member was not told of. Owned by Next

	barrier feedBarrier  // owned by Next
	held    *tiers.Batch // waits at the barrier; owned by Next
}

var _ tiers.Feeder = (*Client)(nil)

// Feed implements [tiers.Feeder]. The feed comes from the relay on the way to the member, if there
// is one that has it all, else from the member. It ends with the connection. Without one it begins
// with the next.
func (c *Client) Feed(q tiers.FeedQuery) (tiers.Feed, error) {
	f := &feed{c: c, path: q.Path, more: make(chan struct{}, 1)}
	f.barrier.update = len(q.From) > 0
	f.ask(&feedQuery{
		Path: q.Path, Caller: identitiesOf(q.Caller), From: q.From, Have: digestOf(q.Have),
	}, !speaksForOthers(q.Caller))
	return f, nil
}

// begin notes that the feed has begun, at s.
func (f *feed) begin(s *feeds, number uint64) {
	f.mu.Lock()
	over := f.err != nil
	f.at, f.number = s, number
	f.mu.Unlock()
	if over {
		f.c.way.sendTo(s, message{kind: kindFeedEnd, call: number})
		return
	}
	s.mu.Lock()
	s.open[number] = f
	s.mu.Unlock()
}

// end ends the feed, once. It returns the number of the request if there is still somebody who
// feeds.
func (f *feed) end(why error) (number uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return 0
	}
	f.err = why
	select {
	case f.more <- struct{}{}:
	default:
	}
	return f.number
}

// Close ends the feed.
func (f *feed) Close() {
	number := f.end(&tiers.OpError{Op: "feed", Path: f.path, Err: tiers.ErrClosed})
	if number == 0 {
		return
	}
	f.at.leave(number)
	f.c.way.sendTo(f.at, message{kind: kindFeedEnd, call: number})
}

func (s *feeds) leave(number uint64) *feed {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.open[number]
	delete(s.open, number)
	return f
}

// Next waits for the next batch.
func (f *feed) Next(ctx context.Context) (*tiers.Batch, error) {
	if f.held == nil {
		b, err := f.receive(ctx)
		if err != nil {
			return nil, err
		}
		if f.barrier.add(f.path, b); !b.Complete {
			return b, nil
		}
		f.held = b
	}
	if err := f.barrier.wait(ctx, f); err != nil {
		return nil, err
	}
	b := f.held
	f.held = nil
	return b, nil
}

// receive waits for the next batch from the connection.
func (f *feed) receive(ctx context.Context) (*tiers.Batch, error) {
	for {
		f.mu.Lock()
		err := f.err
		var next *frame
		if len(f.queue) > 0 && err == nil {
			next = &f.queue[0]
			f.queue = f.queue[1:]
		}
		f.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case next != nil:
			return f.take(next)
		}
		select {
		case <-f.more:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// take reads a batch, and tells who feeds of it, if that may wait for it.
func (f *feed) take(x *frame) (*tiers.Batch, error) {
	var got batch
	var fresh int64
	if err := wire.UnmarshalKept(x.body, &got, &fresh); err != nil {
		f.Close()
		return nil, &tiers.OpError{Op: "feed", Path: f.path, Err: err}
	}
	if f.took += len(x.body); f.took > feedWindow/4 {
		n := f.took
		f.c.way.sendTo(f.at, message{
			kind: kindFeedTook, call: x.call, body: func() []any { return []any{n} },
		})
		f.took = 0
	}
	b := got.batch()
	if b.Complete {
		b.Fresh = f.at.here(fresh)
	}
	return b, nil
}

// compare notes what the other side's clock has shown after a request was sent.
func (s *feeds) compare(sent time.Time, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent, s.now = sent.Add(s.clock.Slept()), now
}

// here is a time that is not later than one of the other side's clock. Clocks may differ by a
// thousandth since they were compared.
func (s *feeds) here(theirs int64) time.Time {
	s.mu.Lock()
	since := time.Duration(theirs - s.now)
	at := s.sent.Add(since - since.Abs()/1000)
	s.mu.Unlock()
	now := time.Now()
	if at = at.Add(-s.clock.Slept()); at.After(now) {
		return now
	}
	return at
}

// hear handles what is sent to a feed.
func (s *feeds) hear(x frame) error {
	if x.kind == kindFeedOver {
		var why failure
		if err := wire.Unmarshal(x.body, &why); err != nil {
			return err
		}
		if f := s.leave(x.call); f != nil {
			f.end(why.error())
		}
		return nil
	}
	s.mu.Lock()
	f := s.open[x.call]
	s.mu.Unlock()
	if f == nil {
		return nil // it was closed meanwhile
	}
	f.mu.Lock()
	f.queue = append(f.queue, x)
	f.mu.Unlock()
	select {
	case f.more <- struct{}{}:
	default:
	}
	return nil
}

// lose ends all feeds: the connection is lost.
func (s *feeds) lose() {
	s.mu.Lock()
	open := s.open
	s.open = make(map[uint64]*feed)
	s.mu.Unlock()
	for _, f := range open {
		f.end(&tiers.OpError{Op: "feed", Path: f.path, Err: errLost})
	}
}

// keepTime compares clocks until the connection ends, on which the feeds s come, or are asked for.
// It ends one on which nobody answers.
func (s *feeds) keepTime(c *Client, l *link) {
	every := time.NewTicker(clockEvery)
	defer every.Stop()
	for {
		select {
		case <-every.C:
		case <-l.done:
			return
		}
		s.mu.Lock()
		feeds := len(s.open)
		s.mu.Unlock()
		if feeds == 0 && !awaits(c, l) {
			continue
		}
		sent := time.Now()
		var b begun
		ctx, cancel := context.WithTimeout(c.ctx, clockEvery)
		_, err := c.ask(ctx, l, kindClock, nil, &b)
		cancel()
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			l.fail(errSilent)
		case err == nil && b.Err.error() == nil:
			s.compare(sent, b.Now)
		}
	}
}
